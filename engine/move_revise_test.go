package engine_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

func (w *world) tighten(text string, changed time.Time) {
	w.t.Helper()
	rules, err := acl.Parse("", strings.NewReader(text))
	if err != nil {
		w.t.Fatal(err)
	}
	w.e.AddAuthorizer("new", 1, rules)
	w.e.ReviseAccess(rules, changed)
}

const onlyNews = `{allow, all, subscribe, ["news/#"]}. {deny, all, subscribe, ["#"]}.`

// The new process knows of no change of the rules, like a node that has joined later.
func TestSuspensionSurvivesRestart(t *testing.T) {
	for _, filter := range []string{"ann/#", "$share/g/ann/#"} {
		w := newWorld(t)
		ann := w.connect(packet.V5, "id", user("ann"))
		ann.say(sub(filter, 1), sub("news/#", 1))
		w.tighten(onlyNews, w.now())
		if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
			t.Fatal(err)
		}
		ann.hangUp()
		w.commit()
		w.crash(0)
		w.send("ann/1", "news/1")
		if s, _ := w.e.Session("id"); s.Subscriptions != 2 || s.QueueLen != 1 || !w.e.SubscriptionsOf("id")[0].Suspended {
			t.Errorf("got %v and %d messages, want %s suspended and 1 message", w.e.SubscriptionsOf("id"), s.QueueLen, filter)
		}
	}
}

// A start is no change of the rules, so it does not end a subscription from an API.
func TestRestoredSessionThatIsNewerThanTheRulesKeepsItsAssignedSubscription(t *testing.T) {
	w := newWorld(t)
	ann := w.connect(packet.V5, "id", user("ann"))
	ann.say(sub("news/#", 1))
	if err := w.e.Subscribe("id", engine.Subscription{Filter: "ann/#", QoS: 1}); err != nil {
		t.Fatal(err)
	}
	ann.hangUp()
	w.commit()
	w.crash(0)
	s, _ := w.e.Session("id")
	w.tighten(onlyNews, s.CreatedAt.Add(-time.Second))
	w.connect(packet.V5, "id", user("ann"))
	if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := w.e.Revocations().Subscriptions; n != 0 {
		t.Errorf("%d subscriptions were suspended", n)
	}
}

// The old home node has not applied the new rules.
func TestMovedSessionIsRevised(t *testing.T) {
	m, ann := annAtFirstNode(t)
	s, _ := m.nodes[0].e.Session("id")
	m.nodes[1].tighten(onlyNews, s.CreatedAt.Add(time.Second))
	for !ann.enter(1, user("ann")) { // on a busy machine the move can outlast the wait
		if ann.code != packet.ServerUnavailable {
			t.Fatalf("got %v", ann.code)
		}
	}
	m.nodes[2].send("ann/5", "news/3")
	m.awaitBehindDenied(ann, 1, "news/3")
	if want := []string{"news/1", "news/2", "news/3"}; !ann.present || !slices.Equal(ann.got, want) {
		t.Errorf("session present %t with %q, want %q", ann.present, ann.got, want)
	}
	m.atRest()
}
