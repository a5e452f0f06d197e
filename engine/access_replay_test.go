package engine_test

import (
	"context"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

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
