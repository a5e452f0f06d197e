package engine_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func user(name string) func(*packet.Connect) {
	return func(c *packet.Connect) { c.Username, c.HasUsername = name, true }
}

// annOnly keeps the topics below ann/ from other users.
type annOnly struct{}

func (annOnly) Authorize(c *engine.ClientInfo, a engine.Action, topic string) engine.Verdict {
	if strings.HasPrefix(topic, "ann/") && c.Username != "ann" {
		return engine.Deny
	}
	return engine.Allow
}

func (w *world) send(topics ...string) {
	w.t.Helper()
	for _, topic := range topics {
		if _, err := w.e.Publish(&engine.Message{Topic: topic, Payload: []byte(topic), QoS: 1}); err != nil {
			w.t.Fatal(err)
		}
	}
}

// The session comes from the store, and the node crashes again at every point of the takeover.
func TestRestoredSessionDoesNotLeak(t *testing.T) {
	for more := range 10 {
		w := newWorld(t)
		ann := w.connect(packet.V5, "id", user("ann"))
		ann.say(sub("ann/#", 1), sub("news", 1))
		w.send("ann/1", "news")
		ann.hangUp()
		w.send("ann/2")
		w.commit()
		w.crash(0)
		w.e.AddAuthorizer("file", 0, annOnly{})
		w.connect(packet.V5, "id", user("bob"))
		w.crash(more)
		w.e.AddAuthorizer("file", 0, annOnly{})
		bob := w.connect(packet.V5, "id", user("bob"))
		w.commit()
		w.send("ann/3")
		w.commit()
		var got []string
		for _, m := range bob.all() {
			if m, ok := m.(*packet.Publish); ok {
				got = append(got, string(m.Topic))
			}
		}
		if !slices.Equal(got, []string{"news"}) {
			t.Errorf("crash after %d changes: got %q, want only news", more, got)
		}
	}
}

type tokenLogin struct{}

func (tokenLogin) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Allow, Rules: annOnly{}}
}

// The rules of a token are not stored, so a crash must not turn a denied will into an allowed one.
func TestWillDeniedByLoginIsNotRestored(t *testing.T) {
	for name, want := range map[string]int64{"ann": 1, "bob": 0} {
		w := newWorld(t)
		w.e.AddAuthenticator("jwt", 0, tokenLogin{})
		w.connect(packet.V5, "id", user(name), func(c *packet.Connect) {
			c.Will = &packet.Will{Topic: "ann/state", Payload: []byte("gone"), Retain: true}
		})
		w.commit()
		w.crash(0)
		w.pass(time.Minute)
		if got := w.e.Metrics()[engine.MessagesRetained]; got != want {
			t.Errorf("%s: %d wills were published, want %d", name, got, want)
		}
	}
}

// annAtFirstNode gives a cluster in which ann is connected to node 0, with messages in flight and queued.
func annAtFirstNode(t *testing.T) (*testCluster, *movingClient) {
	m := newTestCluster(t, 3)
	for _, w := range m.nodes {
		w.e.AddAuthorizer("file", 0, annOnly{})
	}
	ann := m.movingClient("id")
	if !ann.enter(0, user("ann")) {
		t.Fatal("ann was not let in")
	}
	ann.subscribe("ann/#", 1)
	ann.subscribe("news/#", 1)
	m.quiesce()
	m.nodes[2].send("ann/1", "news/1", "ann/2", "ann/3", "ann/4", "news/2")
	m.quiesce()
	return m, ann
}

func TestMovedSessionDoesNotLeak(t *testing.T) {
	m, _ := annAtFirstNode(t)
	bob := m.movingClient("id")
	for !bob.enter(1, user("bob")) { // on a busy machine the move can outlast the wait
		if bob.code != packet.ServerUnavailable {
			t.Fatalf("got %v", bob.code)
		}
	}
	m.nodes[2].send("ann/5", "news/3")
	m.until("the news", func() bool { bob.work(); return slices.Contains(bob.got, "news/3") })
	if want := []string{"news/1", "news/2", "news/3"}; !bob.present || !slices.Equal(bob.got, want) {
		t.Errorf("session present %t with %q, want %q", bob.present, bob.got, want)
	}
	m.atRest()
}

func TestOtherUserIsRejectedAtAnyNode(t *testing.T) {
	for strict := range 2 { // the zone of either node is enough
		m, ann := annAtFirstNode(t)
		z, _ := m.nodes[strict].e.Zone("external")
		z.RejectOtherUser = true
		if err := m.nodes[strict].e.SetZone("external", z); err != nil {
			t.Fatal(err)
		}
		for _, cleanStart := range []bool{false, true} {
			bob := m.movingClient("id")
			bob.enter(1, user("bob"), func(c *packet.Connect) { c.CleanStart = cleanStart })
			if bob.code != packet.NotAuthorized {
				t.Errorf("clean start %t: got %v, want not authorized", cleanStart, bob.code)
			}
		}
		m.until("ann's messages", func() bool { ann.work(); return len(ann.got) == 6 })
		if ann.f.closed() || !ann.enter(1, user("ann")) || !ann.present {
			t.Errorf("ann has lost the connection or the session: code %v", ann.code)
		}
		m.atRest()
	}
}
