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

func TestRestoredSessionIsRevisedOnlyWhenCertain(t *testing.T) {
	for _, c := range []struct {
		name, rules string
		changed     time.Duration // relative to the session's creation
		login       engine.Authenticator
		want        int // subscriptions that remain
	}{
		{"denied", onlyNews, time.Second, nil, 1},
		{"newer than the rules", onlyNews, -time.Second, nil, 2},
		{"allowed from some address", `{allow, {ipaddr, "10.0.0.0/8"}, subscribe, ["ann/#"]}.` + onlyNews, time.Second, nil, 2},
		{"login may bring rules", onlyNews, time.Second, tokenLogin{}, 2},
	} {
		w := newWorld(t)
		ann := w.connect(packet.V5, "id", user("ann"))
		ann.say(sub("ann/#", 1), sub("news/#", 1))
		ann.hangUp()
		w.send("ann/1", "news/1")
		w.commit()
		w.crash(0)
		s, _ := w.e.Session("id")
		if c.login != nil {
			w.e.AddAuthenticator("token", 0, c.login)
		}
		w.tighten(c.rules, s.CreatedAt.Add(c.changed))
		if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.commit()
		w.crash(0)
		if s, _ := w.e.Session("id"); s.Subscriptions != c.want || s.QueueLen != c.want {
			t.Errorf("%s: %d subscriptions and %d messages remain, want %d of each", c.name, s.Subscriptions, s.QueueLen, c.want)
		}
	}
}

// The check of all sessions that follows a start runs in the background.
func TestRestoredSessionThatIsNewerThanTheRulesReturnsBeforeTheCheck(t *testing.T) {
	w := newWorld(t)
	ann := w.connect(packet.V5, "id", user("ann"))
	ann.say(sub("ann/#", 1), sub("news/#", 1))
	ann.hangUp()
	w.commit()
	w.crash(0)
	s, _ := w.e.Session("id")
	w.tighten(onlyNews, s.CreatedAt.Add(-time.Second))
	w.connect(packet.V5, "id", user("ann"))
	if err := w.e.RecheckSubscriptions(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s, _ := w.e.Session("id"); s.Subscriptions != 2 {
		t.Errorf("%d subscriptions remain, want 2", s.Subscriptions)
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
	m.until("the news", func() bool { ann.work(); return slices.Contains(ann.got, "news/3") })
	if want := []string{"news/1", "news/2", "news/3"}; !ann.present || !slices.Equal(ann.got, want) {
		t.Errorf("session present %t with %q, want %q", ann.present, ann.got, want)
	}
	m.atRest()
}
