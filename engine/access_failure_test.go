package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

var (
	errDown  = Unreachable(errors.New("connection refused"))
	errQuery = errors.New("illegal mix of collations")
)

// flaky is a source that denies the topic "secret" and allows all others, or fails.
type flaky struct {
	onFailure Verdict
	limits    AuthLimits
	err       atomic.Pointer[error]
	calls     atomic.Int32
}

func (f *flaky) fail(err error)              { f.err.Store(&err) }
func (f *flaky) OnFailure() Verdict          { return f.onFailure }
func (f *flaky) AuthLimits() AuthLimits      { return f.limits }
func (f *flaky) Concerns(c *ClientInfo) bool { return !strings.HasPrefix(c.ClientID, "x") }

func (f *flaky) FetchRules(_ context.Context, c *ClientInfo) (Authorizer, error) {
	f.calls.Add(1)
	if err := f.err.Load(); err != nil && *err != nil && c.ClientID != "healthy" {
		return nil, *err
	}
	return except("secret").rules, nil
}

func (f *flaky) AskTopic(ctx context.Context, c *ClientInfo, a Action, topic string) (Verdict, error) {
	rules, err := f.FetchRules(ctx, c)
	if err != nil {
		return Allow, err
	}
	return rules.Authorize(c, a, topic), nil
}

// elapse lets time pass in small steps, and the sources answer in between.
func (w *world) elapse(d time.Duration) {
	const step = 100 * time.Millisecond
	for synctest.Wait(); d > 0; d -= step {
		w.pass(step)
		synctest.Wait()
	}
}

// pastDeadline is longer than a packet waits by default.
const pastDeadline = 11 * time.Second

// withFlaky runs a test with a rule source and with a topic source. x receives all messages.
func withFlaky(t *testing.T, test func(t *testing.T, w *world, f *flaky, x *client, log *bytes.Buffer)) {
	for _, kind := range []string{"rules", "topics"} {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, log *bytes.Buffer) {
				f := &flaky{onFailure: Deny}
				if kind == "rules" {
					w.e.AddRuleSource("db", 0, f)
				} else {
					w.e.AddTopicSource("db", 0, f)
				}
				x := w.connect(packet.V5, "x")
				x.subscribe("#", 2)
				test(t, w, f, x, log)
			})
		})
	}
}

func TestMessageWaitsForFailingSource(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, log *bytes.Buffer) {
		for i, err := range []error{errDown, errQuery} {
			f.fail(err)
			p := w.connect(packet.V311, fmt.Sprint(i))
			p.say(pub("a", "1", 1, 1), pub("a", "2", 2, 2), pub("a", "3", 0, 0))
			w.elapse(3 * time.Second)
			p.silent()
			x.silent()
			f.fail(nil)
			w.elapse(3 * time.Second)
			p.acked(packet.TypePuback, 1, packet.Success)
			p.acked(packet.TypePubrec, 2, packet.Success)
			x.expect("a", "1", 1)
			x.expect("a", "2", 2)
			x.expect("a", "3", 0)
		}
		if m := w.e.Metrics(); m[AccessError] < 4 || m[AccessError] > 14 || m[AccessUnknown] != 0 {
			t.Errorf("counted %d errors and %d unknown, want a few and 0", m[AccessError], m[AccessUnknown])
		}
		if !strings.Contains(log.String(), "connection refused") {
			t.Errorf("log: got %s", log)
		}
	})
}

func TestUnknownAuthorizationGetsErrorCode(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, log *bytes.Buffer) {
		st := w.e.Settings()
		st.ACLDenyAction = DenyDisconnect // which is for denials only
		if err := w.e.Configure(st); err != nil {
			t.Fatal(err)
		}
		f.fail(errQuery)
		p := w.connect(packet.V5, "p")
		retained := pub("a", "1", 1, 1)
		retained.Retain = true
		p.say(retained, pub("a", "2", 2, 2), pub("b", "3", 0, 0), wants(3, "c", "d"))
		w.elapse(9 * time.Second)
		p.silent()
		w.elapse(2 * time.Second)
		p.acked(packet.TypePuback, 1, unknownCode)
		p.acked(packet.TypePubrec, 2, unknownCode)
		if a := want[*packet.Suback](p); !slices.Equal(a.Codes, []packet.ReasonCode{unknownCode, unknownCode}) {
			t.Errorf("SUBACK: got %v", a.Codes)
		}
		x.silent()
		m := w.e.Metrics()
		got := []int64{m[AccessUnknown], m[MessagesDropped], m[MessagesRetained], m[PublishAuthError], m[SubscribeAuthError]}
		if want := []int64{5, 1, 0, 0, 0}; !slices.Equal(got, want) {
			t.Errorf("unknown, dropped, retained and denied: got %v, want %v", got, want)
		}
		if !strings.Contains(log.String(), `"authorization unknown" outcome="message rejected" source=db clientid=p`) {
			t.Errorf("log: got %s", log)
		}

		f.fail(nil) // the failure was not cached, and the packet identifier is free
		p.say(pub("a", "2", 2, 2))
		synctest.Wait()
		p.acked(packet.TypePubrec, 2, packet.Success)
		x.expect("a", "2", 2)
	})
}

func TestUnknownAuthorizationDisconnectsOlderClient(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, _ *bytes.Buffer) {
		for _, v := range []packet.Version{packet.V31, packet.V311} {
			for i, m := range []packet.Packet{pub("a", "1", 1, 7), pub("a", "1", 2, 7), wants(7, "b")} {
				id := fmt.Sprint(v, i)
				f.fail(errDown)
				p := w.connect(v, id, persistent)
				p.say(m)
				w.elapse(pastDeadline)
				p.silent()
				x.silent()
				if !p.isClosed() {
					t.Fatalf("%s: the client is still connected", show(m))
				}
				f.fail(nil)
				p = w.connect(v, id, persistent)
				p.say(m)
				synctest.Wait()
				if p.next() == nil {
					t.Errorf("%s: no answer to the repeat", show(m))
				}
				if m, ok := m.(*packet.Publish); ok {
					x.expect("a", "1", m.QoS)
				}
			}
		}
		if n := w.l.Info().ShutdownCount[ReasonAccessUnknown]; n != 6 {
			t.Errorf("%d connections ended for that reason, want 6", n)
		}
	})
}

func TestWillWaitsForFailingSource(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, _ *bytes.Buffer) {
		leaves := func(c *packet.Connect) { c.Will = &packet.Will{Topic: "w", Payload: []byte(c.ClientID)} }
		f.fail(errDown)
		w.connect(packet.V5, "lost", leaves).hangUp()
		w.connect(packet.V311, "late", leaves).say(pub("a", "", 1, 1))
		w.elapse(pastDeadline)
		if m := w.e.Metrics(); m[MessagesDropped] != 1 || m[PublishAuthError] != 0 {
			t.Errorf("%d dropped and %d denied, want 1 and 0", m[MessagesDropped], m[PublishAuthError])
		}
		f.fail(nil)
		w.elapse(3 * time.Second)
		x.expect("w", "late", 0)
		x.silent()
	})
}

func TestFailOpenOnlyForUnreachableServer(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, _ *bytes.Buffer) {
		f.onFailure = Ignore
		f.fail(errQuery)
		p := w.connect(packet.V5, "p")
		p.say(pub("secret", "1", 1, 1))
		w.elapse(pastDeadline)
		p.acked(packet.TypePuback, 1, unknownCode)
		f.fail(errDown)
		p.say(pub("secret", "2", 1, 2))
		synctest.Wait()
		p.acked(packet.TypePuback, 2, packet.Success)
		x.expect("secret", "2", 1)
		if n := w.e.Metrics()[AccessFailOpen]; n != 1 {
			t.Errorf("counted %d, want 1", n)
		}
		f.fail(nil)
		w.elapse(5 * time.Second) // for which a failure applies
		p.say(pub("secret", "3", 1, 3))
		synctest.Wait()
		p.acked(packet.TypePuback, 3, packet.NotAuthorized)
	})
}

func TestFailingClientHoldsNoPlace(t *testing.T) {
	withFlaky(t, func(t *testing.T, w *world, f *flaky, x *client, _ *bytes.Buffer) {
		f.limits.Concurrent = 1
		f.fail(errQuery)
		failing, healthy := w.connect(packet.V5, "failing"), w.connect(packet.V5, "healthy")
		failing.say(pub("a", "1", 1, 1))
		w.elapse(time.Second)
		healthy.say(pub("a", "2", 1, 1))
		synctest.Wait()
		healthy.acked(packet.TypePuback, 1, packet.Success)
		failing.c.End(ReasonKicked, "")
		before := f.calls.Load()
		w.elapse(pastDeadline)
		if f.calls.Load() != before {
			t.Error("the source was asked about a connection that has ended")
		}
	})
}

func TestExpiredRulesApplyOnlyWhileUnreachable(t *testing.T) {
	for name, end := range map[string]func(*world, *flaky){
		"server error": func(_ *world, f *flaky) { f.fail(errQuery) },
		"cleared":      func(w *world, _ *flaky) { w.e.CleanACLAll() },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
				f := &flaky{onFailure: Deny}
				w.e.AddRuleSource("db", 0, f)
				p := w.connect(packet.V5, "p")
				publish := func(topic string, wait time.Duration, code packet.ReasonCode) {
					t.Helper()
					p.say(pub(topic, "", 1, 1))
					w.elapse(wait)
					p.acked(packet.TypePuback, 1, code)
				}
				publish("a", 0, packet.NoMatchingSubscribers)
				f.fail(errDown)
				w.pass(2 * time.Minute)
				publish("a", 0, packet.NoMatchingSubscribers)
				publish("secret", 0, packet.NotAuthorized)
				w.pass(2 * time.Minute)
				end(w, f)
				publish("a", pastDeadline, unknownCode)
				f.fail(errDown)
				publish("a", 0, unknownCode)
			})
		})
	}
}

// A server that hangs counts as unreachable. A full or slow queue does not, since clients can cause it.
func TestSlowSource(t *testing.T) {
	for onFailure, code := range map[Verdict]packet.ReasonCode{Ignore: packet.NoMatchingSubscribers, Deny: unknownCode} {
		t.Run(onFailure.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world, log *bytes.Buffer) {
				w.e.AddRuleSource("mysql", 0, ruleOracle{&oracle{failure: onFailure, limits: AuthLimits{Concurrent: 1, Queue: 1,
					Timeout: 20 * time.Second, QueueTimeout: 15 * time.Second, TimeoutKey: "auth.mysql.timeout"}}})
				a := w.connect(packet.V5, "a", func(c *packet.Connect) { c.KeepAlive = 5 }) // is not blamed for the wait
				b, c := w.connect(packet.V5, "b"), w.connect(packet.V5, "c")
				for _, p := range []*client{a, b, c} {
					p.say(pub("t", "", 1, 1), pub("u", "", 1, 2))
					synctest.Wait()
				}
				if got := fmt.Sprint(w.e.AccessWaits()); got != "[{mysql 1 1}]" {
					t.Errorf("waits: got %s", got)
				}
				w.elapse(19 * time.Second)
				a.silent()
				b.silent()
				c.silent()
				w.elapse(2 * time.Second)
				a.acked(packet.TypePuback, 1, code)
				a.acked(packet.TypePuback, 2, code)
				if m := w.e.Metrics(); m[AccessQueueFull] == 0 || m[AccessTimeout] != 2 || m[AuthQueueFull]+m[AuthTimeout] != 0 {
					t.Errorf("counted: got %d and %d, want some and 2", m[AccessQueueFull], m[AccessTimeout])
				}
				for _, key := range []string{"auth.max_queue_len clientid=c", "auth.queue_timeout clientid=b", "auth.mysql.timeout clientid=a"} {
					if !strings.Contains(log.String(), "source=mysql key="+key) {
						t.Errorf("log lacks %q: %s", key, log)
					}
				}
			})
		})
	}
}

func TestUnknownAuthorizationForHooksAndGateways(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		f := &flaky{onFailure: Deny}
		w.e.AddTopicSource("http", 0, f)
		p := w.connect(packet.V5, "p")
		p.say(pub("a", "", 0, 0)) // this decision is cached
		synctest.Wait()
		w.e.AddHooks("rewrite", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
			if !w.e.Authorized(&ClientInfo{ClientID: m.From}, ActionPublish, "b") {
				return false, packet.NotAuthorized
			}
			return false, packet.Success
		}})
		f.fail(errQuery)
		p.say(pub("a", "", 1, 1))
		var got []packet.ReasonCode
		w.e.CheckAccess(&ClientInfo{ClientID: "gateway"}, ActionPublish, "a", func(code packet.ReasonCode) { got = append(got, code) })
		w.elapse(pastDeadline)
		p.acked(packet.TypePuback, 1, unknownCode)
		if !slices.Equal(got, []packet.ReasonCode{unknownCode}) {
			t.Errorf("CheckAccess: got %v", got)
		}
	})
}
