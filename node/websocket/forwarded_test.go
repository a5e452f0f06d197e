package websocket_test

import (
	"bufio"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/forwarded"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

func trusted(t *testing.T, who ...string) func(netip.Addr) bool {
	t.Helper()
	var a transport.Access
	for _, w := range who {
		r, err := transport.ParseAccessRule("allow " + w)
		if err != nil {
			t.Fatal(err)
		}
		a = append(a, r)
	}
	return a.Allows
}

// TestForwarded: whose address a client has by what proxies write.
func TestForwarded(t *testing.T) {
	const local = "127.0.0.1:4711"
	for _, c := range []struct {
		name, peer string
		header     string // proxy_address_header; "" with X-Forwarded-Port as that of the port
		lines      []string
		want       string // "": refused
		ignored    string // the header that somebody is told of
	}{
		{"no proxy", local, "X-Forwarded-For", nil, local, ""},
		{"nginx, $proxy_add_x_forwarded_for", local, "X-Forwarded-For", []string{"X-Forwarded-For: 203.0.113.9"}, "203.0.113.9:4711", ""},
		{"the client has written one itself", local, "X-Forwarded-For", []string{"X-Forwarded-For: 127.0.0.1, 203.0.113.9"}, "203.0.113.9:4711", ""},
		{"and nonsense", local, "X-Forwarded-For", []string{"X-Forwarded-For: <script>, 203.0.113.9"}, "203.0.113.9:4711", ""},
		{"haproxy, a line of its own", local, "x-forwarded-for", []string{"X-Forwarded-For: 127.0.0.1", "X-Forwarded-For: 203.0.113.9"}, "203.0.113.9:4711", ""},
		{"two proxies of ours", local, "X-Forwarded-For", []string{"X-Forwarded-For: 198.51.100.1, 203.0.113.9, 10.0.0.2"}, "203.0.113.9:4711", ""},
		{"a proxy that is not ours", local, "X-Forwarded-For", []string{"X-Forwarded-For: 203.0.113.9, 192.0.2.1"}, "192.0.2.1:4711", ""},
		{"a client on the machine of the proxy", local, "X-Forwarded-For", []string{"X-Forwarded-For: 127.0.0.1"}, "127.0.0.1:4711", ""},
		{"nonsense before proxies of ours", local, "X-Forwarded-For", []string{"X-Forwarded-For: x, 10.0.0.2"}, "10.0.0.2:4711", ""},
		{"IPv6", "[::1]:4711", "X-Forwarded-For", []string{"X-Forwarded-For: 2001:db8::9"}, "[2001:db8::9]:4711", ""},
		{"IPv6 in brackets", local, "X-Forwarded-For", []string{"X-Forwarded-For: [2001:db8::9]"}, "[2001:db8::9]:4711", ""},
		{"IPv6 with a port", local, "X-Forwarded-For", []string{"X-Forwarded-For: [2001:db8::9]:99"}, "[2001:db8::9]:99", ""},
		{"IPv4 as IPv6", "[::ffff:127.0.0.1]:4711", "X-Forwarded-For", []string{"X-Forwarded-For: ::ffff:203.0.113.9"}, "203.0.113.9:4711", ""},
		{"Azure, with a port", local, "X-Forwarded-For", []string{"X-Forwarded-For: 203.0.113.9:99"}, "203.0.113.9:99", ""},
		{"nginx, $remote_addr and $remote_port", local, "X-Real-IP", []string{"X-Real-IP: 203.0.113.9", "X-Forwarded-Port: 99", "X-Forwarded-For: 203.0.113.9"}, "203.0.113.9:99", ""},
		{"the port that the next proxy saw is not the client's", local, "X-Forwarded-For", []string{"X-Forwarded-For: 203.0.113.9, 10.0.0.2", "X-Forwarded-Port: 99"}, "203.0.113.9:4711", ""},
		{"RFC 7239", local, "Forwarded", []string{`Forwarded: for=198.51.100.1, proto=https;For="[2001:db8::9]:99";by=10.0.0.2`}, "[2001:db8::9]:99", ""},
		{"RFC 7239, a hidden client", local, "Forwarded", []string{`Forwarded: for=_hidden`}, "", "Forwarded"},
		{"no address", local, "X-Forwarded-For", []string{"X-Forwarded-For: 203.0.113.9, unknown"}, "", "X-Forwarded-For"},
		{"an empty header", local, "X-Forwarded-For", []string{"X-Forwarded-For:"}, local, ""},
		{"not asked for", local, "", []string{"X-Forwarded-For: 203.0.113.9"}, local, "X-Forwarded-For"},
		{"another one asked for", local, "X-Real-IP", []string{"X-Forwarded-For: 203.0.113.9"}, local, "X-Forwarded-For"},
		{"a stranger", "192.0.2.1:4711", "X-Forwarded-For", []string{"X-Forwarded-For: 127.0.0.1"}, "192.0.2.1:4711", "X-Forwarded-For"},
	} {
		t.Run(c.name, func(t *testing.T) {
			told := ""
			u, err := websocket.NewUpgrader(websocket.Options{Forwarding: forwarded.Policy{
				Address: c.header, Port: "X-Forwarded-Port", Trusts: trusted(t, "127.0.0.0/8", "::1", "10.0.0.0/8"),
				Ignored: func(_ netip.AddrPort, header, _ string) { told = header },
			}})
			if err != nil {
				t.Fatal(err)
			}
			info := engine.ConnInfo{Peer: netip.MustParseAddrPort(c.peer)}
			request := strings.Replace(goodHead, "Host: x\r\n", strings.Join(append([]string{"Host: x"}, c.lines...), "\r\n")+"\r\n", 1)
			_, used, answer, err := u.UpgradeConn(&info, []byte(request))
			if c.want == "" {
				if err == nil || !strings.HasPrefix(string(answer), "HTTP/1.1 400 ") {
					t.Errorf("got %v, %q, want 400", err, answer)
				}
			} else if err != nil || used != len(request) || info.Peer.String() != c.want {
				t.Errorf("got %v, %v, want %s", info.Peer, err, c.want)
			}
			if told != c.ignored {
				t.Errorf("told of %q, want %q", told, c.ignored)
			}
		})
	}
}

// TestForwardedDrivers: the engine gets the client's address, however the connection is carried.
func TestPageOfAnotherHostIsCrossSite(t *testing.T) {
	u, err := websocket.NewUpgrader(websocket.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for header, want := range map[string]bool{
		"X-Other: 1": false, "Origin: http://localhost:3000": false, "origin: https://127.0.0.1": false, "Origin: http://[::1]:80": false,
		"Origin: https://example.com": true, "ORIGIN: http://localhost.example.com": true, "Origin: http://localhost@example.com": true,
		"Origin: null": true, "Origin: http://[": true,
	} {
		var info engine.ConnInfo
		_, _, _, err := u.UpgradeConn(&info, []byte(strings.Replace(goodHead, "Host: x\r\n", "Host: x\r\n"+header+"\r\n", 1)))
		if err != nil || info.CrossSite != want {
			t.Errorf("%s: got %t, %v, want %t", header, info.CrossSite, err, want)
		}
	}
}

func TestForwardedDrivers(t *testing.T) {
	for name, o := range drivers {
		t.Run(name, func(t *testing.T) {
			_, l := listen(t, o, websocket.Options{Forwarding: forwarded.Policy{Address: "X-Forwarded-For", Trusts: trusted(t, "127.0.0.1")}})
			infos := make(chan engine.ConnInfo, 1)
			if err := l.ServeFunc(func(i engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
				infos <- i
				return mirror{t}, nil
			}); err != nil {
				t.Fatal(err)
			}
			nc := dialTCP(t, l)
			sendBy(nc, strings.Replace(goodHead, "Host: x", "Host: x\r\nX-Forwarded-For: 203.0.113.9:99", 1), 50)
			if resp, err := http.ReadResponse(bufio.NewReader(nc), nil); err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
				t.Fatalf("got %v, %v", resp, err)
			}
			if i := <-infos; i.Peer.String() != "203.0.113.9:99" {
				t.Errorf("got %v", i.Peer)
			}
		})
	}
}
