package engine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// suspendDeniedFilters has denied filters granted, and denies what no rule allows.
func suspendDeniedFilters(t testing.TB, e *engine.Engine) {
	grantWideFilters(t, e)
	z, _ := e.Zone(engine.DefaultZoneName)
	z.ACLSuspendFilters = true
	testkit.Must(t, e.SetZone(engine.DefaultZoneName, z))
}

// deniedScene has two nodes, and the client "id", which has subscribed to a filter for a/x that it may not read.
type deniedScene struct {
	wideScene
	filter string
}

func newDeniedScene(t *testing.T, filter string) *deniedScene {
	x := &deniedScene{filter: filter}
	x.file.Store(parseRules(t, allowMarker))
	x.testCluster = newPreparedCluster(t, 2, func(e *engine.Engine) {
		requireTokens(t, e)
		suspendDeniedFilters(t, e)
		e.AddAuthorizer("file", -1, &x.file)
	})
	x.client = x.movingClient("id")
	x.enter()
	x.client.subscribe("marker", 1)
	x.publish("retained", true)
	x.client.subscribe(filter, 1)
	return x
}

func (x *deniedScene) enter() { x.client.login(x.home, withToken("ann", "ann")) }

func (x *deniedScene) leave() {
	x.client.work()
	x.quiesce()
	x.client.giveUp()
	x.quiesce()
}

// publish sends a message to a/x on each node.
func (x *deniedScene) publish(payload string, retain bool) {
	for _, w := range x.nodes {
		x.quiesce()
		if _, err := w.e.Publish(&engine.Message{Topic: "a/x", Payload: []byte(payload), QoS: 1, Retain: retain}); err != nil {
			x.t.Fatal(err)
		}
	}
	x.quiesce()
}

func TestDeniedFilterDeliversOnlyWhileItIsAllowed(t *testing.T) {
	// Any other word of a history is the payload of a message.
	steps := map[string]func(*testing.T, *deniedScene){
		"leave":     func(_ *testing.T, x *deniedScene) { x.leave() },
		"enter":     func(_ *testing.T, x *deniedScene) { x.enter() },
		"restart":   func(_ *testing.T, x *deniedScene) { x.restart(x.home) },
		"move":      func(_ *testing.T, x *deniedScene) { x.home = 1 - x.home; x.enter() },
		"subscribe": func(_ *testing.T, x *deniedScene) { x.client.subscribe(x.filter, 1) },
		"retain":    func(_ *testing.T, x *deniedScene) { x.publish("retained", true) },
		"grant":     func(t *testing.T, x *deniedScene) { x.load(t, allowing("a/#")) },
		"part":      func(t *testing.T, x *deniedScene) { x.load(t, allowing("a/x")) },
		"beside":    func(t *testing.T, x *deniedScene) { x.load(t, allowing("a/y")) },
		"withdraw":  func(t *testing.T, x *deniedScene) { x.load(t, "") },
		// The client subscribes again before the node has checked the session against the new rules.
		"outrun": func(t *testing.T, x *deniedScene) {
			x.file.Store(parseRules(t, allowMarker))
			x.nodes[x.home].e.CleanACLAll()
			x.client.subscribe(x.filter, 1)
		},
	}
	for _, c := range []struct{ name, history, want string }{
		{"live", "no", ""},
		{"retained", "retain subscribe", ""},
		{"offline queue", "leave no enter", ""},
		{"restart", "leave restart no enter no", ""},
		{"move", "leave no move no", ""},
		{"move and restart", "leave move leave restart no enter no", ""},
		{"grant", "no grant yes", "yes"},
		{"grant of a part", "no part yes", "yes"},
		{"grant of another topic", "beside no leave no enter no", ""},
		{"grant while offline", "leave no grant yes enter", "yes"},
		{"grant after a restart", "leave no restart no grant yes enter", "yes"},
		{"grant after a move", "leave no move no grant yes", "yes"},
		{"withdrawal", "grant yes withdraw no subscribe no", "yes"},
		{"withdrawal and restart", "grant withdraw leave no restart no enter no grant yes", "yes"},
		{"withdrawal and move", "grant withdraw leave no move no grant yes", "yes"},
		{"withdrawal before the check", "grant yes outrun no", "yes"},
		{"grant and withdrawal while offline", "leave grant no withdraw no enter subscribe no", ""},
	} {
		for _, filter := range []string{"a/x", "a/#", "$share/g/a/#"} {
			t.Run(c.name+" "+filter, func(t *testing.T) {
				testkit.Bubble(t, func(t *testing.T) {
					x := newDeniedScene(t, filter)
					t.Cleanup(func() {
						x.close()
						time.Sleep(time.Minute)
					})
					for step := range strings.FieldsSeq(c.history) {
						if act := steps[step]; act != nil {
							act(t, x)
						} else {
							x.publish(step, false)
						}
					}
					x.nodes[x.home].send("marker")
					x.awaitMarker(x.client, x.home)
					want := append(slices.Repeat(strings.Fields(c.want), len(x.nodes)), "marker")
					if got := x.client.got; !slices.Equal(got, want) || len(x.nodes[x.home].e.SubscriptionsOf("id")) != 2 {
						t.Errorf("got %q and the subscriptions %v, want %q and two", got, x.nodes[x.home].e.SubscriptionsOf("id"), want)
					}
				})
			})
		}
	}
}

func TestDeniedMemberTakesNoTurn(t *testing.T) {
	const filter = "$share/g/a/#"
	for _, strategy := range []engine.SharedStrategy{"random", "round_robin", "local", "sticky", "hash", "hash_topic"} {
		for _, node := range []int{0, 1} {
			t.Run(fmt.Sprint(strategy, " ", node), func(t *testing.T) {
				x := newDeniedScene(t, filter)
				for _, w := range x.nodes {
					s := w.e.Settings()
					s.SharedStrategy = strategy
					testkit.Must(t, w.e.Configure(s))
				}
				x.load(t, `{allow, {client, "worker"}, subscribe, ["a/#"]}.`)
				worker := x.movingClient("worker")
				worker.login(node, withToken("bob", "bob"))
				worker.subscribe(filter, 1)
				for range 3 {
					x.publish("live", false)
				}
				x.until("the live messages", func() bool { worker.work(); return len(worker.got) == 6 })
				x.quiesce()
				worker.giveUp()
				for range 3 {
					x.publish("queued", false)
				}
				worker.login(node, withToken("bob", "bob"))
				x.until("the queued messages", func() bool { worker.work(); return len(worker.got) == 12 })
				if x.client.work(); len(x.client.got) > 0 {
					t.Errorf("the denied member got %q", x.client.got)
				}
			})
		}
	}
}

func TestDeniedFilterIsGrantedAndReported(t *testing.T) {
	w := newWorld(t)
	suspendDeniedFilters(t, w.e)
	var events []string
	w.e.AddHooks("test", engine.Hooks{
		Subscribed: func(engine.ClientName, engine.Subscription, bool) { events = append(events, "subscribed") },
		Happened: func(ev engine.ClientEvent) {
			if ev.Kind == engine.SubscribeRefused {
				events = append(events, fmt.Sprint(ev.Topic, " ", ev.IsGranted))
			}
		},
	})
	p := w.connect(packet.V5, "me")
	p.wantTopics() // skips the CONNACK
	p.say(sub("a", 1))
	w.commit()
	if got := fmt.Sprint(p.all()[0].(*packet.Suback).Codes[0] == 1, events, w.e.Metrics()[engine.SubscribeAuthError]); got != "true [a true] 1" {
		t.Errorf("got %s", got)
	}
}

func TestDeniedReplayIsStillRefused(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := newStreamScene(t, 1)
		w := c.nodes[0]
		suspendDeniedFilters(t, w.e)
		w.e.AddAuthorizer("rules", 1, parseRules(t, `{deny, all, subscribe, ["$replay/+/from/live"]}.`+allowing("from/live", "marker")))
		w.send("from/live", "from/denied")
		r := c.replayer("r", 0)
		for filter, want := range map[string]packet.ReasonCode{
			"$replay/all/from/denied": packet.NotAuthorized, "$replay/all/from/live": packet.NotAuthorized, "from/denied": packet.Success,
		} {
			if got := c.ask(r, packet.Subscription{Filter: filter}); got != want {
				t.Errorf("%s: got %v, want %v", filter, got, want)
			}
		}
		c.want(r)
	})
}

// No delivery starts a refresh for a suspended subscription, so the backend has to be polled.
func TestDeniedFilterFollowsABackend(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		backend := &changingBackend{onFailure: engine.Deny}
		backend.Store(parseRules(t, allowing("news/a")))
		x := newResumeScene(t, func(e *engine.Engine) {
			suspendDeniedFilters(t, e)
			e.AddRuleSource("table", 0, backend)
		})
		x.phone.subscribe("news/b", 1)
		x.send("news/b")
		backend.Store(parseRules(t, allowing("news/b")))
		x.elapse(3 * time.Second)
		x.send("news/b")
		x.want("[news/b]")
	})
}
