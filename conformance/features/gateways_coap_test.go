//go:build integration

package features

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pion/dtls/v3"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// loaded starts a node with the gateway coap or lwm2m on ports of its choice, and pre-shared keys for "one" and "two".
func loaded(t *testing.T, plugin string, settings ...string) *nodetest.Broker {
	t.Helper()
	keys := filepath.Join(t.TempDir(), "psk.txt")
	testkit.Must(t, os.WriteFile(keys, []byte("one:secret\ntwo:0x736563726574\n"), 0o600))
	b := nodetest.Start(t, append(settings, plugin+".port=127.0.0.1:0", plugin+".dtls.psk_file="+keys)...)
	testkit.Must(t, b.Node.Plugins().Load(t.Context(), plugin))
	return b
}

func psk(identity string) []string { return []string{"-u", identity, "-k", "secret"} }

// libcoap runs its client, built with a library for DTLS, and wants a text in what it prints.
func libcoap(t *testing.T, library, want string, args ...string) string {
	t.Helper()
	out, _ := exec.CommandContext(t.Context(), testkit.Program(t, "coap-client-"+library), append([]string{"-v", "6"}, args...)...).CombinedOutput()
	if !strings.Contains(string(out), want) {
		t.Fatalf("%.200q: got %s, want %.80q", args, out, want)
	}
	return string(out)
}

func TestLibcoap(t *testing.T) {
	b := loaded(t, "coap")
	c := nodetest.Connect(t, b.Address(), "mqtt", "up/#")
	long := strings.Repeat("0123456789", 500)
	for i, way := range []struct {
		library, at string
		args        []string
	}{
		{"notls", "coap://" + b.Addr("coap:udp"), nil},
		{"openssl", "coaps://" + b.Addr("coap:dtls"), psk("one")},
		{"gnutls", "coaps://" + b.Addr("coap:dtls"), psk("two")},
		{"openssl", "coaps://" + b.Addr("coap:dtls"), []string{"-n"}},
	} {
		id := fmt.Sprint("c", i)
		libcoap(t, way.library, "c:2.04", append(way.args, "-m", "put", "-e", "hello", way.at+"/mqtt/up%2Fa?c="+id)...)
		c.Want("up/a", 1, "hello")
		libcoap(t, way.library, "c:2.01", append(way.args, "-m", "put", "-b", "256", "-e", long, way.at+"/ps/up/"+id+"?c="+id)...)
		c.Want("up/"+id, 1, long)

		observer := exec.CommandContext(t.Context(), testkit.Program(t, "coap-client-"+way.library),
			append(way.args, "-w", "-s", "80", way.at+"/mqtt/"+id+"/%23?c="+id)...)
		out, err := observer.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, observer.Start())
		t.Cleanup(func() { _ = observer.Wait() }) // it is killed
		testkit.Eventually(t, "it observes", func() bool { return len(b.Engine().SubscriptionsOf(id)) == 1 })
		c.Say(id+"/x", 2, "first", long, "last")
		for got, lines := "", bufio.NewScanner(out); got != "first"+long+"last"; got += lines.Text() {
			if strings.HasSuffix(got, "last") || !lines.Scan() {
				t.Fatalf("%s %v: got %q", way.library, way.args, got)
			}
		}
	}
}

// runGatewayScript runs a script of testdata/gateways, which has its own checks.
func runGatewayScript(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), testkit.Program(t, "node"), append([]string{"testdata/gateways/" + name}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestNodeCoap(t *testing.T) {
	b := loaded(t, "coap")
	runGatewayScript(t, "coap.mjs", b.Addr("coap:udp"), b.Address())
}

func TestSamePortIsNamed(t *testing.T) {
	address := testkit.Address(t)
	b := nodetest.Start(t, "plugins.loaded=coap", "coap.port="+address, "lwm2m.port="+address)
	if err := b.Node.Plugins().Load(t.Context(), "lwm2m"); err == nil || !strings.Contains(err.Error(), "lwm2m.port") || !strings.Contains(err.Error(), "coap:udp") {
		t.Errorf("got %v, want the key and the other listener", err)
	}
}

// Configurations that EMQ X 3.0 ran with, since it never opened the port for DTLS.
func TestDTLSThatNobodyAskedFor(t *testing.T) {
	first := netip.MustParseAddrPort(testkit.Address(t))
	b := nodetest.Start(t, "plugins.loaded=coap,lwm2m", "coap.port="+first.String(), fmt.Sprint("lwm2m.port=127.0.0.1:", first.Port()+1),
		"lwm2m.certfile=gone.pem", "lwm2m.keyfile=gone.pem")
	if b.Addr("coap:udp") == "" || b.Addr("lwm2m:udp") == "" || b.Addr("coap:dtls")+b.Addr("lwm2m:dtls") != "" {
		t.Errorf("got %v, want both gateways without DTLS", b.Listening())
	}
}

func TestDTLSCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, who := range [][]string{{"ca"}, {"stranger"}, {"127.0.0.1", "-CA", "ca.pem", "-CAkey", "ca.key"}, {"meter", "-CA", "ca.pem", "-CAkey", "ca.key"}} {
		args := strings.Fields(fmt.Sprintf("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%s -out %[1]s.pem -keyout %[1]s.key", who[0]))
		testkit.Must(t, exec.Command(testkit.Program(t, "openssl"), append(args, who[1:]...)...).Run())
	}
	b := loaded(t, "coap", "coap.certfile=127.0.0.1.pem", "coap.keyfile=127.0.0.1.key", "coap.dtls.cacertfile=ca.pem",
		"coap.dtls.verify=verify_peer", "coap.dtls.fail_if_no_peer_cert=on", "coap.dtls.peer_cert_as_username=cn")
	try := func(id, user string, args ...string) {
		t.Helper()
		libcoap(t, "openssl", "", append(args, "coaps://"+b.Addr("coap:dtls")+"/mqtt?u=admin&c="+id)...)
		if info, _ := b.Engine().Client(id); info.Username != user {
			t.Errorf("%s is the user %q, want %q", id, info.Username, user)
		}
	}
	try("signed", "meter", "-c", "meter.pem", "-j", "meter.key", "-C", "ca.pem")
	try("unsigned", "", "-c", "stranger.pem", "-j", "stranger.key", "-C", "ca.pem")
	try("without", "", "-n")
	try("key", "one", psk("one")...)
	try("wrong-key", "", "-u", "one", "-k", "guess", "-B", "1")
	try("unknown", "", psk("three")...)
	testkit.Must(t, os.WriteFile(b.Settings["coap.dtls.psk_file"], []byte("three:secret"), 0o600))
	try("added", "three", psk("three")...)
}

func TestDTLSSubjects(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, who := range [][]string{{"ca"}, {"127.0.0.1", "-CA", "ca.pem", "-CAkey", "ca.key"}, {"meter", "-CA", "ca.pem", "-CAkey", "ca.key"}} {
		args := strings.Fields(fmt.Sprintf("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%s/UID=7 -out %[1]s.pem -keyout %[1]s.key", who[0]))
		testkit.Must(t, exec.Command(testkit.Program(t, "openssl"), append(args, who[1:]...)...).Run())
	}
	for use, want := range map[string]string{"dn": "CN=meter,0.9.2342.19200300.100.1.1=7", "rfc2253": "UID=7,CN=meter"} {
		b := loaded(t, "coap", "coap.certfile=127.0.0.1.pem", "coap.keyfile=127.0.0.1.key", "coap.dtls.cacertfile=ca.pem",
			"coap.dtls.verify=verify_peer", "coap.dtls.peer_cert_as_username="+use)
		libcoap(t, "openssl", "", "-c", "meter.pem", "-j", "meter.key", "-C", "ca.pem", "coaps://"+b.Addr("coap:dtls")+"/mqtt?c=meter")
		if info, _ := b.Engine().Client("meter"); info.Username != want {
			t.Errorf("%s: got the username %q, want %q", use, info.Username, want)
		}
	}
}

// nat is a socket whose datagrams go out from another port after rebind. The old one hears nothing any more.
type nat struct {
	net.PacketConn // where they come in
	t              *testing.T
	outer          atomic.Pointer[net.UDPConn]
}

func socket(t *testing.T) *net.UDPConn {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (n *nat) rebind() {
	outer := socket(n.t)
	if old := n.outer.Swap(outer); old != nil {
		old.Close()
	}
	go func() {
		buf := make([]byte, 2048)
		for size, err := outer.Read(buf); err == nil; size, err = outer.Read(buf) {
			_, _ = outer.WriteTo(buf[:size], n.LocalAddr()) // or it is missed
		}
	}()
}

func (n *nat) WriteTo(b []byte, to net.Addr) (int, error) { return n.outer.Load().WriteTo(b, to) }

func TestDTLSConnectionID(t *testing.T) {
	b := loaded(t, "coap")
	server, err := net.ResolveUDPAddr("udp", b.Addr("coap:dtls"))
	testkit.Must(t, err)
	n := &nat{PacketConn: socket(t), t: t}
	n.rebind()
	c, err := dtls.ClientWithOptions(n, server, dtls.WithCipherSuites(dtls.TLS_PSK_WITH_AES_128_CCM_8),
		dtls.WithPSK(func([]byte) ([]byte, error) { return []byte("secret"), nil }), dtls.WithPSKIdentityHint([]byte("one")),
		dtls.WithConnectionIDGenerator(dtls.OnlySendCIDGenerator()))
	testkit.Must(t, err)
	defer c.Close()
	testkit.Must(t, c.SetDeadline(time.Now().Add(testkit.Timeout)))
	exchange := func(request, want string) {
		t.Helper()
		_, err := io.WriteString(c, request)
		buf := make([]byte, 2048)
		for size := 0; err == nil && !strings.Contains(string(buf[:size]), want); {
			size, err = c.Read(buf)
		}
		testkit.Must(t, err)
	}
	exchange("\x44\x01\x00\x01tokn\x60\x54mqtt\x01t\x43c=d", "tokn") // observe
	n.rebind()
	exchange("\x40\x03\x00\x02\xb4mqtt\x01t\x43c=d\xffmoved", "moved") // put, and its notification
}
