//go:build integration

package migrate

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestMovedBridge migrates a bridge whose remote broker is a mosquitto without QoS 2, and whose certificate has no
// alternative names.
func TestMovedBridge(t *testing.T) {
	t.Parallel()
	dir, ca := t.TempDir(), testkit.NewCA(t)
	cert, key := ca.Issue(t, x509.Certificate{Subject: pkix.Name{CommonName: "hub"}, NotAfter: due}).Write(t, dir)
	caFile := testkit.WriteFile(t, filepath.Join(dir, "ca"), ca.PEM())
	plain, secure := testkit.Port(t), testkit.Port(t)
	remoteConf := testkit.WriteFile(t, filepath.Join(dir, "remote.conf"), fmt.Appendf(nil,
		"user root\nallow_anonymous true\nlistener %d 127.0.0.1\nmax_qos 1\ncertfile %s\nkeyfile %s\nlistener %d 127.0.0.1\n", secure, cert, key, plain))
	address := net.JoinHostPort("127.0.0.1", fmt.Sprint(plain))
	testkit.Serve(t, exec.Command(testkit.Program(t, "mosquitto"), "-c", remoteConf), testkit.Listening("tcp", address))
	remote, err := testclient.Dial(address, packet.Connect{Version: packet.V311, ClientID: "remote", CleanStart: true})
	testkit.Must(t, err)
	defer remote.Leave()
	testkit.Must(t, remote.Subscribe("#", 1))

	n := start(t, keys{"bridge.hub.start_type": "auto"})
	testkit.Must(t, n.Engine().Retain(message("here/t/retained", "1")))
	_, err = command("run", "-d", dirOf(n), mosquittoConf(t, fmt.Sprintf(
		"listener 1883;allow_anonymous true;connection hub;address 127.0.0.1:%d;bridge_cafile %s;bridge_insecure true;topic t/# out 1 here/ there/", secure, caFile)))
	testkit.Must(t, err)
	expect := func(topic string) {
		if m, err := remote.Message(); err != nil || m.Topic != topic {
			t.Fatalf("got %+v, %v, want %s; %+v", m, err, topic, n.Plugins().Connectors())
		}
	}
	expect("there/t/retained")
	c, err := device(t, n, "c", "", "")
	testkit.Must(t, err)
	testkit.Must(t, c.Publish("here/t/qos2", 2, false, "2"))
	expect("there/t/qos2")
}
