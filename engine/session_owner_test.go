package engine_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// subjectTokens accepts every login. The password is the one name that it verifies.
type subjectTokens struct{}

func (subjectTokens) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	subject := string(r.Password)
	return engine.Decision{Result: engine.Allow, AnyUsername: subject != r.Username, Verified: engine.NamesOf(false, subject == r.ClientID)}
}

func withToken(username, subject string) func(*packet.Connect) {
	return func(p *packet.Connect) {
		p.Username, p.HasUsername, p.Password, p.HasPassword = username, true, []byte(subject), true
	}
}

// requireTokens gives e a node's default protection of usernames and sessions.
func requireTokens(t *testing.T, e *engine.Engine) {
	s := e.Settings()
	s.VerifyUsernames, s.AllowAnonymous = true, false
	z, _ := e.Zone(engine.DefaultZoneName)
	z.ProtectSessions = true
	if err := e.Configure(s); err != nil {
		t.Fatal(err)
	}
	if err := e.SetZone(engine.DefaultZoneName, z); err != nil {
		t.Fatal(err)
	}
	e.AddAuthenticator("tokens", 0, subjectTokens{})
}

// login connects r at a node, and returns the reason code. On a busy machine a move can outlast the wait.
func (r *movingClient) login(node int, change ...func(*packet.Connect)) packet.ReasonCode {
	for !r.enter(node, change...) && r.code == packet.ServerUnavailable {
	}
	return r.code
}

// newPreparedCluster returns a cluster that calls prepare for each engine, also after a restart.
func newPreparedCluster(t *testing.T, nodes int, prepare func(*engine.Engine)) *testCluster {
	return newTestCluster(t, nodes, func(m *testCluster) {
		for _, w := range m.nodes {
			w.prepare = prepare
			w.crash(0) // the new engine has the ID of its node
		}
	})
}

// adopt moves an offline session, as a drain does.
func (m *testCluster) adopt(id string, from, to int) {
	m.t.Helper()
	done := make(chan error, 1)
	go func() { done <- m.nodes[to].e.Adopt(context.Background(), id, m.nodes[from].id) }()
	m.until("the adoption of "+id, func() bool { return len(done) > 0 })
	if err := <-done; err != nil {
		m.t.Fatal(err)
	}
	m.quiesce()
}

func TestRefusedLoginChangesNothing(t *testing.T) {
	for name, event := range map[string]func(*testCluster, *movingClient){
		"connected":     func(*testCluster, *movingClient) {},
		"offline":       func(_ *testCluster, ann *movingClient) { ann.giveUp() },
		"after a crash": func(m *testCluster, _ *movingClient) { m.restart(0) },
		"after a move": func(m *testCluster, ann *movingClient) {
			ann.giveUp()
			m.adopt(ann.id, 0, 1)
		},
		"after a move and a crash": func(m *testCluster, ann *movingClient) {
			ann.giveUp()
			m.adopt(ann.id, 0, 1)
			m.restart(1)
		},
	} {
		for _, username := range []string{"ann", "eve"} {
			t.Run(fmt.Sprint(name, " as ", username), func(t *testing.T) {
				m := newPreparedCluster(t, 2, func(e *engine.Engine) {
					requireTokens(t, e)
					e.AddAuthorizer("file", 0, parseRules(t, `{allow, all, subscribe, ["dev/%u/#"]}. {deny, all}.`))
				})
				ann, eve := m.movingClient("app"), m.movingClient("app")
				ann.login(0, withToken("ann", "ann"))
				ann.subscribe("dev/ann/#", 1)
				event(m, ann)
				m.quiesce()
				m.nodes[0].send("dev/ann/before")
				for node := range m.nodes {
					if code := eve.login(node, withToken(username, "bob")); code != packet.NotAuthorized {
						t.Fatalf("node %d: CONNACK with %v, want not authorized", node, code)
					}
				}
				m.nodes[0].send("dev/ann/after")
				if name != "connected" {
					ann.login(1, withToken("ann", "ann"))
				}
				m.nodes[0].send("dev/ann/last")
				m.until("the last message", func() bool { ann.work(); return slices.Contains(ann.got, "dev/ann/last") })
				if got := fmt.Sprint(ann.got); got != "[dev/ann/before dev/ann/after dev/ann/last]" {
					t.Errorf("got %s, want all three messages", got)
				}
			})
		}
	}
}

func TestDevicesResumeTheirSessionsAfterRestart(t *testing.T) {
	for _, c := range []struct {
		name, before, after string // the subjects of its tokens
	}{
		{"login by client ID", "app", "app"},
		{"login by client ID after a verified username", "ann", "app"},
		{"username that is never verified", "other", "other"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newPreparedCluster(t, 1, func(e *engine.Engine) { requireTokens(t, e) })
			device := m.movingClient("app")
			device.login(0, withToken("ann", c.before))
			device.subscribe("news", 1)
			device.giveUp()
			m.nodes[0].send("news")
			m.restart(0)
			if code := device.login(0, withToken("ann", c.after)); code != packet.Success {
				t.Fatalf("CONNACK with %v", code)
			}
			m.until("the queued message", func() bool { device.work(); return len(device.got) > 0 })
		})
	}
}

func TestSessionKeepsItsOwnerInEveryZone(t *testing.T) {
	for _, zone := range []string{engine.DefaultZoneName, "plant"} {
		w := newWorld(t)
		w.prepare = func(e *engine.Engine) { requireTokens(t, e) }
		z := engine.DefaultZone()
		z.ProtectSessions = true
		w.zones = map[string]engine.Zone{zone: z}
		restart := func() {
			w.crash(0)
			var err error
			if w.l, err = w.e.AddListener(engine.ListenerOptions{Name: "devices", Protocol: "mqtt:tcp", Zone: zone}); err != nil {
				t.Fatal(err)
			}
		}
		restart()
		w.connect(packet.V5, "app", withToken("ann", "ann"))
		w.commit()
		restart()
		w.connect(packet.V5, "app", withToken("ann", "bob")).want("CONNACK 0x87 false")
	}
}

// The guest that holds the sessions of a lost node has no logins of its own.
func TestGuestKeepsTheOwnersOfSessions(t *testing.T) {
	protect := func(e *engine.Engine) { requireTokens(t, e) }
	for name, prepareHost := range map[string]struct{ before, after func(*engine.Engine) }{
		"host with logins":           {before: protect},
		"host that is secured later": {after: protect},
		"host that is still starting": {before: func(e *engine.Engine) {
			z, _ := e.Zone(engine.DefaultZoneName)
			z.ProtectSessions = true
			if err := e.SetZone(engine.DefaultZoneName, z); err != nil {
				t.Fatal(err)
			}
			e.RefuseClients(packet.ServerUnavailable)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w, host := newWorld(t), newWorld(t)
			protect(w.e)
			w.connect(packet.V5, "app", withToken("ann", "ann"))
			w.commit()
			if prepareHost.before != nil {
				prepareHost.before(host.e)
			}
			w.host, w.id = host.e, "lost"
			w.crash(0)
			if prepareHost.after != nil {
				prepareHost.after(host.e)
				w.pass(time.Second)
			}
			if !w.e.Rejects("app", engine.NewClaimant("bob", engine.NameUsername, false, false)) {
				t.Error("the guest gives the session to another user")
			}
			if w.e.Rejects("app", engine.NewClaimant("ann", engine.NameUsername, false, false)) {
				t.Error("the guest rejects the owner")
			}
		})
	}
}

func TestCleanStartDuringFailoverEndsNoSessionOfAnotherUser(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newScene(t, 3, replicated)
		for _, w := range c.nodes {
			requireTokens(t, w.e)
		}
		ann := c.join("app", 0, withToken("ann", "ann"))
		ann.subscribe("news", 1)
		ann.giveUp()
		c.nodes[0].send("news")
		c.quiesce()
		c.lose(0, 0, 1)
		c.adopt(0)
		for node := 1; node < 3; node++ {
			if code := c.movingClient("app").login(node, withToken("bob", "bob"), clean); code != packet.NotAuthorized {
				t.Fatalf("node %d: CONNACK with %v, want not authorized", node, code)
			}
		}
		if ann.login(2, withToken("ann", "ann")); !ann.present {
			t.Fatal("the session has ended")
		}
		c.until("the queued message", func() bool { ann.work(); return len(ann.got) > 0 })
	})
}
