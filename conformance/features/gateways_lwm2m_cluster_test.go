//go:build integration

package features

import (
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/plgd-dev/go-coap/v3/message/codes"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// certificates returns the settings of a node that verifies DTLS certificates, and the libcoap arguments for the
// device "meter".
func certificates(t *testing.T) (settings, meter []string) {
	ca := testkit.NewCA(t)
	caFile, _ := ca.Write(t, t.TempDir())
	cert, key := ca.Issue(t, testkit.LeafTemplate("meter")).Write(t, t.TempDir())
	return []string{"plugins.loaded=lwm2m,dashboard", "lwm2m.port=127.0.0.1:0", "lwm2m.dtls.verify=verify_peer", "lwm2m.dtls.cacertfile=" + caFile},
		[]string{"-n", "-c", cert, "-j", key}
}

func register(t *testing.T, want, at, query string, args ...string) {
	t.Helper()
	libcoap(t, "openssl", "c:"+want, append(args, "-m", "post", "-e", "</3/0>", at+"/rd?lwm2m=1.1&"+query)...)
}

func TestLwM2MNameIsProtectedInACluster(t *testing.T) {
	settings, meter := certificates(t)
	nodes := clustertest.Processes.StartValidated(t, settings, settings, settings).Nodes
	wantRejected := func() {
		t.Helper()
		for _, n := range nodes {
			register(t, "4.03", "coap://"+n.Addr("lwm2m:udp"), "ep=meter")
			register(t, "4.03", "coaps://"+n.Addr("lwm2m:dtls"), "ep=meter", "-n")
		}
	}
	register(t, "2.01", "coap://"+nodes[2].Addr("lwm2m:udp"), "ep=meter")        // an impostor that comes first is evicted
	register(t, "2.01", "coaps://"+nodes[0].Addr("lwm2m:dtls"), "b=U", meter...) // the certificate supplies the name
	wantRejected()
	var info []struct{ Node, Username string }
	testkit.Must(t, nodes[0].Get("/api/v3/connections/meter", &info))
	if len(info) != 1 || info[0].Node != nodes[0].Name || info[0].Username != "undefined" {
		t.Fatalf("got %+v, want the device without a username", info)
	}

	register(t, "2.01", "coaps://"+nodes[1].Addr("lwm2m:dtls"), "ep=meter", meter...)
	nodes[1].MustCtl("clients", "kick", "meter") // its session still holds its commands
	wantRejected()
}

// anyGatewayNode is a standalone node or a node of a cluster.
type anyGatewayNode interface{ Addr(listener string) string }

// lwm2mRegister registers a device in queue mode from a new port.
func lwm2mRegister(t *testing.T, b anyGatewayNode) net.Conn {
	t.Helper()
	c, err := net.Dial("udp", b.Addr("lwm2m:udp"))
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = c.Write([]byte("\x40\x02\x00\x01\xb2rd\x44ep=s\x09lwm2m=1.0\x04b=UQ"))
	testkit.Must(t, err)
	lwm2mAwait(t, c, codes.Created)
	return c
}

// lwm2mAwait returns the next datagram with a code.
func lwm2mAwait(t *testing.T, c net.Conn, code codes.Code) string {
	t.Helper()
	testkit.Must(t, c.SetReadDeadline(time.Now().Add(testkit.Timeout)))
	for buf := make([]byte, 1500); ; {
		n, err := c.Read(buf)
		testkit.Must(t, err)
		if codes.Code(buf[1]) == code {
			return string(buf[:n])
		}
		if buf[1]>>5 >= 4 {
			t.Fatalf("got %v, want %v", codes.Code(buf[1]), code)
		}
	}
}

func TestLwM2MCommandFollowsTheDevice(t *testing.T) {
	settings := []string{"plugins.loaded=lwm2m,dashboard", "lwm2m.port=127.0.0.1:0", "lwm2m.qmode_time_window=0"}
	wantCommand := func(b anyGatewayNode) {
		t.Helper()
		if got := lwm2mAwait(t, lwm2mRegister(t, b), codes.POST); !strings.HasSuffix(got, "reboot") {
			t.Fatalf("got %q, want the command", got)
		}
	}
	queueCommand := func(b anyGatewayNode) {
		lwm2mRegister(t, b)
		nodetest.Connect(t, b.Addr("mqtt:tcp external"), "app").Say("lwm2m/s/dn", 1, `{"msgType":"execute","data":{"path":"/3/0/4","args":"reboot"}}`)
	}
	alone := nodetest.Start(t, settings...)
	queueCommand(alone)
	alone.Restart()
	wantCommand(alone)

	nodes := clustertest.Processes.StartValidated(t, settings, settings, settings).Nodes
	queueCommand(nodes[0])
	wantCommand(nodes[1])
	// The device has not acknowledged the command.
	testkit.Must(t, apiclient.Do(nodes[1].API().Lacewing.DrainNode(t.Context(), nodes[1].Name)))
	nodes[1].AwaitDrained()
	wantCommand(nodes[2])
}

func TestDTLSCipherSuiteOfLwM2M(t *testing.T) {
	cert, key := testkit.SelfSigned(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
	b := loaded(t, "coap", "coap.dtls.certfile="+cert, "coap.dtls.keyfile="+key)
	c := exec.CommandContext(t.Context(), testkit.Program(t, "openssl"), "s_client", "-dtls1_2", "-quiet", "-cipher", "ECDHE-ECDSA-AES128-SHA256",
		"-connect", b.Addr("coap:dtls"))
	c.Stdin = strings.NewReader("\x40\x01\x00\x01\xb4mqtt\x43c=d")
	testkit.Must(t, c.Start())
	t.Cleanup(func() { _ = c.Wait() }) // it is killed
	testkit.Eventually(t, "the request arrives", func() bool {
		_, connected := b.Engine().Client("d")
		return connected
	})
}
