package engine_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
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

func TestRefusedLoginChangesNothing(t *testing.T) {
	for name, event := range map[string]func(*testCluster, *movingClient){
		"connected": func(*testCluster, *movingClient) {},
		"offline":   func(_ *testCluster, ann *movingClient) { ann.giveUp() },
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
