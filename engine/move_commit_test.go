package engine_test

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A call that has run out of time is repeated while the old home still works on it. Who heard "not done" would end
// its session, and the old home has given up its own.
func TestCommitsAtOnceAgree(t *testing.T) {
	m := newTestCluster(t, 2)
	s := m.movingClient("s")
	s.enter(0)
	m.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				if res, err := call(); err != nil || !res.Done {
					t.Errorf("got %+v, %v, want it done", res, err)
				}
			})
		}
		calls.Wait()
		return call()
	})
	for i := 1; i <= 200 && !t.Failed(); i++ {
		m.quiesce()
		if !s.enter(i%2) || !s.present {
			t.Fatalf("move %d: code %v, session present %v", i, s.code, s.present)
		}
	}
}

// A call arrives after its repetition was refused, when the reason for that is over.
func TestRefusedCommitStaysRefused(t *testing.T) {
	m := newTestCluster(t, 2)
	s := m.movingClient("s")
	s.enter(0)
	m.quiesce()
	old := m.nodes[0].e
	r := engine.MoveCommit{ClientID: "s", Fence: engine.Fence{Epoch: math.MaxUint64}, To: "n1", Token: "0123456789abcdef01234567", Nodes: []string{"n0", "n1"}}
	var over atomic.Bool
	go func() { // the calls wait for the store, which the test drives
		defer over.Store(true)
		if res, err := old.CommitMove(t.Context(), r); err != nil || res.Done {
			t.Errorf("while the client is connected: got %+v, %v, want a refusal", res, err)
		}
		if st, err := old.BeginMove(t.Context(), engine.MoveRequest{ClientID: "s", Fence: r.Fence, To: r.To}); err != nil || !st.Found {
			t.Errorf("got %+v, %v, want the session", st, err)
		}
		if res, err := old.CommitMove(t.Context(), r); err != nil || res.Done {
			t.Errorf("got %+v, %v, want the same refusal", res, err)
		}
	}()
	m.until("answer", over.Load)
}

// The answer to a commit is lost, and the session ends just when its new home has found out that it is there.
func TestEndOvertakesArrival(t *testing.T) {
	m := newTestCluster(t, 2)
	s := m.movingClient("s")
	s.enter(0)
	m.quiesce()
	var answers atomic.Bool
	m.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		if res, err := call(); answers.Load() {
			return res, err
		}
		return engine.MoveResult{}, context.DeadlineExceeded
	})
	if s.enter(1) {
		t.Fatal("the client was let in without its session")
	}
	m.books.overtake.Store(new(func() {
		if err := m.nodes[1].e.DropSession("s"); err != nil {
			t.Error(err)
		}
	}))
	answers.Store(true)
	m.nodes[1].pass(time.Second)
	m.until("late report", m.books.late.Load)
	m.until("end of its entry", func() bool { _, ok := m.books.row("s"); return !ok })
}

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
