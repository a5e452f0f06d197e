package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// oracle is a source of access rules that answers when the test says so. Clients whose id begins with x do not concern
// it.
type oracle struct {
	limits  AuthLimits
	failure Verdict

	mu    sync.Mutex
	asked []*inquiry
}

type lookupResult struct {
	rules   Authorizer
	verdict Verdict
	err     error
}

type inquiry struct {
	what   string
	ctx    context.Context
	answer chan lookupResult
}

func (o *oracle) AuthLimits() AuthLimits      { return o.limits }
func (o *oracle) OnFailure() Verdict          { return o.failure }
func (o *oracle) Concerns(c *ClientInfo) bool { return !strings.HasPrefix(c.ClientID, "x") }
func (o *oracle) ask(ctx context.Context, what string) lookupResult {
	q := &inquiry{what, ctx, make(chan lookupResult, 1)}
	o.mu.Lock()
	o.asked = append(o.asked, q)
	o.mu.Unlock()
	select {
	case r := <-q.answer:
		return r
	case <-ctx.Done():
		return lookupResult{err: ctx.Err()}
	}
}

type (
	ruleOracle  struct{ *oracle }
	topicOracle struct{ *oracle }
)

func (o ruleOracle) FetchRules(ctx context.Context, c *ClientInfo) (Authorizer, error) {
	r := o.ask(ctx, c.ClientID)
	return r.rules, r.err
}

func (o topicOracle) AskTopic(ctx context.Context, c *ClientInfo, a Action, topic string) (Verdict, error) {
	r := o.ask(ctx, fmt.Sprint(c.ClientID, " ", a, " ", topic))
	return r.verdict, r.err
}

// questions are those that it had since the last call, in order.
func (o *oracle) questions() string {
	synctest.Wait()
	o.mu.Lock()
	defer o.mu.Unlock()
	var all []string
	for _, q := range o.asked {
		if q.what != "" {
			all = append(all, q.what)
		}
		q.what = ""
	}
	return strings.Join(all, ", ")
}

// expect answers the question that is open, which has to be this one.
func (o *oracle) expect(t *testing.T, what string, r lookupResult) {
	t.Helper()
	if got := o.questions(); got != what {
		t.Errorf("asked %q, want %q", got, what)
	}
	o.mu.Lock()
	open := slices.DeleteFunc(slices.Clone(o.asked),
		func(q *inquiry) bool { return q.answer == nil || q.ctx.Err() != nil })
	for _, q := range open {
		q.answer <- r
		q.answer = nil
	}
	o.mu.Unlock()
	synctest.Wait()
}

// except denies one topic and allows all others.
func except(topic string) lookupResult {
	return lookupResult{rules: aclFunc(func(_ *ClientInfo, _ Action, t string) Verdict {
		if t == topic {
			return Deny
		}
		return Allow
	})}
}

func wants(id uint16, filters ...string) *packet.Subscribe {
	s := &packet.Subscribe{PacketID: id}
	for _, f := range filters {
		s.Filters = append(s.Filters, packet.Subscription{Filter: f, QoS: 1})
	}
	return s
}

// acked checks the next packet, an acknowledgement.
func (p *client) acked(kind packet.Type, id uint16, code packet.ReasonCode) {
	p.t.Helper()
	if a := want[*packet.Ack](p); a.Kind != kind || a.PacketID != id || a.Code != code {
		p.t.Errorf("got %s, want %s %d %v", show(a), kind, id, code)
	}
}

// TestRuleSource: the rules of a client are fetched when it needs them, once for all topics, while it alone waits, and
// what it sent is handled in order.
func TestRuleSource(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, log *bytes.Buffer) {
		o := &oracle{}
		w.e.AddAuthorizer("file", 0, aclFunc(func(_ *ClientInfo, _ Action, topic string) Verdict {
			return map[string]Verdict{"closed": Deny}[topic]
		}))
		w.e.AddRuleSource("mysql", 1, ruleOracle{o})
		x := w.connect(packet.V5, "x")
		x.subscribe("#", 1)
		p := w.connect(packet.V5, "p")
		if got := o.questions(); got != "" {
			t.Errorf("asked %q though nobody needs it", got)
		}
		p.say(pub("a", "1", 1, 1), pub("secret", "2", 1, 2), pub("b", "3", 2, 3), wants(4, "c", "secret"),
			&packet.Pingreq{})
		p.silent()
		x.say(pub("x", "0", 0, 0))
		x.expect("x", "0", 0)
		o.expect(t, "p", except("secret"))
		p.acked(packet.TypePuback, 1, packet.Success)
		p.acked(packet.TypePuback, 2, packet.NotAuthorized)
		p.acked(packet.TypePubrec, 3, packet.Success)
		if a := want[*packet.Suback](p); !slices.Equal(a.Codes, []packet.ReasonCode{1, packet.NotAuthorized}) {
			t.Errorf("SUBACK: got %v", a.Codes)
		}
		want[*packet.Pingresp](p)
		x.expect("a", "1", 1)
		x.expect("b", "3", 1)
		if info, _ := w.e.Client("p"); info.Counters.MessagesReceived != 3 || info.Counters.PacketsReceived != 6 {
			t.Errorf("counted: got %+v, want 3 messages in 6 packets", info.Counters)
		}

		w.pass(time.Hour)
		if got := o.questions(); got != "" {
			t.Errorf("asked %q about an idle client", got)
		}
		p.say(pub("a", "4", 1, 5)) // a decision that was cached, whose rules are over
		o.expect(t, "p", except("a"))
		p.acked(packet.TypePuback, 5, packet.NotAuthorized)
		w.pass(59 * time.Second)
		p.say(pub("b", "5", 1, 6)) // decided late by rules that are nearly over
		p.acked(packet.TypePuback, 6, packet.Success)
		x.expect("b", "5", 1)
		w.pass(2 * time.Second)
		p.say(pub("b", "6", 1, 7))
		o.expect(t, "p", lookupResult{}) // has no rules any more
		p.acked(packet.TypePuback, 7, packet.Success)
		x.expect("b", "6", 1)
		p.say(pub("closed", "7", 1, 8))
		p.acked(packet.TypePuback, 8, packet.NotAuthorized)
		if got := o.questions(); got != "" {
			t.Errorf("asked %q though it has answered", got)
		}
		if err := w.e.CleanACL("p", "b"); err != nil {
			t.Error(err)
		}
		p.say(pub("b", "8", 1, 9))
		o.expect(t, "p", except("b"))
		p.acked(packet.TypePuback, 9, packet.NotAuthorized)
		x.silent()
	})
}

// TestTopicSource: who can only be asked topic by topic is asked about each once, behind those before it in the chain.
func TestTopicSource(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		db, web := &oracle{}, &oracle{}
		w.e.AddTopicSource("http", 0, topicOracle{web})
		w.e.AddRuleSource("mysql", 1, ruleOracle{db})
		s := w.connect(packet.V5, "x")
		s.subscribe("#", 2)
		p := w.connect(packet.V311, "p")
		p.say(wants(1, "$share/g/a/+", "b"), pub("a/1", "one", 2, 2), pub("a/1", "two", 1, 3), pub("a/2", "no", 1, 4))
		db.expect(t, "p", lookupResult{rules: aclFunc(func(_ *ClientInfo, _ Action, topic string) Verdict {
			return map[string]Verdict{"b": Allow}[topic]
		})})
		web.expect(t, "p subscribe a/+", lookupResult{verdict: Allow})
		if a := want[*packet.Suback](p); !slices.Equal(a.Codes, []packet.ReasonCode{1, 1}) {
			t.Errorf("SUBACK: got %v", a.Codes)
		}
		web.expect(t, "p publish a/1", lookupResult{verdict: Allow})
		p.fetch(packet.TypePubrec)
		p.fetch(packet.TypePuback)
		web.expect(t, "p publish a/2", lookupResult{verdict: Deny})
		p.fetch(packet.TypePuback)
		s.expect("a/1", "one", 2)
		s.expect("a/1", "two", 1)
		p.say(ack(packet.TypePubrel, 2), pub("a/2", "no", 0, 0), pub("a/1", "three", 0, 0))
		s.expect("a/1", "three", 0)
		w.e.CleanACL("p", "a/1")
		db.expect(t, "p", lookupResult{}) // the refresh of the subscriptions, whose rules also serve the next message
		web.expect(t, "p subscribe a/+", lookupResult{verdict: Allow})
		web.expect(t, "p subscribe b", lookupResult{verdict: Allow})
		p.say(pub("a/1", "four", 0, 0))
		web.expect(t, "p publish a/1", lookupResult{verdict: Deny})
		s.silent()
		if got := db.questions() + web.questions(); got != "" {
			t.Errorf("asked %q", got)
		}
	})
}

// TestSourceLeft: the answer about a connection that has ended is ignored. Its message is accepted when the client repeats it.
func TestSourceLeft(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		o := &oracle{}
		remove := w.e.AddTopicSource("http", 0, topicOracle{o})
		s := w.connect(packet.V5, "x")
		s.subscribe("t", 2)
		p := w.connect(packet.V311, "p", persistent)
		p.say(pub("t", "1", 2, 7))
		if got := o.questions(); got != "p publish t" {
			t.Errorf("asked %q", got)
		}
		q := w.dial(packet.V311)
		q.say(&packet.Connect{Version: packet.V311, ClientID: "p"}) // while the other waits
		time.Sleep(blockedInputTimeout)
		synctest.Wait()
		want[*packet.Connack](q)
		if o.asked[0].ctx.Err() != nil || !p.isClosed() {
			t.Error("the connection must end, and its call must continue")
		}
		again := pub("t", "1", 2, 7)
		again.Dup = true
		q.say(again)
		o.expect(t, "p publish t", lookupResult{verdict: Allow})
		q.acked(packet.TypePubrec, 7, packet.Success)
		s.expect("t", "1", 2)
		q.say(again)
		q.acked(packet.TypePubrec, 7, packet.Success)
		s.silent()
		q.say(pub("u", "", 1, 8))
		o.questions()
		remove()
		synctest.Wait()
		q.acked(packet.TypePuback, 8, packet.Success) // by the other links
		q.say(pub("v", "", 0, 0), &packet.Disconnect{})
		if !q.isClosed() {
			t.Error("DISCONNECT was not handled")
		}
	})
}

// TestWillAsks: a will is held against the rules when it is published, whoever has to be asked.
func TestWillAsks(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		db, web := &oracle{}, &oracle{failure: Deny}
		w.e.AddTopicSource("http", 0, topicOracle{web})
		w.e.AddRuleSource("mysql", 1, ruleOracle{db})
		s := w.connect(packet.V5, "x")
		s.subscribe("#", 1)
		die := func(id string, delay uint32) {
			w.connect(packet.V5, id, persistent, func(c *packet.Connect) {
				c.Will = &packet.Will{Topic: "w/" + id, Payload: []byte("x"), Delay: delay}
			}).hangUp()
		}
		die("a", 0)
		db.expect(t, "a", lookupResult{})
		web.expect(t, "a publish w/a", lookupResult{verdict: Allow})
		s.expect("w/a", "x", 0)
		die("b", 60)
		if got := db.questions(); got != "" {
			t.Errorf("asked %q before its time", got)
		}
		w.pass(61 * time.Second)
		db.expect(t, "b", except("w/b"))
		die("c", 0)
		db.expect(t, "c", lookupResult{})
		web.questions()
		w.pass(11 * time.Second)
		s.silent()
		remove := w.e.AddHooks("rewrite", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
			if !w.e.Authorized(&ClientInfo{ClientID: m.From}, ActionPublish, "to") {
				return false, packet.NotAuthorized
			}
			m.Topic = "to"
			return false, packet.Success
		}})
		die("d", 0)
		db.expect(t, "d", lookupResult{})
		web.expect(t, "d publish w/d", lookupResult{verdict: Allow})
		web.expect(t, "d publish to", lookupResult{verdict: Allow})
		s.expect("to", "x", 0)
		remove()
		die("e", 0)
		db.questions()
	})
}

// TestHookAsks: a hook that puts another topic in the place of the client's has that one asked about too. The hooks
// before it are called once.
func TestHookAsks(t *testing.T) {
	for _, cached := range []bool{true, false} {
		t.Run(fmt.Sprintf("cached %t", cached), func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				st := w.e.Settings()
				st.ACLCache.Enabled = cached
				if err := w.e.Configure(st); err != nil {
					t.Fatal(err)
				}
				o := &oracle{}
				w.e.AddTopicSource("http", 0, topicOracle{o})
				calls := 0
				w.e.AddHooks("first", Hooks{
					Publish:   func(*Message) (bool, packet.ReasonCode) { calls++; return false, packet.Success },
					Subscribe: func(*ClientInfo, *Subscription) packet.ReasonCode { calls++; return packet.Success },
				})
				w.e.AddHooks("rewrite", Hooks{
					Publish: func(m *Message) (bool, packet.ReasonCode) {
						if m.From == "p" &&
							!w.e.Authorized(&ClientInfo{ClientID: m.From}, ActionPublish, "new/"+m.Topic) {
							return false, packet.NotAuthorized
						}
						m.Topic = "new/" + m.Topic
						return false, packet.Success
					},
					Subscribe: func(c *ClientInfo, s *Subscription) packet.ReasonCode {
						if c.ClientID == "p" && !w.e.Authorized(c, ActionSubscribe, "new/"+s.Filter) {
							return packet.NotAuthorized
						}
						s.Filter = "new/" + s.Filter
						return packet.Success
					},
				})
				x := w.connect(packet.V5, "x")
				x.subscribe("a", 0)
				p := w.connect(packet.V5, "p")
				calls = 0
				p.say(pub("a", "1", 1, 1))
				o.expect(t, "p publish a", lookupResult{verdict: Allow})
				o.expect(t, "p publish new/a", lookupResult{verdict: Allow})
				p.acked(packet.TypePuback, 1, packet.Success)
				x.expect("new/a", "1", 0)
				p.say(wants(2, "b", "c"))
				o.expect(t, "p subscribe b", lookupResult{verdict: Allow})
				o.expect(t, "p subscribe new/b", lookupResult{verdict: Allow})
				o.expect(t, "p subscribe c", lookupResult{verdict: Allow})
				o.expect(t, "p subscribe new/c", lookupResult{verdict: Deny})
				if a := want[*packet.Suback](p); !slices.Equal(a.Codes, []packet.ReasonCode{1, packet.NotAuthorized}) {
					t.Errorf("SUBACK: got %v", a.Codes)
				}
				if calls != 3 {
					t.Errorf("the hook before was called %d times, want 3", calls)
				}
				p.say(pub("a", "2", 0, 0))
				if !cached { // then each packet is asked about
					o.expect(t, "p publish a", lookupResult{verdict: Allow})
					o.expect(t, "p publish new/a", lookupResult{verdict: Allow})
				}
				x.expect("new/a", "2", 0)
			})
		})
	}
}

// Without a cache, the answers for a packet must outlast its wait for memory, or two sources would be asked in turns forever.
func TestOffloadedHookKeepsAnswers(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		st := w.e.Settings()
		st.ACLCache.Enabled = false
		testkit.Must(t, w.e.Configure(st))
		first, second := &oracle{}, &oracle{}
		w.e.AddTopicSource("first", 1, topicOracle{first})
		w.e.AddTopicSource("second", 0, topicOracle{second})
		w.e.AddHooks("rewrite", Hooks{
			PublishTurn: func(*Message) Turn { return func() func() { return func() {} } },
			Publish: func(m *Message) (bool, packet.ReasonCode) {
				if !w.e.Authorized(&ClientInfo{ClientID: m.From}, ActionPublish, "new") {
					return false, packet.NotAuthorized
				}
				m.Topic = "new"
				return false, packet.Success
			},
		})
		x := w.connect(packet.V5, "x")
		x.subscribe("new", 0)
		p := w.connect(packet.V5, "p")
		for id := range uint16(2) { // the answers apply to one packet only
			p.say(pub("old", "1", 2, id+1))
			for _, question := range []string{"p publish old", "p publish new"} {
				first.expect(t, question, lookupResult{verdict: Ignore})
				second.expect(t, question, lookupResult{verdict: Allow})
			}
			p.acked(packet.TypePubrec, id+1, packet.Success)
			x.expect("new", "1", 0)
		}
	})
}

// TestSourceAtTheEnd: what waits for its rights when the engine closes is not published without them.
func TestSourceAtTheEnd(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		o := &oracle{limits: AuthLimits{Concurrent: 1}}
		w.e.AddRuleSource("mysql", 0, ruleOracle{o})
		p, q := w.connect(packet.V5, "p"), w.connect(packet.V5, "q")
		p.say(pub("t", "", 1, 1))
		q.say(pub("t", "", 1, 1))
		synctest.Wait()
		if err := w.e.Close(t.Context()); err != nil {
			t.Error(err)
		}
		for _, c := range []*client{p, q} {
			if d := want[*packet.Disconnect](c); d.Code != packet.ServerShuttingDown {
				t.Errorf("got %v", d.Code)
			}
		}
	})
}

// TestWhenAuthorized: who can wait for the answer gets it, and the client need not be asked about again.
func TestWhenAuthorized(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		o := &oracle{}
		w.e.AddRuleSource("mysql", 0, ruleOracle{o})
		var got []string
		w.e.AddHooks("subscription", Hooks{ClientConnected: func(c ClientInfo) {
			for _, f := range []string{"$share/g/secret", "t"} {
				w.e.WhenAuthorized(&c, ActionSubscribe, f, func(allowed bool) {
					got = append(got, fmt.Sprint(c.ClientID, " ", f, " ", allowed))
				})
			}
		}})
		w.connect(packet.V5, "x")
		p := w.connect(packet.V5, "p")
		if s := fmt.Sprint(got); s != "[x $share/g/secret true x t true]" {
			t.Errorf("got %s", s)
		}
		got = nil
		o.expect(t, "p, p", except("secret"))
		slices.Sort(got)
		if s := fmt.Sprint(got); s != "[p $share/g/secret false p t true]" {
			t.Errorf("got %s", s)
		}
		p.say(pub("secret", "", 1, 1))
		p.acked(packet.TypePuback, 1, packet.NotAuthorized)
		w.pass(2 * time.Minute)
		p.say(pub("secret", "", 1, 2)) // nor is it held against old rules
		o.expect(t, "p", lookupResult{})
		p.acked(packet.TypePuback, 2, packet.NoMatchingSubscribers)
	})
}

// TestLoginRules: rules that come with the login are asked before all others, hold for the will, and change with a
// re-authentication.
func TestLoginRules(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		w.e.AddAuthorizer("file", 0, aclFunc(func(*ClientInfo, Action, string) Verdict { return Deny }))
		m := &slowMethod{make(chan AuthStep, 1)}
		w.e.AddAuthMethod("jwt", m)
		only := func(topic string) AuthStep {
			return AuthStep{Decision: Decision{Rules: aclFunc(func(_ *ClientInfo, _ Action, t string) Verdict {
				return map[string]Verdict{topic: Allow}[t]
			})}}
		}
		m.steps <- only("a")
		p := w.dial(packet.V5)
		p.say(&packet.Connect{Version: packet.V5, CleanStart: true, ClientID: "p", ReceiveMaximum: 9,
			AuthMethod: "jwt", Will: &packet.Will{Topic: "b"}})
		p.answered(packet.Success)
		p.say(pub("a", "", 1, 1), pub("b", "", 1, 2))
		p.acked(packet.TypePuback, 1, packet.NoMatchingSubscribers)
		p.acked(packet.TypePuback, 2, packet.NotAuthorized)
		m.steps <- only("b")
		p.say(&packet.Auth{Code: packet.ReAuthenticate, Method: "jwt"})
		synctest.Wait()
		want[*packet.Auth](p)
		p.say(pub("a", "", 1, 1), pub("b", "", 1, 2))
		p.acked(packet.TypePuback, 1, packet.NotAuthorized)
		p.acked(packet.TypePuback, 2, packet.NoMatchingSubscribers)
		before := w.e.Metrics()[MessagesDropped]
		p.hangUp()
		if n := w.e.Metrics()[MessagesDropped] - before; n != 1 {
			t.Errorf("the will was published %d times, want once", n)
		}
	})
}

func TestExplanationNamesAnUnverifiedUsername(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		w.e.AddAuthorizer("file", 0, aclFunc(func(c *ClientInfo, _ Action, name string) Verdict {
			return map[bool]Verdict{true: Allow, false: Deny}[name == "own" && !c.UnverifiedUsername]
		}))
		c := &ClientInfo{ClientID: "c", Username: "u", HasUsername: true, UnverifiedUsername: true}
		for name, isCause := range map[string]bool{"own": true, "other": false} {
			allowed, steps := w.e.ExplainAccess(t.Context(), c, ActionPublish, name)
			if allowed || len(steps) != 1 || strings.Contains(steps[0].Rule, "not verified") != isCause {
				t.Errorf("%s: allowed %v, steps %v", name, allowed, steps)
			}
		}
	})
}

// TestExplainAccess: what each link has said, up to the one that decides.
func TestExplainAccess(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		o := &oracle{failure: Ignore}
		w.e.AddAuthorizer("file", 0, aclFunc(func(_ *ClientInfo, _ Action, t string) Verdict {
			return map[string]Verdict{"shut": Deny}[t]
		}))
		w.e.AddTopicSource("http", 1, topicOracle{o})
		w.e.AddRuleSource("mysql", 2, ruleOracle{o})
		ask := func(id string, topic string, answers ...lookupResult) string {
			done := make(chan string)
			go func() {
				allowed, steps := w.e.ExplainAccess(t.Context(), &ClientInfo{ClientID: id}, ActionPublish, topic)
				s := fmt.Sprint(allowed)
				for _, x := range steps {
					s += fmt.Sprintf(", %s %v %v", x.Name, x.Verdict, x.Err)
				}
				done <- strings.ReplaceAll(s, "<nil>", "-")
			}()
			for _, r := range answers {
				synctest.Wait()
				o.mu.Lock()
				o.asked[len(o.asked)-1].answer <- r
				o.mu.Unlock()
			}
			return <-done
		}
		away := lookupResult{err: Unreachable(errors.New("away"))}
		for got, want := range map[string]string{
			ask("a", "t", except("t")):                                "false, mysql deny -",
			ask("a", "t", lookupResult{}, away):                       "true, mysql ignore -, http ignore away, file ignore -,  allow -",
			ask("a", "shut", away, lookupResult{}):                    "false, mysql ignore away, http ignore -, file deny -",
			ask("a", "t", lookupResult{err: errors.New("bad query")}): "false, mysql deny bad query",
			ask("x", "shut"):                                          "false, mysql ignore -, http ignore -, file deny -",
		} {
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

// fickle answers in a moment, or not at all.
type fickle struct {
	now, most atomic.Int32
	random    *rand.Rand
}

func (h *fickle) OnFailure() Verdict { return Deny }
func (h *fickle) wait(ctx context.Context) error {
	n := h.now.Add(1)
	defer h.now.Add(-1)
	for m := h.most.Load(); n > m && !h.most.CompareAndSwap(m, n); m = h.most.Load() {
	}
	select {
	case <-time.After(time.Duration(h.random.IntN(5)) * time.Millisecond):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h *fickle) FetchRules(ctx context.Context, _ *ClientInfo) (Authorizer, error) {
	return nil, h.wait(ctx)
}

func (h *fickle) AskTopic(ctx context.Context, _ *ClientInfo, _ Action, _ string) (Verdict, error) {
	return Allow, h.wait(ctx)
}

// TestSourceRaces has clients talk, leave and come back at any moment. What they were told that the broker has arrived,
// in order, and nobody is left behind.
func TestSourceRaces(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		h := &fickle{random: testkit.Random(1)}
		w.e.AddRuleSource("mysql", 0, h)
		w.e.AddTopicSource("http", 0, h)
		s := w.connect(packet.V5, "s")
		s.say(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "#"}}})
		time.Sleep(time.Second)
		want[*packet.Suback](s)
		const clients, messages = 100, 20
		var wg sync.WaitGroup
		var taken atomic.Int64
		var connected []*client // before the sources are congested, which would delay a CONNACK
		for i := range clients {
			connected = append(connected, w.connect(packet.V311, fmt.Sprint(i), func(c *packet.Connect) { c.Will = &packet.Will{Topic: "w"} }))
		}
		for i, p := range connected {
			wg.Go(func() {
				var list []packet.Packet
				for n := range messages {
					list = append(list, pub(fmt.Sprintf("%d/%d", i, n%7), fmt.Sprint(n), 1, uint16(n+1)))
				}
				p.say(list...)
				time.Sleep(time.Duration(h.random.IntN(30)) * time.Millisecond)
				switch h.random.IntN(4) {
				case 0:
					w.e.CleanACLAll()
				case 1:
					w.e.CleanACL(fmt.Sprint(i), "t")
				case 2:
					w.e.Authorized(&ClientInfo{ClientID: fmt.Sprint(i)}, ActionPublish, "x")
				}
				if i%2 == 0 {
					time.Sleep(time.Second)
				}
				p.hangUp()
				for n := range messages {
					a, ok := p.next().(*packet.Ack)
					if !ok {
						if i%2 == 0 {
							t.Errorf("%d of %d messages are acknowledged", n, messages)
						}
						break
					}
					if int(a.PacketID) != n+1 {
						t.Errorf("got %s, want PUBACK %d", show(a), n+1)
					}
					taken.Add(1)
				}
			})
		}
		wg.Wait()
		time.Sleep(time.Second)
		synctest.Wait()
		var got, wills int64
		last := map[string]int{}
		for m := s.next(); m != nil; m = s.next() {
			m := m.(*packet.Publish)
			if string(m.Topic) == "w" {
				wills++
				continue
			}
			got++
			id, _, _ := strings.Cut(string(m.Topic), "/")
			n := 0
			fmt.Sscan(string(m.Payload), &n)
			if n+1 <= last[id] {
				t.Errorf("%s: %d came behind %d", id, n, last[id]-1)
			}
			last[id] = n + 1
		}
		if got < taken.Load() || wills != clients {
			t.Errorf("got %d messages and %d wills; %d were acknowledged, %d left", got, wills, taken.Load(), clients)
		}
		if n := w.e.Stats().Connections.Count; n != 1 || h.most.Load() > 2*64 {
			t.Errorf("%d are connected, %d asked about at a time", n, h.most.Load())
		}
	})
}
