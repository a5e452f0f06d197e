package cluster

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// port is a cluster port for a test, with what it refused.
func port(t *testing.T, own Hello, cookie string, secure *tls.Config) (*mux, chan error) {
	t.Helper()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	refused := make(chan error, 100)
	var now func() *tls.Config
	if secure != nil {
		now = func() *tls.Config { return secure }
	}
	m := newMux(socket, SystemSockets(), now, "nodes.test", []byte(cookie), func(_ string, err error) { refused <- err })
	m.handle(Raft, func(c net.Conn, from Hello) { // echoes who it is
		defer c.Close()
		io.WriteString(c, from.Node+"\n")
		io.Copy(c, c)
	})
	m.start(own)
	t.Cleanup(func() {
		if err := m.close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return m, refused
}

func hello(node string) Hello {
	return Hello{Cluster: "c", ID: "id-" + node, Node: node, Address: "127.0.0.1:1", Version: "1", Level: Level}
}

func TestProof(t *testing.T) {
	for _, tc := range []struct {
		name    string
		cookie  string
		change  func(*Hello)
		purpose Purpose
		want    Verdict
	}{
		{name: "the same", cookie: "secret", purpose: Raft, want: accepted},
		{name: "another cookie", cookie: "Secret", purpose: Raft, want: wrongCookie},
		{name: "a longer cookie", cookie: "secret1", purpose: Raft, want: wrongCookie},
		{name: "another cluster", cookie: "secret", purpose: Raft, want: wrongCluster, change: func(h *Hello) { h.Cluster = "d" }},
		{name: "too old", cookie: "secret", purpose: Raft, want: wrongVersion, change: func(h *Hello) { h.Level = MinLevel - 1 }},
		{name: "nobody's purpose", cookie: "secret", purpose: Link, want: noService},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a, refused := port(t, hello("a"), "secret", nil)
			own := hello("b")
			if tc.change != nil {
				tc.change(&own)
			}
			b, _ := port(t, own, tc.cookie, nil)
			conn, peer, err := b.dial(t.Context(), a.socket.Addr().String(), tc.purpose)
			if tc.want == accepted {
				if err != nil || peer.Node != "a" {
					t.Fatalf("got %v, %+v", err, peer)
				}
				conn.SetDeadline(time.Now().Add(testkit.Timeout))
				line := make([]byte, 2)
				if _, err := io.ReadFull(conn, line); err != nil || string(line) != "b\n" {
					t.Errorf("the owner was told %q, %v", line, err)
				}
				return
			}
			if r, ok := errors.AsType[*RefusedError](err); !ok || r.Verdict != tc.want {
				t.Errorf("the dialer: got %v, want %v", err, tc.want)
			}
			select {
			case err := <-refused:
				if r, ok := errors.AsType[*RefusedError](err); !ok || r.Verdict != tc.want {
					t.Errorf("the listener: got %v, want %v", err, tc.want)
				}
			case <-time.After(testkit.Timeout):
				t.Error("the listener has reported nothing")
			}
		})
	}
}

// wire is a connection whose traffic is kept.
type wire struct {
	net.Conn
	sent, got *bytes.Buffer
}

func (w wire) Write(p []byte) (int, error) { w.sent.Write(p); return w.Conn.Write(p) }
func (w wire) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	w.got.Write(p[:n])
	return n, err
}

func dialRaw(t *testing.T, m *mux) wire {
	t.Helper()
	c, err := net.Dial("tcp", m.socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return wire{c, &bytes.Buffer{}, &bytes.Buffer{}}
}

// TestTranscript looks at what goes over the wire: the cookie does not, what was
// recorded is of no use again, and neither is what the listener itself has said.
func TestTranscript(t *testing.T) {
	const cookie = "a-cookie-that-is-easy-to-find"
	a, refused := port(t, hello("a"), cookie, nil)
	own := hello("b")
	own.Purpose = Raft
	w := dialRaw(t, a)
	if _, err := dialHandshake(w, []byte(cookie), own, 5*time.Second); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(append(w.sent.Bytes(), w.got.Bytes()...), []byte(cookie)) {
		t.Error("the cookie went over the wire")
	}
	again := dialRaw(t, a)
	again.SetDeadline(time.Now().Add(testkit.Timeout))
	if _, err := again.Write(w.sent.Bytes()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, again); err != nil { // until it is closed
		t.Fatal(err)
	}
	if got := again.got.Bytes(); len(got) != preambleSize+1 || Verdict(got[preambleSize]) != wrongCookie {
		t.Errorf("a recorded greeting: answered %q", got)
	}
	expect := func(what string) {
		t.Helper()
		select {
		case err := <-refused:
			if err == nil {
				t.Errorf("%s: no error", what)
			}
		case <-time.After(2 * handshakeTimeout):
			t.Errorf("%s: nothing was reported", what)
		}
	}
	expect("a recorded greeting")
	for what, text := range map[string]string{
		"HTTP":               "GET / HTTP/1.1\r\nHost: x\r\n\r\nand enough for an opening",
		"a hello too long":   string(newPreamble()) + "\xff\xff" + strings.Repeat("x", 5000),
		"a hello that is no": string(newPreamble()) + "\x00\x02[]" + strings.Repeat("x", 32),
	} {
		c := dialRaw(t, a)
		c.Write([]byte(text))
		expect(what)
	}
}

// TestListenerProves answers a dialer without knowing the cookie: it is refused.
func TestListenerProves(t *testing.T) {
	own := hello("b")
	for _, verdict := range []Verdict{accepted, wrongCluster} {
		here, there := net.Pipe()
		go func() {
			theirs, _ := readPreamble(there)
			mine := newPreamble()
			there.Write(mine)
			raw, _, _ := readHello(there)
			proof := make([]byte, 32)
			io.ReadFull(there, proof)
			out := bytes.NewBuffer([]byte{byte(verdict)})
			writeHello(out, hello("a"))
			out.Write(proof) // all that it has
			there.Write(out.Bytes())
			_, _ = theirs, raw
			there.Close()
		}()
		_, err := dialHandshake(here, []byte("secret"), own, 5*time.Second)
		if r, ok := errors.AsType[*RefusedError](err); !ok || r.Verdict != wrongCookie || !r.Here {
			t.Errorf("got %v", err)
		}
		here.Close()
	}
}

// TestHalfOpen keeps connections open that prove nothing: their number is bounded,
// and they end.
func TestHalfOpen(t *testing.T) {
	a, _ := port(t, hello("a"), "secret", nil)
	var open []net.Conn
	for range maxHalfOpen + 20 {
		open = append(open, dialRaw(t, a))
	}
	closed := 0
	for _, c := range open {
		c.SetReadDeadline(time.Now().Add(2 * handshakeTimeout))
		if _, err := c.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("a silent connection stays open")
		}
		closed++
	}
	if closed != len(open) {
		t.Errorf("closed: %d of %d", closed, len(open))
	}
	b, _ := port(t, hello("b"), "secret", nil)
	conn, _, err := b.dial(t.Context(), a.socket.Addr().String(), Raft)
	if err != nil {
		t.Fatalf("after them: %v", err)
	}
	conn.Close()
}

// authority issues the certificates of nodes.
type authority struct {
	t  *testing.T
	ca *testkit.Cert
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	return &authority{t, testkit.NewCA(t)}
}

// issue makes a certificate for the host names, or without names for 127.0.0.1.
func (a *authority) issue(names []string) *testkit.Cert {
	a.t.Helper()
	template := testkit.LeafTemplate("")
	if names != nil {
		template.IPAddresses, template.DNSNames = nil, names
	}
	return a.ca.Issue(a.t, template)
}

// node is the TLS configuration of a node whose certificate this authority has issued.
func (a *authority) node(trusts *authority, names ...string) *tls.Config {
	a.t.Helper()
	pool := trusts.ca.Pool()
	return &tls.Config{Certificates: a.issue(names).TLS(), RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13}
}

// TestMutualTLS lets nodes with certificates of one authority talk, and nobody
// else, whether or not they know the cookie.
func TestMutualTLS(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	a, _ := port(t, hello("a"), "secret", ca.node(ca))
	for _, tc := range []struct {
		name   string
		tls    *tls.Config
		cookie string
		good   bool
	}{
		{"the same authority", ca.node(ca), "secret", true},
		{"another cookie", ca.node(ca), "secret2", false},
		{"a certificate of another authority", other.node(ca), "secret", false},
		{"trusts another authority", ca.node(other), "secret", false},
		{"no TLS", nil, "secret", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b, _ := port(t, hello("b"), tc.cookie, tc.tls)
			conn, _, err := b.dial(t.Context(), a.socket.Addr().String(), Raft)
			if (err == nil) != tc.good {
				t.Errorf("got %v, want success: %v", err, tc.good)
			}
			if conn != nil {
				conn.Close()
			}
		})
	}
}

func TestTLSOnOneSide(t *testing.T) {
	ca := newAuthority(t)
	secure, _ := port(t, hello("a"), "secret", ca.node(ca))
	plain, _ := port(t, hello("b"), "secret", nil)
	if _, _, err := plain.dial(t.Context(), secure.socket.Addr().String(), Raft); !errors.Is(err, errOnlyPeerHasTLS) {
		t.Errorf("without TLS: got %v", err)
	}
	if _, _, err := secure.dial(t.Context(), plain.socket.Addr().String(), Raft); !errors.Is(err, errPeerLacksTLS) {
		t.Errorf("with TLS: got %v", err)
	}
}

// TestCertificateNames dials nodes by their address, as discovery finds them, and by a name.
func TestCertificateNames(t *testing.T) {
	ca := newAuthority(t)
	own := hello("lacewing@a.test")
	own.Address = "a.other.test:1"
	for _, tc := range []struct{ name, host, cert, refused string }{
		{"the host of the node's name", "127.0.0.1", "a.test", ""},
		{"the host that it says it is at", "127.0.0.1", "a.other.test", ""},
		{"the name of all nodes", "127.0.0.1", "nodes.test", ""},
		{"the name of all nodes, dialed by a name", "localhost", "nodes.test", ""},
		{"the name that was dialed", "localhost", "localhost", ""},
		{"that of another node", "127.0.0.1", "b.test", "valid for b.test, not a.test"},
		{"that of the node, which was dialed by another name", "localhost", "a.test", "valid for a.test, not localhost"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			a, _ := port(t, own, "secret", ca.node(ca, tc.cert))
			b, _ := port(t, hello("b"), "secret", ca.node(ca))
			_, at, err := net.SplitHostPort(a.socket.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			conn, _, err := b.dial(t.Context(), net.JoinHostPort(tc.host, at), Raft)
			if conn != nil {
				conn.Close()
			}
			if (err == nil) != (tc.refused == "") || err != nil && !strings.Contains(err.Error(), tc.refused) {
				t.Errorf("got %v, want %q", err, tc.refused)
			}
		})
	}
}

func TestCookie(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := Cookie("", dir, "0.0.0.0:5370"); !errors.Is(err, ErrNoCookie) {
		t.Errorf("every address: got %v, want %v", err, ErrNoCookie)
	}
	if got, err := Cookie("given", dir, "0.0.0.0:5370"); err != nil || string(got) != "given" {
		t.Errorf("given: got %q, %v", got, err)
	}
	for _, at := range []string{"127.0.0.1:5370", "127.0.0.9:1", "[::1]:5370", "localhost:5370"} {
		made, err := Cookie("", dir, at)
		again, err2 := Cookie("", dir, at)
		if err != nil || err2 != nil || len(made) < 32 || !bytes.Equal(made, again) {
			t.Errorf("%s: got %q %v, %q %v", at, made, err, again, err2)
		}
	}
	info, err := os.Stat(filepath.Join(dir, cookieFile))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode of the cookie: %v, %v", info.Mode(), err)
	}
}

func TestAddressOf(t *testing.T) {
	for seed, want := range map[string][2]string{
		"n1@10.0.0.1":      {"10.0.0.1:5370", "n1@10.0.0.1"},
		"n1@10.0.0.1:7":    {"10.0.0.1:7", "n1@10.0.0.1"},
		"n1@host.example":  {"host.example:5370", "n1@host.example"},
		"10.0.0.1:7":       {"10.0.0.1:7", ""},
		"n1@[2001:db8::1]": {"[2001:db8::1]:5370", "n1@[2001:db8::1]"},
	} {
		if at, name := addressOf(seed), seedName(seed); at != want[0] || name != want[1] {
			t.Errorf("%s: got %s and %s, want %v", seed, at, name, want)
		}
	}
}

func FuzzReceive(f *testing.F) {
	f.Add([]byte("x"))
	f.Add(append(newPreamble(), 0, 2, '{', '}'))
	f.Fuzz(func(t *testing.T, b []byte) {
		here, there := net.Pipe()
		done := make(chan error, 1)
		go func() {
			_, err := acceptHandshake(there, [][]byte{[]byte("secret"), nil}, hello("a"), func(Hello) (Verdict, string) { return accepted, "" }, time.Second)
			there.Close()
			done <- err
		}()
		go io.Copy(io.Discard, here)
		here.Write(b)
		here.Close()
		if err := <-done; err == nil {
			t.Fatal("somebody was let in who does not know the cookie")
		}
	})
}

func TestRefusalNamesTheReleaseToPassThrough(t *testing.T) {
	own := Hello{Level: Level}
	if v := checkCompatible(own, Hello{Level: MinLevel}); v != accepted {
		t.Errorf("the oldest supported release: %v", v)
	}
	err := RefusedError{Verdict: checkCompatible(own, Hello{Level: MinLevel - 1}), Here: true}
	if !strings.Contains(err.Error(), "upgraded to 0.13.0 first") {
		t.Errorf("got %q, want the release to pass through", err.Error())
	}
}
