package engine

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func TestBanMeetsOtherSpellings(t *testing.T) {
	for _, c := range []struct {
		name, id, user string
		decision       Decision
		want           packet.ReasonCode
	}{
		{"username folds by default", "c", "BEA", Decision{Result: Allow}, packet.Banned},
		{"client ID folds by default", "PUMP", "ann", Decision{Result: Allow}, packet.Banned},
		{"exact username", "c", "BEA", Decision{Result: Allow, ExactUsername: true}, packet.Success},
		{"exact client ID", "PUMP", "ann", Decision{Result: Allow, ExactClientID: true}, packet.Success},
		{"spelling of the backend", "c", "b@example.com", Decision{Result: Allow, Username: "bea", ExactUsername: true}, packet.Banned},
		{"anonymous", "PUMP", "BEA", Decision{}, packet.Success},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.e.SetBanCheck(func(id, user string, _ netip.Addr) bool { return id == "pump" || user == "bea" })
			w.e.SetFoldedBanCheck(func(id, user string) bool { return strings.EqualFold(id, "pump") || strings.EqualFold(user, "bea") })
			w.e.AddAuthenticator("db", 0, authFunc(func(*ConnectRequest) Decision { return c.decision }))
			if got := w.dial(packet.V5).hello(c.id, as(c.user)).Code; got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestClientIDFollowsProvenUsername(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.UseUsernameAsID = true }))
	w.e.AddAuthenticator("db", 0, authFunc(func(*ConnectRequest) Decision {
		return Decision{Result: Allow, Username: "ann", ExactClientID: true}
	}))
	for _, typed := range []string{"ANN", ""} {
		w.connect(packet.V5, "bob", as(typed))
		if info, ok := w.e.Client("ann"); !ok || !info.FoldUsername || !info.FoldClientID || w.e.Stats().Connections.Count != 1 {
			t.Errorf("%q: got %+v", typed, info)
		}
	}
}

func TestCertificateLogin(t *testing.T) {
	pump := &PeerCert{CommonName: "pump1", Subject: "CN=pump1"}
	for _, c := range []struct {
		name     string
		listener ListenerOptions
		cert     *PeerCert
		password string
		want     packet.ReasonCode
		username string
	}{
		{"off by default", ListenerOptions{PeerCertAsUsername: PeerCertCommonName}, pump, "", packet.BadUserNameOrPassword, ""},
		{"common name replaces the typed name", ListenerOptions{PeerCertLogin: true}, pump, "", packet.Success, "pump1"},
		{"subject", ListenerOptions{PeerCertLogin: true, PeerCertAsUsername: PeerCertSubject}, pump, "", packet.Success, "CN=pump1"},
		{"no certificate", ListenerOptions{PeerCertLogin: true}, nil, "", packet.BadUserNameOrPassword, ""},
		{"password instead", ListenerOptions{PeerCertLogin: true}, nil, "right", packet.Success, "admin"},
		{"no common name", ListenerOptions{PeerCertLogin: true}, &PeerCert{Subject: "O=plant"}, "", packet.BadUserNameOrPassword, ""},
		{"banned", ListenerOptions{PeerCertLogin: true}, &PeerCert{CommonName: "lost"}, "", packet.Banned, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, settings(func(s *Settings) { s.AllowAnonymous = false }))
			w.e.SetBanCheck(func(_, user string, _ netip.Addr) bool { return user == "lost" })
			w.e.AddAuthenticator("passwords", 0, authFunc(func(r *ConnectRequest) Decision {
				if string(r.Password) == "right" {
					return Decision{Result: Allow}
				}
				return Decision{Result: Deny, Code: packet.BadUserNameOrPassword}
			}))
			c.listener.Name, c.listener.Protocol = "tls", "mqtt:ssl"
			l, err := w.e.AddListener(c.listener)
			if err != nil {
				t.Fatal(err)
			}
			p := &client{t: t, w: w, v: packet.V5, b: w.e.NewBatch()}
			if p.c, err = l.Accept(ConnInfo{PeerCert: c.cert}, p); err != nil {
				t.Fatal(err)
			}
			ack := p.hello("c", as("admin"), func(m *packet.Connect) { m.HasPassword, m.Password = c.password != "", []byte(c.password) })
			if info, _ := w.e.Client("c"); ack.Code != c.want || info.Username != c.username {
				t.Errorf("got %v and %q, want %v and %q", ack.Code, info.Username, c.want, c.username)
			}
		})
	}
}

// TestNameOfCertificate: on a listener that takes the user name from the certificate a client is who the certificate
// says, or who an authenticator says.
func TestNameOfCertificate(t *testing.T) {
	whole := &PeerCert{CommonName: "device", Subject: "CN=device,O=x", DER: "0\x80\xff"}
	short := &PeerCert{CommonName: "device", Subject: "device"} // what most balancers tell
	accepts := func(r *ConnectRequest) Decision {
		switch string(r.Password) {
		case "right":
			return Decision{Result: Allow}
		case "of the id":
			return Decision{Result: Allow, IDOnly: true}
		}
		return Decision{}
	}
	for _, c := range []struct {
		name     string
		use      PeerCertUse
		cert     *PeerCert
		password string
		want     string // user name; "-": refused
	}{
		{"common name", PeerCertCommonName, whole, "", "device"},
		{"subject", PeerCertSubject, whole, "", "CN=device,O=x"},
		{"all of it", PeerCertWhole, whole, "", "0\x80\xff"},
		{"the name goes before an accepted one", PeerCertCommonName, whole, "right", "device"},
		{"subject, told by a balancer", PeerCertSubject, short, "", "device"},
		{"OpenSSL's subject, told by a balancer", PeerCertRFC2253, short, "", "device"},
		{"all of it, not told", PeerCertWhole, short, "", "-"},
		{"no common name", PeerCertCommonName, &PeerCert{Subject: "O=x"}, "", "-"},
		{"no certificate", PeerCertCommonName, nil, "", "-"},
		{"no certificate, a password that nobody knows", PeerCertCommonName, nil, "wrong", "-"},
		{"no certificate, an accepted password", PeerCertCommonName, nil, "right", "pump1"},
		{"no certificate, an accepted client id", PeerCertCommonName, nil, "of the id", "-"},
		{"an accepted client id", PeerCertCommonName, whole, "of the id", "device"},
		{"not asked for", PeerCertNone, whole, "", "pump1"},
		{"not asked for, none", PeerCertNone, nil, "", "pump1"},
	} {
		for _, asID := range []bool{false, true} {
			t.Run(c.name, func(t *testing.T) {
				var log bytes.Buffer
				w := newWorld(t, zone(func(z *Zone) { z.UseUsernameAsID = asID }), func(o *Options) {
					o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
				})
				w.e.AddAuthenticator("test", 0, authFunc(accepts))
				err := w.l.Configure(ListenerOptions{Name: "external", Protocol: "mqtt:tcp", PeerCertAsUsername: c.use})
				if err != nil {
					t.Fatal(err)
				}
				for range 3 {
					p := &client{t: t, w: w, v: packet.V5, b: w.e.NewBatch()}
					var err error
					if p.c, err = w.l.Accept(ConnInfo{PeerCert: c.cert}, p); err != nil {
						t.Fatal(err)
					}
					ack := p.hello("c", func(m *packet.Connect) {
						m.HasUsername, m.Username = true, "pump1"
						m.HasPassword, m.Password = c.password != "", []byte(c.password)
					})
					id := "c"
					if asID {
						id = c.want
					}
					info, in := w.e.Client(id)
					switch {
					case asID && c.use == PeerCertWhole && c.want != "-": // no text
						if ack.Code != packet.ClientIdentifierNotValid {
							t.Errorf("got %v, want 0x85", ack.Code)
						}
					case c.want == "-":
						if ack.Code != packet.NotAuthorized || in {
							t.Errorf("got %v, want 0x87", ack.Code)
						}
					case ack.Code != packet.Success || info.Username != c.want:
						t.Errorf("got %v and %q, want %q", ack.Code, info.Username, c.want)
					}
				}
				lines := 0
				if c.want == "-" {
					lines = 1
				}
				if got := strings.Count(log.String(), "peer_cert_as_username"); got != lines {
					t.Errorf("%d lines about it, want %d:\n%s", got, lines, log.String())
				}
			})
		}
	}
}
