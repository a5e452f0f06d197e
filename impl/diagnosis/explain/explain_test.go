package explain

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// world is a node with its Explainer.
type world struct {
	*testnode.Node
	t testing.TB
	x *Explainer
}

func newWorld(t testing.TB, rules string, change func(*engine.Zone)) *world {
	return newNode(t, "n", rules, change)
}

func newNode(t testing.TB, id, rules string, change func(*engine.Zone)) *world {
	t.Helper()
	n := testnode.New(t, id, rules, change)
	monitor := diagnosis.New(diagnosis.Options{Node: n.Name, Engine: n.Engine, Config: n.Config, Logger: slog.New(slog.DiscardHandler)}, n.Cluster)
	log := events.New(events.Options{Node: n.Name, Engine: n.Engine, Config: n.Config}, n.Cluster)
	return &world{n, t, New(Options{Node: n.Name, Engine: n.Engine, Config: n.Config, Events: log, Row: monitor.Row}, n.Cluster)}
}

func (w *world) explain(q api.Question) api.Explanation {
	w.t.Helper()
	x, err := w.x.Explain(context.Background(), q)
	if err != nil {
		w.t.Fatal(err)
	}
	return x
}

// end is the step at which the message ends.
func end(x api.Explanation) api.Step {
	i := slices.IndexFunc(x.Steps, func(s api.Step) bool { return s.Outcome == api.StepOutcomeEnds })
	if i < 0 {
		return api.Step{}
	}
	return x.Steps[i]
}

// TestExplainCauses has messages that do not arrive, each for another cause: the client "to" really does not get what "from" publishes, and that
// cause is named as the end.
func TestExplainCauses(t *testing.T) {
	const rules = `{deny, {client, "from"}, publish, ["secret/#"]}. {deny, {client, "to"}, subscribe, ["hidden/#", {eq, "all/#"}]}. {allow, all}.`
	long := strings.Repeat("x", 200)
	for _, c := range []struct {
		name    string
		zone    func(*engine.Zone)
		prepare func(w *world, from *testnode.Client) (to *testnode.Client) // nil for one that is away
		self    bool                                                        // the publisher is the receiver
		topic   string
		payload string
		qos     packet.QoS
		stage   api.StepStage
		says    string
	}{
		{name: "rule for the publisher", topic: "secret/a", stage: api.StepStagePublishRules, says: "acl.conf:1: {deny, {client, \"from\"}",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("#", 0) }},
		{name: "rule for the receiver", topic: "hidden/a", stage: api.StepStageReceiveRules, says: "acl.conf:1: {deny, {client, \"to\"}",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("hidden/a", 0) }},
		{name: "topic that a rule hides", topic: "hidden/a", stage: api.StepStageReceiveRules, says: "acl.conf:1: {deny, {client, \"to\"}",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("+/a", 0) }},
		{name: "filter that was refused", topic: "all/a", stage: api.StepStageReceiveRules, says: "subscription to all/#",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("all/#", 0) }},
		{name: "only filter refused", topic: "a", stage: api.StepStageReceiveRules, says: "subscription to all/#",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("all/#", 0) }},
		{name: "unknown client ID", topic: "a", stage: api.StepStageSession, says: "check the client ID",
			prepare: func(*world, *testnode.Client) *testnode.Client { return nil }},
		{name: "too many levels", topic: "a/b/c", stage: api.StepStageLimits, says: "3 levels", zone: func(z *engine.Zone) { z.MaxTopicLevels = 2 },
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("a/#", 0) }},
		{name: "QoS above the limit", topic: "a", qos: 2, stage: api.StepStageLimits, says: "QoS 1", zone: func(z *engine.Zone) { z.MaxQoS = 1 },
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("a", 1) }},
		{name: "no session", topic: "a", stage: api.StepStageSession, says: "has no session",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				w.Connect("to").Subscribe("a", 1).Close()
				return nil
			}},
		{name: "nothing subscribed", topic: "a", stage: api.StepStageRoutes, says: "has no subscriptions",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to") }},
		{name: "another topic", topic: "a/b", stage: api.StepStageRoutes, says: "b/+, c",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				return w.Connect("to").Subscribe("b/+", 0).Subscribe("c", 0)
			}},
		{name: "a slash too many", topic: "home/door", stage: api.StepStageRoutes, says: "/home/+ almost matches",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("/home/+", 0) }},
		{name: "no-local", topic: "a", stage: api.StepStageSession, says: "its own message", self: true, zone: func(z *engine.Zone) { z.IgnoreLoopDeliver = true },
			prepare: func(_ *world, from *testnode.Client) *testnode.Client { return from.Subscribe("a", 0) }},
		{name: "QoS 0 while away", topic: "a", stage: api.StepStageSession, says: "QoS 0 messages are not queued", zone: func(z *engine.Zone) { z.StoreQoS0 = false },
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				w.Connect("to", testnode.Persist).Subscribe("a", 1).Close()
				return nil
			}},
		{name: "too large for the receiver", topic: "a", payload: long, stage: api.StepStageDelivery, says: "Maximum Packet Size",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				return w.Connect("to", func(c *packet.Connect) { c.MaximumPacketSize = 100 }).Subscribe("a", 1)
			}},
		{name: "too large for the zone", topic: "a", payload: long, stage: api.StepStageLimits, says: "larger than 150", zone: func(z *engine.Zone) { z.MaxPacketSize = 150 },
			prepare: func(w *world, _ *testnode.Client) *testnode.Client { return w.Connect("to").Subscribe("a", 0) }},
		{name: "queue full of what is more important", topic: "a", qos: 1, stage: api.StepStageQueue, says: "higher priority",
			zone: func(z *engine.Zone) { z.MaxQueueLen, z.QueuePriorities = 1, map[string]int{"urgent": 9} },
			prepare: func(w *world, from *testnode.Client) *testnode.Client {
				w.Connect("to", testnode.Persist).Subscribe("#", 1).Close()
				from.Publish("urgent", "u", 1)
				return nil
			}},
		{name: "another member of the group", topic: "a", qos: 1, stage: api.StepStageShare, says: "other members are connected",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				w.Connect("to", testnode.Persist).Subscribe("$share/g/a", 1).Close()
				w.Connect("other").Subscribe("$share/g/a", 1)
				return nil
			}},
		{name: "a plugin", topic: "plug/a", stage: api.StepStageRewrite, says: "not today",
			prepare: func(w *world, _ *testnode.Client) *testnode.Client {
				refuse := func(m *engine.Message) (bool, packet.ReasonCode) { return false, packet.NotAuthorized }
				w.Engine.AddHooks("guard", engine.Hooks{Publish: refuse, Foresee: func(*engine.Message) (bool, packet.ReasonCode, string) {
					return false, packet.NotAuthorized, "not today"
				}})
				return w.Connect("to").Subscribe("#", 0)
			}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, rules, c.zone)
			from := w.Connect("from")
			to := c.prepare(w, from)
			receiver, payload, qos, size := "to", c.payload+"!", int(c.qos), len(c.payload)+1
			if c.self {
				receiver = "from"
			}
			publisher := "from"
			x := w.explain(api.Question{Topic: c.topic, Publisher: &publisher, Receiver: &receiver, Qos: &qos, Size: &size})
			s := end(x)
			reply := s.Message + " " + conv.Deref(s.Rule) + " " + conv.Deref(s.Advice)
			if x.Arrives != "no" || s.Stage != c.stage || !strings.Contains(reply, c.says) {
				t.Errorf("ends %q at %q: %s; want %q with %q", x.Arrives, s.Stage, reply, c.stage, c.says)
			}
			before, _ := w.Engine.Session("to")
			from.Publish(c.topic, payload, c.qos)
			if to == nil {
				if s, _ := w.Engine.Session("to"); s.QueueLen != before.QueueLen {
					t.Error("the message waits for the client")
				}
				to = w.Connect("to", testnode.Persist)
			}
			if to.Got(payload) {
				t.Error("the message arrives")
			}
		})
	}
}

// TestExplainAgrees makes random rules, subscriptions and topics: what is said is what happens.
func TestExplainAgrees(t *testing.T) {
	topics := []string{"a", "a/b", "a/c", "b", "b/c", "/a"}
	filters := append([]string{"#", "+", "a/+", "+/c", "/#", "b/#"}, topics...)
	yes := 0
	for seed := range uint64(150) {
		r := rand.New(rand.NewPCG(seed, 3))
		pick := func(from []string) string { return from[r.IntN(len(from))] }
		var rules strings.Builder
		for range r.IntN(4) {
			fmt.Fprintf(&rules, "{%s, {client, %q}, %s, [%q]}.\n", pick([]string{"allow", "deny"}), fmt.Sprint("c", r.IntN(3)), pick([]string{"publish", "subscribe", "pubsub"}), pick(filters))
		}
		w := newWorld(t, rules.String()+"{allow, all}.", func(z *engine.Zone) { z.StoreQoS0 = r.IntN(2) == 0 })
		var clients []*testnode.Client
		for i := range 3 {
			c := w.Connect(fmt.Sprint("c", i), testnode.Persist)
			for range r.IntN(3) {
				c.Subscribe(pick(filters), packet.QoS(r.IntN(3)))
			}
			clients = append(clients, c)
		}
		away := r.IntN(4) // 3 for nobody
		if away < 3 {
			clients[away].Close()
		}
		for n := range 20 {
			from, to := r.IntN(3), r.IntN(3)
			if from == away {
				continue
			}
			publisher, receiver, qos, payload := fmt.Sprint("c", from), fmt.Sprint("c", to), r.IntN(3), fmt.Sprintf("%04d", n)
			size := len(payload)
			q := api.Question{Topic: pick(topics), Publisher: &publisher, Receiver: &receiver, Qos: &qos, Size: &size}
			x := w.explain(q)
			before, _ := w.Engine.Session(receiver)
			clients[from].Publish(q.Topic, payload, packet.QoS(qos))
			var got bool
			if to == away {
				after, _ := w.Engine.Session(receiver)
				got = after.QueueLen > before.QueueLen
			} else {
				got = clients[to].Got(payload)
			}
			if want := map[bool]string{true: "yes", false: "no"}[got]; string(x.Arrives) != want && !(got && to == away && x.Arrives == "later") {
				t.Fatalf("seed %d: %s from %s to %s, QoS %d: said %q, happens %q\n%s%+v", seed, q.Topic, publisher, receiver, qos, x.Arrives, want, rules.String(), end(x))
			}
			if got {
				yes++
			}
		}
	}
	if yes < 100 {
		t.Errorf("only %d messages have arrived: the test says little", yes)
	}
}

// TestExplainChangesNothing: nobody gets anything, and no counter moves.
func TestExplainChangesNothing(t *testing.T) {
	w := newWorld(t, "", nil)
	to := w.Connect("to", func(c *packet.Connect) { c.TopicAliasMaximum = 5 }).Subscribe("a", 1)
	w.Connect("from")
	before := w.Engine.Metrics()
	from, receiver, retain := "from", "to", true
	for _, q := range []api.Question{{Topic: "a", Publisher: &from, Retain: &retain}, {Topic: "a", Receiver: &receiver}, {Topic: "a", Publisher: &from, Receiver: &receiver}} {
		if x := w.explain(q); x.Arrives != "yes" || x.Receivers != 1 {
			t.Errorf("%+v: got %+v", q, x)
		}
	}
	stranger := "stranger"
	w.explain(api.Question{Topic: "a", Publisher: &stranger})
	if after := w.Engine.Metrics(); after != before || to.Next() != nil {
		t.Errorf("counters are %v, were %v", after, before)
	}
}

// linkEnd is one end of a link: what the engine writes waits until the test carries it.
type linkEnd struct {
	c   *engine.Conn
	b   *engine.Batch
	out []byte
}

func (l *linkEnd) Write(bufs [][]byte) (n int, _ error) {
	for _, b := range bufs {
		l.out = append(l.out, b...)
		n += len(b)
	}
	return n, nil
}
func (l *linkEnd) Resume() {}
func (l *linkEnd) Close()  {}

// TestExplainOverNodes has publisher and receiver on two nodes, while these are strangers, linked, and apart.
func TestExplainOverNodes(t *testing.T) {
	nodes := [2]*world{newNode(t, "n0", "", nil), newNode(t, "n1", "", nil)}
	nodes[0].Peers, nodes[1].Peers = []admin.Node{testnode.Remote{Node: nodes[1].Local}}, []admin.Node{testnode.Remote{Node: nodes[0].Local}}
	var ends [2]*linkEnd
	settle := func() {
		t.Helper()
		for range 200 {
			for i, w := range nodes {
				w.Commit()
				if other := ends[1-i]; other != nil && len(ends[i].out) > 0 {
					nonZero := ends[i].out
					ends[i].out = nil
					other.c.Feed(other.b, nonZero)
					other.b.Flush()
				}
			}
		}
	}
	from := nodes[0].Connect("from")
	to := nodes[1].Connect("to", testnode.Persist)
	to.MustSend(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "a", QoS: 1}}})
	settle()
	to.Got("")
	ask := func(qos int, want, says string) {
		t.Helper()
		publisher, receiver := "from", "to"
		for i, w := range nodes { // whichever is asked
			x := w.explain(api.Question{Topic: "a", Publisher: &publisher, Receiver: &receiver, Qos: &qos})
			var reply []string
			for _, s := range x.Steps {
				reply = append(reply, s.Message)
			}
			if string(x.Arrives) != want || !strings.Contains(strings.Join(reply, "; "), says) {
				t.Errorf("node %d says %q: %q; want %q with %q", i, x.Arrives, reply, want, says)
			}
		}
	}
	ask(0, "no", "does not know")

	for i, w := range nodes {
		o := engine.LinkOptions{Peer: fmt.Sprint("n", 1-i), Epoch: "1"}
		ends[i] = &linkEnd{b: w.Engine.NewBatch()}
		var err error
		if ends[i].c, err = w.Engine.OpenLink(o, engine.ConnInfo{}, ends[i]); err != nil {
			t.Fatal(err)
		}
		ends[i].c.Feed(ends[i].b, o.Hello())
		ends[i].b.Flush()
	}
	settle()
	ask(0, "yes", "forwarded to node n1@h")
	from.Publish("a", "over", 0)
	settle()
	if !to.Got("over") {
		t.Error("the message does not arrive")
	}

	for i, end := range ends {
		ends[i] = nil
		end.c.Closed(end.b, nil)
		end.b.Flush()
	}
	ask(0, "no", "link to node n1@h is down")
	ask(1, "later", "queued until the link to node n1@h")
}

// lostNode is a node that does not answer.
type lostNode struct{ admin.Node }

func (n lostNode) Ask(context.Context, string, any) (any, error) {
	return nil, admin.NodeDownError(n.Name(), context.DeadlineExceeded)
}

func TestExplainWithLostNode(t *testing.T) {
	here, there := newNode(t, "n0", "", nil), newNode(t, "n1", "", nil)
	here.Peers = []admin.Node{lostNode{there.Local}}
	here.Connect("near")
	there.Connect("far", testnode.Persist)
	for _, q := range []api.Question{{Receiver: new("far")}, {Publisher: new("far")}, {Publisher: new("near")}} {
		q.Topic = "a"
		if x := here.explain(q); x.Arrives != "unsure" || !strings.Contains(x.Steps[len(x.Steps)-1].Message, "does not answer: n1@h") {
			t.Errorf("got %+v", x)
		}
	}
}

func TestExplainNamesAFairShare(t *testing.T) {
	w := newWorld(t, "", nil)
	w.QueueFor("hog", 100, 10_000)
	w.QueueFor("modest", 1, 10)
	w.Engine.SetMemoryPressure(engine.MemoryHigh)
	for id, want := range map[string]bool{"hog": true, "modest": false} {
		steps := w.explain(api.Question{Topic: id, Receiver: &id, Qos: new(1)}).Steps
		if last := steps[len(steps)-1]; strings.Contains(conv.Deref(last.Advice), "largest space holders") != want {
			t.Errorf("%s: the last step is %+v", id, last)
		}
	}
}
