package engine_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// grantWideFilters turns wide filters on, and denies what no rule allows.
func grantWideFilters(t testing.TB, e *engine.Engine) {
	z, _ := e.Zone(engine.DefaultZoneName)
	s := e.Settings()
	z.ACLWideFilters, s.ACLNoMatch = true, engine.Deny
	testkit.Must(t, e.SetZone(engine.DefaultZoneName, z))
	testkit.Must(t, e.Configure(s))
}

func allowing(filters ...string) string {
	return `{allow, all, subscribe, ["` + strings.Join(filters, `", "`) + `"]}. `
}

func denying(filter string) string { return `{deny, all, subscribe, ["` + filter + `"]}. ` }

func TestWideFilterGetsOnlyItsParts(t *testing.T) {
	topics := []string{"$x/me", "a", "a/me", "a/me/lock", "a/me/x", "a/you", "a/you/x"}
	service := func(sequence int) func(*engine.Engine) {
		return func(e *engine.Engine) { e.AddAuthorizer("plugin", sequence, opaqueRules{new(acl.Rules)}) }
	}
	for _, c := range []struct {
		name, rules, filter string
		prepare             func(*engine.Engine)
		parts, want         string // both are empty if the filter is refused
	}{
		{"own subtree", allowing("a/%c/#"), "#", nil, "a/me/#", "a/me a/me/lock a/me/x"},
		{"narrower than the rule", allowing("a/%c/#", "a/you/x"), "a/+/+", nil, "a/me/+ a/you/x", "a/me/lock a/me/x a/you/x"},
		{"overlapping parts", allowing("a/me/#", "a/+/x"), "#", nil, "a/+/x a/me/#", "a/me a/me/lock a/me/x a/you/x"},
		{"a deny rule within a part", denying("a/+/lock") + allowing("a/me/#"), "#", nil, "a/me/#", "a/me a/me/x"},
		{"a deny rule for one level of the filter", denying("a/+") + allowing("a/#"), "a/#", nil, "a/#", "a a/me/lock a/me/x a/you/x"},
		{"a shared subscription", allowing("a/me/x"), "$share/g/#", nil, "a/me/x", "a/me/x"},
		{"a condition on the QoS", `{allow, all, {subscribe, [{qos, 1}]}, ["a"]}. {allow, all, {subscribe, [{qos, 2}]}, ["a/me"]}.`, "#", nil, "a", "a"},
		{"above a plugin that lists no rules", allowing("a"), "#", service(-1), "a", "a"},
		{"below a plugin that lists no rules", allowing("a"), "#", service(1), "", ""},
		{"no overlap", allowing("b/#"), "a/#", nil, "", ""},
		{"a rule for publishing", `{allow, all, publish, ["a/#"]}.`, "#", nil, "", ""},
		{"a shadowed rule", denying("a/me/#") + allowing("a/me/x"), "#", nil, "", ""},
		{"a missing username", allowing("a/%u/#"), "#", nil, "", ""},
		{"a literal filter", `{allow, all, subscribe, [{eq, "a/#"}]}.`, "#", nil, "", ""},
		{"a rule against the filter itself", `{deny, all, subscribe, ["b", {eq, "#"}]}. {allow, all}.`, "#", nil, "", ""},
		{"topics with $", allowing("$x/#"), "#", nil, "", ""},
		{"the defaults of EMQ", allowing("a"), "#", withOriginalDefaults(t), "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			grantWideFilters(t, w.e)
			if w.e.AddAuthorizer("file", 0, parseRules(t, c.rules)); c.prepare != nil {
				c.prepare(w.e)
			}
			publish := func(retain bool) {
				for _, name := range topics {
					_, err := w.e.Publish(&engine.Message{Topic: name, Payload: []byte("x"), QoS: 1, Retain: retain})
					testkit.Must(t, err)
				}
			}
			publish(true)
			p := w.connect(packet.V5, "me")
			p.say(sub(c.filter, 1))
			if retained := p.topics(); !strings.HasPrefix(c.filter, "$share/") && strings.Join(retained, " ") != c.want {
				t.Errorf("got the retained messages %q, want %s", retained, c.want)
			}
			var parts []string
			for _, u := range w.e.SubscriptionsOf("me") {
				if parts = u.Parts.List(); parts == nil {
					t.Fatal("the whole filter is granted")
				}
			}
			if got := strings.Join(parts, " "); got != c.parts {
				t.Errorf("got the parts %q, want %q", got, c.parts)
			}
			publish(false)
			p.wantTopics(strings.Fields(c.want)...)
		})
	}
}

// opaqueRules is an Authorizer that cannot list its rules.
type opaqueRules struct{ engine.Authorizer }

// wideScene has the client "id", which has subscribed to a/# and may read a/id/#.
type wideScene struct{ offlineScene }

func newWideScene(t *testing.T, filter string) *wideScene {
	x := &wideScene{}
	x.file.Store(parseRules(t, allowMarker+allowing("a/%c/#")))
	x.testCluster = newPreparedCluster(t, 2, func(e *engine.Engine) {
		requireTokens(t, e)
		grantWideFilters(t, e)
		e.AddAuthorizer("file", -1, &x.file)
	})
	x.client = x.movingClient("id")
	x.client.login(0, withToken("ann", "ann"))
	x.client.subscribe("marker", 1)
	x.client.subscribe(filter, 1)
	return x
}

// load changes the rules at a time after the creation of the session.
func (x *wideScene) load(t *testing.T, rules string) {
	x.file.Store(parseRules(t, allowMarker+rules))
	for _, w := range x.nodes {
		w.e.ReviseAccess(&x.file, w.now().Add(time.Hour))
		testkit.Must(t, w.e.RecheckSubscriptions(t.Context()))
	}
	x.quiesce()
}

// wantQueued publishes to three subtrees on the other node, and compares the length of the client's queue.
func (x *wideScene) wantQueued(want int) {
	x.t.Helper()
	x.quiesce()
	x.nodes[1-x.home].send("a/id/1", "a/friend/1", "a/other/1")
	x.quiesce()
	if info, _ := x.nodes[x.home].e.Session("id"); info.QueueLen != want {
		x.t.Errorf("%d messages are queued, want %d", info.QueueLen, want)
	}
}

func TestOfflineWideFilterQueuesOnlyItsParts(t *testing.T) {
	for _, filter := range []string{"a/#", "$share/g/a/#"} {
		for name, event := range map[string]func(*wideScene){
			"nothing": func(*wideScene) {},
			"crash":   func(x *wideScene) { x.restart(0) },
			"move and crash": func(x *wideScene) {
				x.home = 1
				x.client.login(1, withToken("ann", "ann"))
				x.client.giveUp()
				x.quiesce()
				x.restart(1)
			},
		} {
			t.Run(filter+" "+name, func(t *testing.T) {
				x := newWideScene(t, filter)
				x.client.giveUp()
				x.quiesce()
				event(x)
				x.wantQueued(1)
				x.load(t, allowing("a/friend/#")) // it gains a right, and loses none before it returns
				x.wantQueued(3)
				x.restart(x.home)
				x.wantQueued(5)
				x.wantAtReturn("[a/friend/1 a/friend/1 marker]", withToken("ann", "ann"))
				x.client.giveUp()
				x.quiesce()
				x.restart(x.home)
				x.wantQueued(1)
			})
		}
	}
}

// The rules of a token are lost in a restart, and the other rules alone would allow the whole filter.
func TestRestoredWideFilterDoesNotBecomeWhole(t *testing.T) {
	x := newWideScene(t, "a/#")
	x.client.giveUp()
	x.quiesce()
	x.restart(0)
	x.load(t, allowing("a/#"))
	x.wantQueued(1)
}

func TestPredictionsOfWideFilters(t *testing.T) {
	x := newWideScene(t, "a/#")
	x.load(t, denying("a/id/lock")+allowing("a/%c/#", "a/friend/#"))
	e := x.nodes[0].e
	said := e.PredictSession("id").Subscribe("a/+/+")
	if got := fmt.Sprint(said.Verdict, said.Parts.List(), len(said.Withheld)); got != "allow [a/friend/+ a/id/+] 1" {
		t.Errorf("got %s with %v", got, said.Withheld)
	}
	for name, want := range map[string]engine.Fate{"a/id/1": engine.FateSent, "a/id/lock": engine.FateWithheld, "a/other/1": engine.FateWithheld, "b": engine.FateNone} {
		if got := e.Foresee(&engine.Message{Topic: name}, 0, false, "id", "").Fate; got != want {
			t.Errorf("%s: got the fate %d, want %d", name, got, want)
		}
	}
	if got := fmt.Sprint(len(e.Receivers("a/id/1")), len(e.Receivers("a/other/1")), len(slices.Collect(e.SubscriptionsTo("a/#")))); got != "1 0 1" {
		t.Errorf("got %s receivers and subscriptions", got)
	}
	for draft, want := range map[string]string{
		allowing("a/#"):    "[]",
		allowing("a/%c/#"): "[a/# [a/friend/#]]",
		allowing("b"):      "[a/# []]",
		denying("a/+/x") + allowing("a/%c/#", "a/friend/#"): "[a/# [a/friend/x a/id/x]]",
	} {
		var losses []any
		_, err := e.PreviewAccess(t.Context(), "file", parseRules(t, allowMarker+draft), func(l engine.AccessLoss) { losses = append(losses, l.Topic, l.Withheld) })
		if got := fmt.Sprint(losses); err != nil || got != want {
			t.Errorf("%s: got %s and %v, want %s", draft, got, err, want)
		}
	}
	x.client.giveUp()
	x.load(t, allowing("a/%c/#"))
	p := e.PredictSession("id")
	if kept, lost := p.Resume("a/id/1").Verdict, p.Resume("a/friend/1").Verdict; kept != engine.Allow || lost != engine.Deny {
		t.Errorf("got %v and %v, want allow and deny", kept, lost)
	}
}

func TestWideReplayGetsOnlyItsParts(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		w := c.nodes[0]
		grantWideFilters(t, w.e)
		w.e.AddAuthorizer("rules", 1, parseRules(t, `{deny, {client, "no"}, subscribe, ["$replay/#"]}.`+allowing("from/%c/#", "marker")))
		w.send("from/r/old", "from/other/old")
		r := c.replay("r", 0, "$replay/all/from/#", 1)
		w.send("from/other/new", "from/r/new")
		c.until("the replay", func() bool { r.work(); return slices.Contains(r.got, "from/r/new") })
		if got := fmt.Sprint(r.got, w.e.Metrics()[engine.MessagesWithheld]); got != "[from/r/old from/r/new] 0" {
			t.Errorf("got %s, and none may have been queued and withheld", got)
		}
		if code := c.ask(c.replayer("no", 0), packet.Subscription{Filter: "$replay/all/from/#"}); code != packet.NotAuthorized {
			t.Errorf("a replay that a rule denies: got %v", code)
		}
	})
}

// No delivery starts a refresh for a topic outside the parts, so the backend has to be polled.
func TestWideFilterFollowsABackend(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		backend := &changingBackend{onFailure: engine.Deny}
		backend.Store(parseRules(t, allowing("news/a")))
		x := newResumeScene(t, func(e *engine.Engine) {
			grantWideFilters(t, e)
			e.AddRuleSource("table", 0, backend)
		})
		x.phone.subscribe("news/#", 1)
		backend.Store(parseRules(t, allowing("news/b")))
		x.elapse(3 * time.Second)
		x.send("news/a", "news/b")
		x.want("[news/b]")
	})
}

// A full queue of one device must not make other nodes reject the messages of the whole fleet.
func TestFullWideFilterRefusesOnlyItsParts(t *testing.T) {
	x := newWideScene(t, "a/#")
	for _, w := range x.nodes {
		z, _ := w.e.Zone(engine.DefaultZoneName)
		z.MaxQueueLen, z.RefuseWhenFull = 2, true
		testkit.Must(t, w.e.SetZone(engine.DefaultZoneName, z))
	}
	x.client.giveUp()
	isRefused := func(name string) bool {
		_, err := x.nodes[1].e.Publish(&engine.Message{Topic: name, QoS: 1})
		return err != nil
	}
	x.until("the refusal", func() bool { x.pass(100 * time.Millisecond); return isRefused("a/id/1") })
	if isRefused("a/other/1") {
		t.Error("a message for another device is refused")
	}
}

// BenchmarkWideFilters sends one message to each device of a fleet in turn. A device may read only its own subtree, which has a retained message.
func BenchmarkWideFilters(b *testing.B) {
	for _, devices := range []int{100, 10_000} {
		for _, filter := range []string{"dev/ID/#", "#"} {
			f := engine.NewFleet(b)
			grantWideFilters(b, f.Engine)
			f.Engine.AddAuthorizer("file", 0, parseRules(b, acl.DefaultText+allowing("dev/%c/#")+`{allow, all, publish, ["dev/#"]}.`))
			var messages, subscribes [][]byte
			var feeds []func([]byte)
			for i := range devices {
				id := fmt.Sprint("d", i)
				_, err := f.Engine.Publish(&engine.Message{Topic: "dev/" + id + "/state", Payload: []byte("on"), Retain: true})
				testkit.Must(b, err)
				subscribe := sub(strings.Replace(filter, "ID", id, 1), 0)
				feeds, subscribes = append(feeds, f.Connect(id, subscribe)), append(subscribes, subscribe.Append(nil, packet.V311))
				messages = append(messages, pub("dev/"+id+"/cmd", string(make([]byte, 64)), 0, 0).Append(nil, packet.V311))
			}
			publish := f.Connect("backend")
			for name, step := range map[string]func(int){"message": func(i int) { publish(messages[i]) }, "subscribe": func(i int) { feeds[i](subscribes[i]) }} {
				b.Run(fmt.Sprintf("%s/devices=%d/wide=%t", name, devices, filter == "#"), func(b *testing.B) {
					b.ReportAllocs()
					sent := f.Engine.Metrics()[engine.MessagesSent]
					for i := 0; b.Loop(); i++ {
						step(i % devices)
					}
					if got := f.Engine.Metrics()[engine.MessagesSent] - sent; got != int64(b.N) {
						b.Fatalf("%d messages were sent, want %d", got, b.N)
					}
				})
			}
		}
	}
}

const denyReplay = `{deny, all, subscribe, ["$replay/#"]}. {allow, all}.`

// fromOnly allows the topics of the stream and denies all else. It knows nothing of replay.
type fromOnly struct{}

func (fromOnly) Authorize(_ *engine.ClientInfo, _ engine.Action, name string) engine.Verdict {
	if strings.HasPrefix(name, "from/") {
		return engine.Allow
	}
	return engine.Deny
}

func (a fromOnly) AskTopic(_ context.Context, c *engine.ClientInfo, action engine.Action, name string) (engine.Verdict, error) {
	return a.Authorize(c, action, name), nil
}

func (fromOnly) OnFailure() engine.Verdict { return engine.Deny }

type fixedRules struct{ rules *acl.Rules }

func (s fixedRules) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	return s.rules, nil
}

func (fixedRules) OnFailure() engine.Verdict { return engine.Deny }

func parseRules(t testing.TB, text string) *acl.Rules {
	rules, err := acl.Parse("", strings.NewReader(text))
	testkit.Must(t, err)
	return rules
}

func TestRulesDecideReplay(t *testing.T) {
	const ownOnly = `{allow, all, subscribe, ["$replay/+/from/%c/#", "$replay/new/#"]}. ` + denyReplay
	for _, x := range []struct {
		rules, filter string
		allowed       bool
	}{
		{denyReplay, "$replay/all/from/#", false},
		{denyReplay, "from/#", true},
		{`{allow, all, pubsub, ["#"]}. ` + denyReplay, "$replay/all/from/#", false},
		{`{allow, all, subscribe, ["from/#"]}. {deny, all, subscribe, ["#", "+/#"]}. {deny, all}.`, "$replay/all/from/#", true},
		{`{allow, all, subscribe, ["from/#"]}.`, "$replay/all/from/#", true},
		{`{allow, all, subscribe, ["$replay/#"]}.`, "$replay/all/from/#", false},
		{`{deny, all, publish, ["$replay/#"]}. {allow, all}.`, "$replay/all/from/#", true},
		{`{deny, all, subscribe, ["$replay/+/from/door"]}. {allow, all}.`, "$replay/last=1/from/#", false},
		{`{deny, all, subscribe, ["$replay/+/from/door"]}. {allow, all}.`, "$replay/last=1/from/x", true},
		{`{deny, all, subscribe, ["$replay/all/#"]}. {allow, all}.`, "$replay/ALL/from/x", false},
		{ownOnly, "$replay/all/from/r/#", true},
		{ownOnly, "$replay/all/from/+/x", false},
		{ownOnly, "$replay/new/from/#", true},
	} {
		for _, fetched := range []bool{false, true} {
			testkit.Bubble(t, func(t *testing.T) {
				c := newStreamScene(t, 1)
				e := c.nodes[0].e
				settings := e.Settings()
				settings.ACLNoMatch = engine.Deny
				testkit.Must(t, e.Configure(settings))
				if fetched {
					e.AddRuleSource("rules", 1, fixedRules{parseRules(t, x.rules)})
				} else {
					e.AddAuthorizer("rules", 1, parseRules(t, x.rules))
				}
				code := c.ask(c.replayer("r", 0), packet.Subscription{Filter: x.filter})
				if x.allowed && code != packet.Success || !x.allowed && code != packet.NotAuthorized {
					t.Errorf("%s with %s: got %v", x.filter, x.rules, code)
				}
			})
		}
	}
}

func TestReplayRulesDoNotSeeTheTenantPrefix(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		w := c.nodes[0]
		testkit.Must(t, w.e.SetTenants([]engine.Tenant{{Name: "acme"}}))
		var err error
		w.l, err = w.e.AddListener(engine.ListenerOptions{Name: "acme", Protocol: "mqtt:tcp", Tenant: "acme"})
		testkit.Must(t, err)
		c.define(engine.StreamDefinition{Name: "s", Filters: []string{"$tenant/acme/#"}})
		w.e.AddAuthorizer("rules", 1, parseRules(t, `{deny, all, subscribe, ["$replay/+/door"]}. {allow, all}.`))
		if code := c.ask(c.replay("r", 0, "$replay/all/window", 0), packet.Subscription{Filter: "$replay/all/door"}); code != packet.NotAuthorized {
			t.Errorf("got %v", code)
		}
	})
}

func TestOtherAuthorizersAreNotAskedAboutReplay(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		c.nodes[0].e.AddTopicSource("service", 2, fromOnly{})
		c.replay("first", 0, "$replay/all/from/#", 0)
		c.nodes[0].e.AddAuthorizer("plugin", 1, fromOnly{})
		c.replay("second", 0, "$replay/all/from/#", 0)
	})
}

func TestDeniedReplayIsSuspended(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		w := c.nodes[0]
		live, offline := c.replay("live", 0, "$replay/all/from/#", 1), c.replay("offline", 0, "$replay/all/from/#", 1)
		offline.giveUp()
		w.e.AddAuthorizer("new", 1, parseRules(t, `{allow, all}.`))
		var losses []string
		_, err := w.e.PreviewAccess(t.Context(), "new", parseRules(t, denyReplay), func(l engine.AccessLoss) { losses = append(losses, l.Topic+" "+l.Rule) })
		if err != nil || len(losses) != 2 || !strings.HasPrefix(losses[0], "$replay/all/from/# line 1: {deny") {
			t.Errorf("preview: %q, %v", losses, err)
		}
		w.tighten(denyReplay, w.now())
		c.must(w.e.RecheckSubscriptions)
		c.sendNumbers(0, 1, 3)
		c.resume(offline.movingClient, 0)
		c.want(live)
		c.want(offline)
		if n := w.e.Revocations().Subscriptions; n != 2 {
			t.Errorf("%d subscriptions were suspended", n)
		}
		allowed := parseRules(t, `{allow, all, subscribe, ["$replay/#"]}. {allow, all}.`)
		w.e.AddAuthorizer("corrected", 2, allowed)
		w.e.ReviseAccess(allowed, w.now())
		c.must(w.e.RecheckSubscriptions)
		c.want(live, "1", "2", "3")
		c.want(offline, "1", "2", "3")
	})
}

func TestOtherUserDoesNotInheritReplay(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		c.nodes[0].e.AddAuthorizer("rules", 1, parseRules(t, `{deny, {user, "eve"}, subscribe, ["$replay/#"]}. {allow, all}.`))
		for username, want := range map[string][]string{"bob": {"1"}, "eve": nil} {
			r := c.replay("of "+username, 0, "$replay/new/from/#", 1)
			r.giveUp()
			c.sendNumbers(0, 1, 1)
			if !r.enter(0, func(p *packet.Connect) { p.Username, p.HasUsername = username, true }) || !r.present {
				t.Fatalf("CONNACK %v", r.code)
			}
			c.want(r, want...)
			r.giveUp()
		}
	})
}

func TestStreamSettingTurnsReplayOff(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 2)
		r := c.replay("r", 1, "$replay/all/from/#", 1)
		r.giveUp()
		closed := defaultStream
		closed.NoReplay = true
		c.define(closed)
		all := c.sendNumbers(0, 1, 3)
		c.resume(r.movingClient, 1)
		for _, filter := range []string{"$replay/all/from/#", "$replay/new/from/x"} {
			if code := c.ask(r, packet.Subscription{Filter: filter}); code != packet.NotAuthorized {
				t.Errorf("%s: got %v", filter, code)
			}
		}
		c.settle()
		c.want(r)
		if got := c.recorded(1); len(got) != len(all) {
			t.Errorf("a query got %q", got)
		}
		c.define(defaultStream)
		c.want(r, all...)
	})
}

func TestTurningReplayOffStopsReadersAtOnce(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 2)
		live, slow := c.replay("live", 1, "$replay/all/from/#", 1), c.replayer("slow", 1)
		all := c.sendNumbers(0, 1, 1000)
		c.want(live, all...)
		c.ask(slow, packet.Subscription{Filter: "$replay/all/from/#", QoS: 1})
		session, _ := c.nodes[1].e.Session("slow")
		handedOver := len(slow.got) + session.QueueLen + session.Inflight
		if handedOver >= len(all) {
			t.Fatal("the slow reader has been given everything")
		}
		closed := defaultStream
		closed.NoReplay = true
		c.define(closed)
		later := c.sendNumbers(0, 1001, 1002)
		for range 100 {
			c.step()
		}
		if len(live.got) != len(all) || len(slow.got) > handedOver {
			t.Fatalf("the readers got %d and %d messages, want %d and at most %d", len(live.got), len(slow.got), len(all), handedOver)
		}
		c.define(defaultStream)
		all = append(all, later...)
		c.want(live, all...)
		c.want(slow, all...)
	})
}
