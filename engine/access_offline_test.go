package engine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// offlineScene has a client that has subscribed to a/#, and has left while the rules had a mistake.
type offlineScene struct {
	*testCluster
	file   swappedRules
	client *movingClient
	home   int
}

func newOfflineScene(t *testing.T, mistake string) *offlineScene {
	x := &offlineScene{}
	x.file.Store(parseRules(t, allowMarker+allButSecret))
	x.testCluster = newPreparedCluster(t, 2, func(e *engine.Engine) {
		requireTokens(t, e)
		s := e.Settings()
		s.ACLNoMatch = engine.Deny
		if err := e.Configure(s); err != nil {
			t.Fatal(err)
		}
		e.AddAuthorizer("file", -1, &x.file)
		e.ReviseAccess(&x.file, time.Time{}.AddDate(2000, 0, 0)) // older than the session, so only its stored state causes a check
	})
	x.client = x.movingClient("id")
	x.client.login(0, withToken("ann", "ann"))
	x.client.subscribe("a/#", 1)
	x.client.subscribe("marker", 1)
	x.load(t, mistake)
	x.client.giveUp()
	return x
}

func (x *offlineScene) load(t *testing.T, rules string) {
	x.file.Store(parseRules(t, allowMarker+rules))
	for _, w := range x.nodes {
		w.e.ReviseAccess(&x.file, time.Time{}.AddDate(2000, 0, 0))
		if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	x.quiesce()
}

// send publishes two messages, and returns the length of the client's queue.
func (x *offlineScene) send() int {
	x.awaitRefreshes()
	x.quiesce()
	x.nodes[0].send("a/secret", "a/public")
	x.quiesce()
	info, _ := x.nodes[x.home].e.Session("id")
	return info.QueueLen
}

func (x *offlineScene) wantAtReturn(want string, login func(*packet.Connect)) {
	x.t.Helper()
	x.client.login(x.home, login)
	x.nodes[x.home].send("marker")
	x.awaitMarker(x.client, x.home)
	if got := fmt.Sprint(x.client.got); got != want {
		x.t.Errorf("got %s, want %s", got, want)
	}
}

func (m *testCluster) awaitMarker(c *movingClient, node int) {
	m.t.Helper()
	m.awaitBehindDenied(c, node, "marker")
}

// awaitBehindDenied waits until c has got a message. Time passes only while denied messages block it.
func (m *testCluster) awaitBehindDenied(c *movingClient, node int, message string) {
	m.t.Helper()
	m.until(message, func() bool {
		if m.awaitRefreshes(); engine.IsBlocked(m.nodes[node].e, c.id) {
			m.pass(time.Second)
		}
		c.work()
		return slices.Contains(c.got, message)
	})
}

var offlineEvents = map[string]func(*offlineScene){
	"nothing": func(*offlineScene) {},
	"crash":   func(x *offlineScene) { x.restart(0) },
	"drain":   func(x *offlineScene) { x.adopt("id", 0, 1); x.home = 1 },
}

const misspelledRule = `{allow, all, subscribe, ["aa/#"]}.`

func TestOfflineSessionQueuesAgainAfterCorrection(t *testing.T) {
	for name, event := range offlineEvents {
		for kind, mistake := range map[string]string{"suspension": misspelledRule, "hidden topic": `{deny, all, subscribe, ["a/public"]}.` + allButSecret} {
			t.Run(name+" during "+kind, func(t *testing.T) {
				x := newOfflineScene(t, mistake)
				event(x)
				x.load(t, `{deny, all, subscribe, ["a/secret"]}. {allow, {user, "ann"}, subscribe, ["a/#"]}.`)
				if n := x.send(); n != 1 && (kind == "suspension" || name == "nothing") { // otherwise it does not know what is hidden
					t.Errorf("%d messages are queued, want only the allowed one", n)
				}
				x.wantAtReturn("[a/public marker]", withToken("ann", "ann"))
			})
		}
		t.Run(name+" after the correction", func(t *testing.T) {
			x := newOfflineScene(t, misspelledRule)
			x.load(t, allButSecret)
			event(x)
			x.send()
			x.wantAtReturn("[a/public marker]", withToken("ann", "ann"))
		})
	}
}

func TestProvisionalSubscriptionLeaksNothing(t *testing.T) {
	for name, event := range offlineEvents {
		t.Run(name, func(t *testing.T) {
			x := newOfflineScene(t, misspelledRule)
			x.load(t, `{allow, {user, "ann"}, subscribe, ["a/#"]}.`)
			event(x)
			if n := x.send(); n != 2 {
				t.Errorf("%d messages are queued, want 2", n)
			}
			x.wantAtReturn("[marker]", withToken("ann", "id")) // this login verifies only the client ID
		})
	}
}

func TestOfflineSessionQueuesNoMoreUnderRulesThatDenyIt(t *testing.T) {
	for _, c := range []struct {
		name   string
		rules  []string
		queued int
	}{
		{"suspended", []string{misspelledRule, `{allow, {user, "bob"}, subscribe, ["a/#"]}.`}, 0},
		{"partial", []string{allButSecret, misspelledRule}, 1},
		{"provisional", []string{misspelledRule, allButSecret, misspelledRule}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			x := newOfflineScene(t, c.rules[0])
			for _, rules := range c.rules[1:] {
				x.load(t, rules)
			}
			if n := x.send(); n != c.queued {
				t.Errorf("%d messages are queued, want %d", n, c.queued)
			}
		})
	}
}
