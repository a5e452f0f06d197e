package node_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"github.com/pion/dtls/v3"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// anyPassword accepts every client, so only a listener can refuse one.
type anyPassword struct{}

func (anyPassword) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Allow}
}

// A certListener is a listener that can learn a client's certificate.
type certListener struct {
	key, name string
	// The features are tls, dtls, ws, and the kind of PROXY header: passes (TLS is passed through) or ends (the load balancer terminates it).
	features string
}

var certListeners = []certListener{
	{"listener.ssl.external", "mqtt:ssl external", "tls"},
	{"listener.wss.external", "mqtt:wss external", "tls ws"},
	{"listener.ssl.passed", "mqtt:ssl passed", "tls passes"},
	{"listener.ssl.ended", "mqtt:ssl ended", "tls ends"},
	{"listener.tcp.ended", "mqtt:tcp ended", "ends"},
	{"listener.ws.ended", "mqtt:ws ended", "ws ends"},
	{"stomp.listener", "stomp", "tls"},
	{"stomp.listener.ws", "stomp:ws", "ws ends"},
	{"stomp.listener.wss", "stomp:wss", "tls ws"},
	{"coap.dtls", "coap:dtls", "dtls"},
	{"lwm2m.dtls", "lwm2m:dtls", "dtls"},
}

func (l certListener) has(feature string) bool {
	return slices.Contains(strings.Fields(l.features), feature)
}

// A certClient is a device, and what a load balancer that terminates its TLS says about it.
type certClient struct {
	cert     *testkit.Cert // nil for none
	forwards string        // der, cn or nothing
	endpoint string        // of LwM2M
}

func proxyTLV(kind byte, value []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(value))), value...)
}

func (c certClient) proxyHeader() []byte {
	ssl := []byte{1, 0, 0, 0, 0}
	if c.cert != nil {
		ssl[0] = 7
		if c.forwards != "nothing" {
			ssl = append(ssl, proxyTLV(0x22, []byte(c.cert.Subject.CommonName))...)
		}
		if c.forwards == "der" {
			ssl = append(ssl, proxyTLV(0x28, c.cert.Raw)...)
		}
	}
	body := append([]byte{192, 0, 2, 1, 192, 0, 2, 2, 1, 1, 1, 1}, proxyTLV(0x20, ssl)...)
	return append([]byte("\r\n\r\n\x00\r\nQUIT\n\x21"), proxyTLV(0x11, body)...)
}

// logIn sends the username "typed" with a password, and reports whether the client is admitted. balancer is the load balancer's certificate.
func (l certListener) logIn(t *testing.T, address string, c certClient, balancer *testkit.Cert) bool {
	t.Helper()
	var own []tls.Certificate
	if c.cert != nil {
		own = c.cert.TLS()
	}
	var conn net.Conn
	var err error
	if l.has("dtls") {
		remote, _ := net.ResolveUDPAddr("udp", address)
		options := []dtls.ClientOption{dtls.WithInsecureSkipVerify(true)}
		if own != nil {
			options = append(options, dtls.WithCertificates(own...))
		}
		conn, err = dtls.DialWithOptions("udp", remote, options...)
	} else {
		conn, err = net.Dial("tcp", address)
	}
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	testkit.Must(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	if l.has("ends") {
		_, err = conn.Write(c.proxyHeader())
		own = balancer.TLS()
	} else if l.has("passes") {
		_, err = conn.Write([]byte("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"))
	}
	testkit.Must(t, err)
	if l.has("tls") {
		conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, Certificates: own})
	}

	hello := &packet.Connect{Version: packet.V311, ClientID: "c", CleanStart: true, HasUsername: true, Username: "typed", HasPassword: true, Password: []byte("x")}
	request, path, subprotocol := hello.Append(nil, packet.V311), "/mqtt", "mqtt"
	isAdmitted := func(answer []byte) bool { return answer[3] == 0 }
	switch protocol, _, _ := strings.Cut(l.name, ":"); protocol {
	case "stomp":
		request, path, subprotocol = []byte("CONNECT\naccept-version:1.2\nlogin:typed\npasscode:x\n\n\x00"), "/stomp", "v12.stomp"
		isAdmitted = func(answer []byte) bool { return strings.HasPrefix(string(answer), "CONNECTED") }
	case "coap", "lwm2m": // a non-confirmable request gets no empty acknowledgment
		request = []byte("\x50\x03\x00\x01\xb4mqtt\x01t\x43c=c\x07u=typed\x03p=x\xffx")
		if protocol == "lwm2m" {
			request = fmt.Appendf(nil, "\x50\x02\x00\x01\xb2rd\x49lwm2m=1.0\x0d%cep=%s\xff</3/0>", len(c.endpoint)+3-13, c.endpoint)
		}
		isAdmitted = func(answer []byte) bool { return answer[1]>>5 == 2 }
	}
	answer := make([]byte, 2048)
	if l.has("ws") {
		d := websocket.Dialer{Subprotocols: []string{subprotocol}, NetDial: func(_, _ string) (net.Conn, error) { return conn, nil }}
		ws, _, err := d.Dial("ws://"+address+path, nil)
		testkit.Must(t, err)
		testkit.Must(t, ws.WriteMessage(websocket.BinaryMessage, request))
		_, answer, err = ws.ReadMessage()
		testkit.Must(t, err)
		return isAdmitted(answer)
	}
	_, err = conn.Write(request)
	testkit.Must(t, err)
	if n, err := conn.Read(answer); n == 0 {
		t.Fatalf("%s: %v", l.name, err)
	}
	return isAdmitted(answer)
}

// issueWithNames returns a certificate with the given alternative names of one kind, and with one name of each other kind.
func issueWithNames(t *testing.T, ca *testkit.Cert, kind, commonName string, names ...string) *testkit.Cert {
	all := map[string][]string{"san_dns": {"other.example"}, "san_uri": {"spiffe://example.org/other"}, "san_email": {"other@example.org"}}
	all[kind] = names
	template := testkit.LeafTemplate(commonName)
	template.DNSNames, template.EmailAddresses = all["san_dns"], all["san_email"]
	for _, name := range all["san_uri"] {
		u, err := url.Parse(name)
		testkit.Must(t, err)
		template.URIs = append(template.URIs, u)
	}
	return ca.Issue(t, template)
}

func TestAlternativeNamesIdentifyClients(t *testing.T) {
	t.Parallel()
	dir, ca := t.TempDir(), testkit.NewCA(t)
	certFile, keyFile := ca.Issue(t, testkit.LeafTemplate("broker")).Write(t, dir)
	caFile := testkit.WriteFile(t, filepath.Join(dir, "ca.pem"), ca.PEM())
	for _, use := range []struct{ kind, format, isLogin string }{
		{"san_uri", "urn:dev:os:%s", "on"}, {"san_dns", "%s.example.org", "off"}, {"san_email", "%s@example.org", "on"},
	} {
		t.Run(use.kind, func(t *testing.T) {
			settings := []string{"plugins.loaded=stomp,coap,lwm2m", "coap.port=127.0.0.1:0", "lwm2m.port=127.0.0.1:0", "stomp.listener.ssl=on",
				"zone.external.use_username_as_clientid=on", "zone.external.client_attrs=name = " + use.kind}
			for _, l := range certListeners {
				settings = append(settings, l.key+".peer_cert_as_username="+use.kind, l.key+".peer_cert_login="+use.isLogin)
				if !l.has("dtls") {
					settings = append(settings, l.key+"=127.0.0.1:0", fmt.Sprint(l.key, ".proxy_protocol=", l.has("ends") || l.has("passes")))
				}
				if l.has("tls") || l.has("dtls") {
					settings = append(settings, l.key+".certfile="+certFile, l.key+".keyfile="+keyFile, l.key+".cacertfile="+caFile, l.key+".verify=verify_peer")
				}
			}
			b := nodetest.Start(t, settings...)
			b.Engine().AddAuthenticator("any", 1000, anyPassword{})
			balancer := issueWithNames(t, ca, use.kind, "balancer", fmt.Sprintf(use.format, "balancer"))
			for i, l := range certListeners {
				for j, c := range []struct {
					name, names, forwards string // in names, a is the device's own name
					isAdmitted            bool
				}{
					{"one name", "a", "der", true},
					{"the same name twice", "a a", "der", true},
					{"only other kinds", "", "der", false},
					{"two names", "a b", "der", false},
					{"two names in the other order", "b a", "der", false},
					{"only the common name is forwarded", "a", "cn", false},
					{"nothing is forwarded", "a", "nothing", false},
				} {
					if c.forwards != "der" && !l.has("ends") {
						continue
					}
					var names []string
					for name := range strings.FieldsSeq(c.names) {
						names = append(names, fmt.Sprintf(use.format, fmt.Sprint(name, i, "-", j)))
					}
					want := fmt.Sprintf(use.format, fmt.Sprint("a", i, "-", j))
					client := certClient{issueWithNames(t, ca, use.kind, "common-name", names...), c.forwards, want}
					got := l.logIn(t, b.Addr(l.name), client, balancer)
					info, exists := b.Engine().Client(want)
					attribute, _ := info.Attributes.Get("name")
					if got != c.isAdmitted || exists != got || got && (info.Username != want || attribute != want) {
						t.Errorf("%s, %s: got admitted = %v with the username %q and the attribute %q, want %v and %q", l.name, c.name, got, info.Username, attribute, c.isAdmitted, want)
					}
				}
				switch {
				case l.name == "lwm2m:dtls":
					cert := issueWithNames(t, ca, use.kind, "common-name", fmt.Sprintf(use.format, "meter"))
					if l.logIn(t, b.Addr(l.name), certClient{cert: cert, endpoint: "common-name"}, nil) {
						t.Error("the common name has proved an endpoint name")
					}
				case l.has("tls") && l.has("ends"):
					if l.logIn(t, b.Addr(l.name), certClient{}, balancer) {
						t.Errorf("%s: the load balancer's certificate has admitted a client", l.name)
					}
				default:
					got := l.logIn(t, b.Addr(l.name), certClient{}, balancer)
					if info, _ := b.Engine().Client("typed"); !got || info.Protocol != strings.Fields(l.name)[0] {
						t.Errorf("%s: a client without a certificate: got admitted = %v over %q, want a login with its password", l.name, got, info.Protocol)
					}
				}
			}
		})
	}
}
