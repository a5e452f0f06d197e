package engine_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const allButSecret = `{deny, all, subscribe, ["a/secret"]}. {allow, all, subscribe, ["a/#"]}. {deny, all, subscribe, ["#"]}.`

// topics acknowledges the QoS 1 messages that have come, until no more follow, and returns their topics.
func (p *wire) topics() (got []string) {
	for p.w.commit(); len(p.in) > 0; p.w.commit() {
		for _, m := range p.all() {
			if m, ok := m.(*packet.Publish); ok {
				got = append(got, string(m.Topic))
				p.say(ack(packet.TypePuback, m.PacketID))
			}
		}
	}
	return got
}

func (p *wire) wantTopics(want ...string) {
	p.w.t.Helper()
	if got := p.topics(); !slices.Equal(got, want) {
		p.w.t.Fatalf("got %q, want %q", got, want)
	}
}

func TestDenyRuleHidesItsTopics(t *testing.T) {
	for _, c := range []struct {
		name, rules, filter string
		hidden, gated       bool
	}{
		{"above the grant", allButSecret, "a/#", true, true},
		{"above the default", `{deny, all, subscribe, ["+/secret"]}.`, "#", true, true},
		{"with a placeholder", `{deny, all, subscribe, ["a/%c"]}.`, "a/+", true, true},
		{"with eq", `{deny, all, subscribe, [{eq, "a/secret"}]}.`, "a/#", true, true},
		{"below the grant", `{allow, all, subscribe, [{eq, "a/#"}]}. {deny, all}.`, "a/#", false, false},
		{"with an exception", `{allow, all, subscribe, ["a/secret"]}.` + allButSecret, "a/#", false, true},
		{"for another client", `{deny, {client, "other"}, subscribe, ["a/secret"]}.`, "a/#", false, false},
		{"for publishing", `{deny, all, publish, ["a/secret"]}.`, "a/#", false, false},
		{"for a literal wildcard", `{deny, all, subscribe, [{eq, "#"}]}.`, "a/#", false, false},
		{"for $SYS", acl.DefaultText, "#", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			w.e.AddAuthorizer("file", 0, parseRules(t, c.rules))
			p := w.connect(packet.V5, "secret")
			p.say(sub(c.filter, 1))
			w.commit()
			w.send("a/secret", "a/public")
			want, withheld := []string{"a/secret", "a/public"}, int64(0)
			if c.hidden {
				want, withheld = want[1:], 1
			}
			p.wantTopics(want...)
			if m := w.e.Metrics(); m[engine.MessagesWithheld] != withheld || m[engine.MessagesDropped] != 0 {
				t.Errorf("%d withheld and %d dropped, want %d and 0", m[engine.MessagesWithheld], m[engine.MessagesDropped], withheld)
			}
			if got := engine.ChecksDeliveries(w.e, "secret"); got != c.gated {
				t.Errorf("deliveries are checked: got %t, want %t", got, c.gated)
			}
		})
	}
}

func TestDenialsAreLoggedAndExplained(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, parseRules(t, allButSecret))
	p := w.connect(packet.V5, "id")
	p.say(sub("a/#", 1), sub("b/#", 1))
	w.send("a/secret")
	w.expectWarning(`topic=a/secret rule="line 1: {deny, all, subscribe, [\"a/secret\"]}"`, true)
	w.expectWarning(`filter=b/# rule="line 1: {deny, all, subscribe, [\"#\"]}"`, true)
	fate, rule := w.e.Foresee(&engine.Message{Topic: "a/secret"}, 0, false, "id", "").Fate, w.e.WithholdingRule("id", "a/secret")
	if fate != engine.FateWithheld || !strings.Contains(rule, "a/secret") {
		t.Errorf("got the fate %v and the rule %q", fate, rule)
	}
}

func TestNothingIsWithheldFromExemptClients(t *testing.T) {
	for name, exempt := range map[string]func(*engine.Engine){
		"automatic subscription": func(e *engine.Engine) {
			e.ExemptSubscriptions(func(*engine.ClientInfo, engine.Subscription) bool { return true })
		},
		"defaults of EMQ": func(e *engine.Engine) {
			s := engine.DefaultSettings()
			s.SysInterval, s.SysHeartbeat, s.ACLWholeFilters = 0, 0, true
			if err := e.Configure(s); err != nil {
				t.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.e.AddAuthorizer("file", 0, parseRules(t, allButSecret))
			exempt(w.e)
			p := w.connect(packet.V5, "id")
			p.say(sub("a/#", 1))
			w.send("a/secret")
			p.wantTopics("a/secret")
		})
	}
}

func TestCopiesOfDeniedTopicsAreWithheld(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, parseRules(t, `{deny, all, subscribe, ["a/secret"]}.`))
	w.e.SetImpliedFilters(func(filter string) []string {
		if rest, ok := strings.CutPrefix(filter, "$copy/"); ok {
			return []string{rest}
		}
		return nil
	})
	p := w.connect(packet.V5, "id")
	p.say(sub("$copy/a/#", 1))
	w.send("$copy/a/secret", "$copy/a/public")
	p.wantTopics("$copy/a/public")
}

// A restored session queues everything, and unsubscribing must not reveal it.
func TestCheckOutlastsItsSubscription(t *testing.T) {
	for _, isOffline := range []bool{false, true} {
		w := newWorld(t)
		w.prepare = func(e *engine.Engine) { e.AddAuthorizer("file", 0, parseRules(t, allButSecret)) }
		w.prepare(w.e)
		w.connect(packet.V5, "id").say(sub("a/#", 1))
		w.commit()
		w.crash(0)
		want := slices.Repeat([]string{"a/public"}, 10)
		w.send(append(want, "a/secret")...)
		if isOffline {
			if err := w.e.Unsubscribe("id", "a/#"); err != nil {
				t.Fatal(err)
			}
		}
		p := w.connect(packet.V5, "id")
		p.say(&packet.Unsubscribe{PacketID: 1, Filters: []string{"a/#"}})
		p.wantTopics(want...)
		p.say(sub("a/news", 1))
		w.send("a/news")
		// The check sets its timer when it ends, and a timer that is set after the clock has moved waits for the next move.
		testkit.Eventually(t, "the wait", func() bool { return engine.IsBlocked(w.e, "id") && !engine.IsRefreshing(w.e) })
		w.pass(engine.BacklogWait + time.Second)
		testkit.Eventually(t, "the end of the wait", func() bool { return !engine.IsRefreshing(w.e) })
		p.wantTopics("a/news")
		if engine.ChecksDeliveries(w.e, "id") {
			t.Error("deliveries are still checked after the queue has drained")
		}
	}
}

func TestWithheldResendKeepsItsPubrel(t *testing.T) {
	w := newWorld(t)
	p := w.connect(packet.V5, "id")
	p.say(sub("a/#", 2))
	w.connect(packet.V5, "publisher", clean).say(pub("a/secret", "x", 2, 1))
	w.commit()
	p.want("CONNACK 0x0 false", "SUBACK 0x2", "PUBLISH a/secret=x q2 #1")
	p.hangUp()
	w.tighten(allButSecret, w.now().Add(time.Second))
	p = w.connect(packet.V5, "id")
	w.commit()
	w.commit() // of the record that the PUBREL waits for
	p.want("CONNACK 0x0 true", "PUBREL #1")
}

// The first member has the jobs, sent and queued, when the rules begin to hide some.
func TestHiddenJobsPassToAnotherMember(t *testing.T) {
	w := newWorld(t)
	first := w.connect(packet.V5, "first")
	first.say(sub("$share/g/a/#", 1))
	w.commit()
	w.send(slices.Repeat([]string{"a/secret", "a/public"}, 5)...)
	first.hangUp()
	second := w.connect(packet.V5, "second", func(c *packet.Connect) { c.ReceiveMaximum = 1 })
	w.tighten(`{deny, {client, "first"}, subscribe, ["a/secret"]}. {deny, {client, "second"}, subscribe, ["a/public"]}.`, w.now().Add(time.Second))
	second.say(sub("$share/g/a/#", 1))
	first = w.connect(packet.V5, "first")
	first.wantTopics(slices.Repeat([]string{"a/public"}, 5)...)
	second.wantTopics(slices.Repeat([]string{"a/secret"}, 5)...)
}

// Two nodes have connected members that decline the job, and must not pass it around forever.
func TestDeclinedJobWaitsForAnOfflineMember(t *testing.T) {
	for _, strategy := range []engine.SharedStrategy{engine.SharedRandom, engine.SharedHashTopic, engine.SharedSticky} {
		for home := range 3 {
			m := newTestCluster(t, 3, func(m *testCluster) {
				for _, w := range m.nodes {
					w.crash(0) // the new engine has the ID of its node
					w.e.AddAuthorizer("file", 0, parseRules(t, fmt.Sprintf(`{allow, {client, "c%d"}, subscribe, ["a/#"]}.`, home)+allButSecret))
					testkit.Must(t, w.e.SetGroupStrategies(map[string]engine.SharedStrategy{"g": strategy}))
				}
			})
			var members []*movingClient
			for i := range 3 {
				r := m.movingClient(fmt.Sprint("c", i))
				r.enter(i)
				r.subscribe("$share/g/a/#", 1)
				members = append(members, r)
			}
			r := members[home]
			r.giveUp()
			m.quiesce()
			for _, w := range m.nodes {
				w.send("a/secret")
			}
			for range 20 {
				m.pass(time.Second)
			}
			r.enter(home)
			m.until("the jobs", func() bool { r.work(); return len(r.got) >= 3 })
			m.quiesce()
			for _, member := range members {
				if member.work(); member == r && len(r.got) != 3 || member != r && len(member.got) > 0 {
					t.Errorf("%s, with the member on node %d: %s has got %q", strategy, home, member.id, member.got)
				}
			}
		}
	}
}

// The offline member has the whole backlog in pages, and the other member may receive only its end.
func TestMemberFindsItsJobsBehindHiddenPages(t *testing.T) {
	paged(t, 1, 8<<10, "$share/g/from/#", func(t *testing.T, m *testCluster, s, p *movingClient) {
		p.publishMany(400)
		w := m.nodes[0]
		w.send("from/other")
		engine.PageOutAll(w.e)
		m.pass(time.Second)
		w.wantOnDisk("s", 300)
		w.e.AddAuthorizer("file", 0, parseRules(t, `{deny, {client, "r"}, subscribe, ["from/p"]}.`))
		r := m.movingClient("r")
		r.enter(0)
		r.subscribe("$share/g/from/#", 2)
		m.until("the job", func() bool { m.pass(100 * time.Millisecond); r.work(); return len(r.got) > 0 })
		s.anyOrder = true
		s.enter(0)
		s.drain(p)
		if r.work(); fmt.Sprint(r.got) != "[from/other]" {
			t.Errorf("got %q", r.got)
		}
	})
}

func TestReplayWithholdsDeniedTopics(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		w := c.nodes[0]
		w.e.AddAuthorizer("file", 0, parseRules(t, `{deny, all, subscribe, ["from/secret"]}.`))
		w.send("from/secret", "from/public")
		r := c.replay("r", 0, "$replay/all/from/#", 1)
		c.await("the replay", func() bool { return len(r.got) > 0 })
		if fmt.Sprint(r.got) != "[from/public]" {
			t.Errorf("got %q", r.got)
		}
	})
}

func TestTenantsRulesHideItsTopics(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, parseRules(t, allButSecret))
	testkit.Must(t, w.e.SetTenants([]engine.Tenant{{Name: "acme"}}))
	var err error
	w.l, err = w.e.AddListener(engine.ListenerOptions{Name: "acme", Protocol: "mqtt:tcp", Zone: "external", Tenant: "acme"})
	testkit.Must(t, err)
	p := w.connect(packet.V5, "id")
	p.say(sub("a/#", 1))
	w.send("$tenant/acme/a/secret", "$tenant/acme/a/public")
	p.wantTopics("a/public")
}

// grantingService is a TopicSource that grants everything to the client "granted", and has no opinion on others.
type grantingService struct{ down *atomic.Bool }

func (grantingService) OnFailure() engine.Verdict { return engine.Deny }

func (s grantingService) AskTopic(_ context.Context, c *engine.ClientInfo, _ engine.Action, _ string) (engine.Verdict, error) {
	switch {
	case s.down.Load():
		return engine.Deny, engine.ErrUnreachable
	case c.ClientID == "granted":
		return engine.Allow, nil
	}
	return engine.Ignore, nil
}

func TestMovedSessionWaitsForItsSources(t *testing.T) {
	for _, c := range []struct {
		id      string
		service bool
		want    string
	}{{"table", false, "[a/public]"}, {"granted", true, "[a/secret a/public]"}, {"ignored", true, "[a/public]"}} {
		t.Run(c.id, func(t *testing.T) {
			table := &ruleTable{rules: parseRules(t, allButSecret)}
			m := newTestCluster(t, 2)
			for _, w := range m.nodes {
				if c.service {
					w.e.AddTopicSource("service", 0, grantingService{&table.down})
					w.e.AddAuthorizer("file", -1, table.rules)
				} else {
					w.e.AddRuleSource("table", 0, table)
				}
			}
			r := m.movingClient(c.id)
			receive := func(node int, hasAnswers bool) {
				t.Helper()
				r.got = nil
				for !r.enter(node) { // on a busy machine the move can outlast the wait
					if r.code != packet.ServerUnavailable {
						t.Fatalf("CONNACK with %v", r.code)
					}
				}
				m.nodes[node].send("a/secret", "a/public")
				if !hasAnswers {
					m.until("a failed query", func() bool { return m.nodes[node].e.Metrics()[engine.AccessError] > 0 })
					if r.work(); len(r.got) > 0 {
						t.Fatalf("got %q before the source has answered", r.got)
					}
					table.down.Store(false)
				}
				m.until("a/public", func() bool { m.pass(100 * time.Millisecond); r.work(); return slices.Contains(r.got, "a/public") })
				if got := fmt.Sprint(r.got); got != c.want {
					t.Errorf("node %d: got %s, want %s", node, got, c.want)
				}
				m.quiesce()
			}
			r.enter(0)
			r.subscribe("a/#", 1)
			table.down.Store(true)
			receive(0, true)
			receive(1, false)
		})
	}
}

// BenchmarkGatedDelivery compares a filter that is granted wholly with one that is not. The budget is twice the time, and no allocation.
func BenchmarkGatedDelivery(b *testing.B) {
	for qos := range packet.QoS(2) {
		for _, denied := range []string{"locks/#", "sensors/+/lock"} {
			rules := parseRules(b, acl.DefaultText+`{deny, all, subscribe, ["`+denied+`"]}. {allow, all, pubsub, ["sensors/#"]}.`)
			e, round, messages := engine.ForwardRound(b, rules, "sensors/#", qos)
			b.Run(fmt.Sprintf("QoS%d/checked=%t", qos, engine.ChecksDeliveries(e, "s")), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					round()
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*messages), "ns/msg")
			})
		}
	}
}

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

// changingBackend is a RuleSource and a TopicSource whose rules can change.
type changingBackend struct {
	swappedRules
	onFailure engine.Verdict
	down      atomic.Bool
	invalid   atomic.Bool
	calls     atomic.Int32
}

func (s *changingBackend) OnFailure() engine.Verdict { return s.onFailure }

func (s *changingBackend) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	defer s.calls.Add(1)
	if s.down.Load() {
		return nil, engine.ErrUnreachable
	}
	if s.invalid.Load() {
		return nil, engine.ErrInvalidRules
	}
	return s.Load(), nil
}

func (s *changingBackend) AskTopic(ctx context.Context, c *engine.ClientInfo, a engine.Action, name string) (engine.Verdict, error) {
	rules, err := s.FetchRules(ctx, c)
	if err != nil {
		return engine.Deny, err
	}
	return rules.Authorize(c, a, name), nil
}

// refreshScene has a client with the subscriptions a/# and marker, which only a backend grants.
type refreshScene struct {
	*testCluster
	e       *engine.Engine
	backend *changingBackend
	client  *movingClient
}

const allowMarker = `{allow, all, subscribe, ["marker"]}.`

func newRefreshScene(t *testing.T, asksTopics bool, onFailure engine.Verdict) *refreshScene {
	x := &refreshScene{testCluster: newTestCluster(t, 1), backend: &changingBackend{onFailure: onFailure}}
	x.e, x.client = x.nodes[0].e, x.movingClient("id")
	x.backend.Store(parseRules(t, `{allow, all}.`))
	if asksTopics {
		x.e.AddTopicSource("backend", 0, x.backend)
	} else {
		x.e.AddRuleSource("backend", 0, x.backend)
	}
	x.e.AddAuthorizer("file", -1, parseRules(t, allowMarker+`{deny, all}.`))
	x.client.login(0)
	x.client.subscribe("a/#", 1)
	x.client.subscribe("marker", 1)
	return x
}

func (x *refreshScene) wantDelivered(want string) {
	x.t.Helper()
	x.client.got = nil
	x.nodes[0].send("a/secret", "a/public", "marker")
	x.until("the marker", func() bool { x.client.work(); return slices.Contains(x.client.got, "marker") })
	if got := fmt.Sprint(x.client.got); got != want {
		x.t.Errorf("got %s, want %s", got, want)
	}
}

func (m *testCluster) awaitRefreshes() {
	m.until("the end of the refreshes", func() bool {
		return !slices.ContainsFunc(m.nodes, func(w *world) bool { return engine.IsRefreshing(w.e) })
	})
}

func TestClearedCacheAppliesBackendChanges(t *testing.T) {
	for how, clearCache := range map[string]func(*refreshScene){
		"all clients": func(x *refreshScene) { x.e.RefreshAccess() },
		"one topic": func(x *refreshScene) {
			if err := x.e.CleanACL("id", "a/secret"); err != nil {
				x.t.Fatal(err)
			}
		},
		"while offline": func(x *refreshScene) {
			x.client.giveUp()
			x.e.RefreshAccess()
			x.client.login(0)
		},
	} {
		for _, c := range []struct {
			name, rules, want string
			asksTopics        bool
		}{
			{"deny row", allButSecret, "[a/public marker]", false},
			{"deleted row", allowMarker, "[marker]", false},
			{"denial by a service", allowMarker + `{deny, all}.`, "[marker]", true},
		} {
			t.Run(how+", "+c.name, func(t *testing.T) {
				x := newRefreshScene(t, c.asksTopics, engine.Deny)
				x.backend.Store(parseRules(t, allowMarker+c.rules))
				clearCache(x)
				x.awaitRefreshes()
				calls := x.backend.calls.Load()
				if x.wantDelivered(c.want); x.backend.calls.Load() != calls {
					t.Error("a delivery has queried the backend")
				}
				x.backend.Store(parseRules(t, `{allow, all}.`))
				clearCache(x)
				x.awaitRefreshes()
				x.wantDelivered("[a/secret a/public marker]")
			})
		}
	}
}

func TestRefreshKeepsLastAnswersWhileBackendFails(t *testing.T) {
	for _, onFailure := range []engine.Verdict{engine.Deny, engine.Ignore} {
		for _, asksTopics := range []bool{false, true} {
			t.Run(fmt.Sprint(onFailure, " ", asksTopics), func(t *testing.T) {
				x := newRefreshScene(t, asksTopics, onFailure)
				x.backend.down.Store(true)
				x.backend.Store(parseRules(t, allowMarker))
				calls := x.backend.calls.Load()
				if x.e.RefreshAccess(); onFailure == engine.Ignore {
					x.client.subscribe("a/#", 1) // the file refuses it
				}
				x.until("a repeated query", func() bool { x.pass(100 * time.Millisecond); return x.backend.calls.Load() > calls+2 })
				x.wantDelivered("[a/secret a/public marker]")
				x.backend.down.Store(false)
				x.until("the suspension", func() bool { x.pass(100 * time.Millisecond); return x.e.Revocations().Subscriptions > 0 })
				x.wantDelivered("[marker]")
			})
		}
	}
}

func TestRefusedSubscribeSuspendsTheSubscription(t *testing.T) {
	for _, asksTopics := range []bool{false, true} {
		x := newRefreshScene(t, asksTopics, engine.Deny)
		x.backend.Store(parseRules(t, allowMarker))
		x.client.login(0)
		x.client.subscribe("a/#", 1)
		x.wantDelivered("[marker]")
	}
}
