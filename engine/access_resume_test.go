package engine_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// flatTokens gives a client the topics of the flat that its password names, and an attribute with that name.
type flatTokens struct{ t *testing.T }

func (f flatTokens) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	flat := string(r.Password)
	return engine.Decision{
		Result: engine.Allow, Attributes: engine.NewAttributes(map[string]string{"flat": flat}),
		Rules: parseRules(f.t, fmt.Sprintf(`{allow, all, subscribe, ["flat/%s/#", "marker"]}.`, flat)),
	}
}

// resumeScene has the client "phone", which logs in with flatTokens and has subscribed to flat/7/# and marker.
type resumeScene struct {
	*testCluster
	phone *movingClient
	home  int
}

func newResumeScene(t *testing.T, prepare ...func(*engine.Engine)) *resumeScene {
	x := &resumeScene{testCluster: newPreparedCluster(t, 2, func(e *engine.Engine) {
		s := e.Settings()
		s.ACLAllowLists = true
		testkit.Must(t, e.Configure(s))
		e.AddAuthenticator("tokens", 0, flatTokens{t})
		for _, f := range prepare {
			f(e)
		}
	})}
	x.phone = x.movingClient("phone")
	x.login("7")
	x.phone.subscribe("flat/7/#", 1)
	x.phone.subscribe("marker", 1)
	return x
}

func (x *resumeScene) login(flat string) {
	x.t.Helper()
	if code := x.phone.login(x.home, withToken("ann", flat)); code != packet.Success {
		x.t.Fatalf("CONNACK with %v", code)
	}
}

func (x *resumeScene) send(topics ...string) {
	x.nodes[x.home].send(topics...)
	x.quiesce()
}

// want compares what the phone has received since the last call.
func (x *resumeScene) want(want string) {
	x.t.Helper()
	x.send("marker")
	x.awaitMarker(x.phone, x.home)
	x.quiesce()
	if got := fmt.Sprint(x.phone.got[:len(x.phone.got)-1]); got != want {
		x.t.Errorf("got %s, want %s", got, want)
	}
	x.phone.got = nil
}

// elapse lets time pass in steps, between which the checks that are due complete.
func (x *resumeScene) elapse(d time.Duration) {
	for ; d > 0; d -= 250 * time.Millisecond {
		x.awaitRefreshes()
		x.pass(250 * time.Millisecond)
	}
	x.awaitRefreshes()
}

var resumeEvents = map[string]func(*resumeScene){
	"nothing": func(*resumeScene) {},
	"crash":   func(x *resumeScene) { x.restart(0) },
	"move":    func(x *resumeScene) { x.home = 1 },
}

func withOriginalDefaults(t *testing.T) func(*engine.Engine) {
	return func(e *engine.Engine) {
		s := e.Settings()
		s.ACLWholeFilters = true
		testkit.Must(t, e.Configure(s))
	}
}

func TestResumedSessionHasOnlyThePresentRights(t *testing.T) {
	for name, event := range resumeEvents {
		for _, unsubscribes := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", unsubscribed ", unsubscribes), func(t *testing.T) {
				x := newResumeScene(t)
				x.phone.giveUp()
				x.send("flat/7/queued")
				if unsubscribes {
					testkit.Must(t, x.nodes[0].e.Unsubscribe("phone", "flat/7/#"))
				}
				x.quiesce()
				event(x)
				x.login("12")
				x.send("flat/7/live")
				x.want("[]")
				if v, _ := x.nodes[x.home].e.VitalsOf("phone"); v.Denied+v.Withheld != 1 {
					t.Errorf("%d messages are counted as denied and %d as withheld, want the queued one", v.Denied, v.Withheld)
				}
				if x.login("7"); !unsubscribes {
					x.send("flat/7/again")
					x.want("[flat/7/again]")
				}
			})
		}
	}
}

func TestLoginSparesOnlyTheSameUsersSubscriptionsFromAnAPI(t *testing.T) {
	for name, event := range resumeEvents {
		t.Run(name, func(t *testing.T) {
			x := newResumeScene(t)
			testkit.Must(t, x.nodes[0].e.Subscribe("phone", engine.Subscription{Filter: "lobby", QoS: 1}))
			testkit.Must(t, x.nodes[0].e.SubscribeAsClient("phone", engine.Subscription{Filter: "cellar", QoS: 1}))
			x.phone.giveUp()
			x.send("lobby", "cellar")
			event(x)
			x.login("12")
			x.want("[lobby]")

			e := x.nodes[x.home].e
			e.ReviseAccess(denyAll{}, x.nodes[0].now())
			testkit.Must(t, e.RecheckSubscriptions(t.Context()))
			x.send("lobby")
			x.want("[]")
		})
	}
	t.Run("another user", func(t *testing.T) {
		x := newResumeScene(t)
		testkit.Must(t, x.nodes[0].e.Subscribe("phone", engine.Subscription{Filter: "flat/12/door", QoS: 1}))
		x.phone.login(0, withToken("bob", "12"))
		x.phone.login(0, withToken("bob", "7"))
		x.send("flat/12/door")
		x.want("[]")
	})
}

// backendKinds runs f with a scene whose phone has also subscribed to news, which only a backend allows.
func backendKinds(t *testing.T, f func(*testing.T, *resumeScene, *changingBackend), prepare ...func(*engine.Engine)) {
	for _, kind := range []string{"database", "service"} {
		t.Run(kind, func(t *testing.T) { withBackend(t, kind, f, prepare...) })
	}
}

// withBackend is backendKinds for one kind.
func withBackend(t *testing.T, kind string, f func(*testing.T, *resumeScene, *changingBackend), prepare ...func(*engine.Engine)) {
	testkit.Bubble(t, func(t *testing.T) {
		backend := &changingBackend{onFailure: engine.Deny}
		backend.Store(parseRules(t, allowNews))
		x := newResumeScene(t, append(prepare, func(e *engine.Engine) {
			if kind == "service" {
				e.AddTopicSource("backend", 0, backend)
			} else {
				e.AddRuleSource("backend", 0, backend)
			}
		})...)
		t.Cleanup(func() {
			x.close()
			time.Sleep(time.Minute)
		})
		x.phone.subscribe("news", 1)
		f(t, x, backend)
	})
}

const allowNews = `{allow, all, subscribe, ["news"]}.`

func TestDeletedRowEndsDeliveriesWithoutKick(t *testing.T) {
	backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
		backend.Store(parseRules(t, ""))
		calls := backend.calls.Load()
		if x.elapse(time.Minute); backend.calls.Load() != calls {
			t.Error("an idle client has caused a query")
		}
		x.send("news")
		x.want("[news]") // it has not waited for the refresh
		x.awaitRefreshes()
		x.send("news")
		x.want("[]")

		// The table is empty for ten seconds.
		x.elapse(10 * time.Second)
		backend.Store(parseRules(t, allowNews))
		x.elapse(3 * time.Second)
		x.send("news")
		x.want("[news]")
		calls = backend.calls.Load()
		if x.elapse(10 * time.Second); backend.calls.Load() != calls {
			t.Error("the backend is still polled")
		}
	})
}

func TestResumeAsksTheBackendBeforeAnyDelivery(t *testing.T) {
	backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
		x.phone.giveUp()
		x.send("news")
		backend.Store(parseRules(t, ""))
		x.login("7")
		x.elapse(20 * time.Second)
		x.want("[]")
	})
}

// A table that is being refilled, or a proxy that answers 404, denies everything for a moment.
func TestBackendHasToConfirmADenialBeforeAQueueIsDropped(t *testing.T) {
	empty, filled := parseRules(t, ""), parseRules(t, allowNews)
	for name, c := range map[string]struct {
		meanwhile func(*resumeScene, *changingBackend)
		want      string
	}{
		"corrected": {want: "[news flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			x.elapse(10 * time.Second)
			backend.Store(filled)
			x.elapse(3 * time.Second)
		}},
		"corrected after an outage": {want: "[news flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			backend.down.Store(true)
			x.elapse(time.Minute)
			backend.Store(filled)
			backend.down.Store(false)
			x.elapse(3 * time.Second)
		}},
		"corrected while offline": {want: "[news flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			x.phone.giveUp()
			x.elapse(time.Minute)
			backend.Store(filled)
			x.login("7")
		}},
		"wrong again later": {want: "[news flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			x.phone.giveUp()
			backend.Store(filled)
			x.elapse(time.Minute)
			backend.Store(empty)
			x.login("7")
			x.elapse(2 * time.Second)
			backend.Store(filled)
			x.elapse(3 * time.Second)
		}},
		"confirmed after an outage": {want: "[flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			backend.down.Store(true)
			x.elapse(time.Minute)
			if x.phone.work(); len(x.phone.got) > 0 {
				x.t.Errorf("got %q while the backend fails", x.phone.got)
			}
			backend.down.Store(false)
			x.elapse(3 * time.Second)
			backend.Store(filled)
		}},
		"corrected after a crash": {want: "[news flat/7/door]", meanwhile: func(x *resumeScene, backend *changingBackend) {
			x.quiesce()
			x.restart(x.home)
			x.login("7")
			x.elapse(5 * time.Second)
			backend.Store(filled)
			x.elapse(3 * time.Second)
		}},
		"confirmed": {want: "[flat/7/door]", meanwhile: func(x *resumeScene, _ *changingBackend) {
			x.elapse(14 * time.Second)
			if x.phone.work(); len(x.phone.got) > 0 {
				x.t.Errorf("got %q during the wait", x.phone.got)
			}
			if s, _ := x.nodes[x.home].e.Session("phone"); !s.AwaitsAccess {
				x.t.Error("the session does not report the wait")
			}
			x.elapse(4 * time.Second)
		}},
		"confirmed at the next login": {want: "[flat/7/door]", meanwhile: func(x *resumeScene, _ *changingBackend) {
			x.phone.giveUp()
			x.elapse(time.Minute)
			x.login("7")
		}},
	} {
		for event, happen := range resumeEvents {
			t.Run(name+", "+event, func(t *testing.T) {
				backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
					x.phone.giveUp()
					x.send("news", "flat/7/door")
					happen(x)
					backend.Store(empty)
					x.login("7")
					x.awaitRefreshes()
					c.meanwhile(x, backend)
					x.want(c.want)
				})
			})
		}
	}
}

func TestDenialWithoutQueuedMessagesDelaysNothing(t *testing.T) {
	backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
		x.phone.giveUp()
		x.send("flat/7/door")
		backend.Store(parseRules(t, ""))
		x.login("7")
		x.want("[flat/7/door]")
	})
}

func TestLastAnswersApplyOnlyToTheSameQuery(t *testing.T) {
	for name, isSame := range map[string]bool{"7": true, "12": false, "7 after a cleared cache": false} {
		t.Run("flat "+name, func(t *testing.T) {
			backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
				x.phone.giveUp()
				flat, _, isCleared := strings.Cut(name, " ")
				if isCleared {
					x.nodes[x.home].e.RefreshAccess()
				}
				x.send("news")
				backend.down.Store(true)
				x.login(flat)
				x.elapse(10 * time.Second)
				if x.phone.work(); (len(x.phone.got) > 0) != isSame {
					t.Errorf("got %q while the backend fails", x.phone.got)
				}
				backend.down.Store(false)
				x.elapse(3 * time.Second)
				x.want("[news]")
			})
		})
	}
}

func TestDeliveriesWaitWhileTheRulesOfABackendAreInvalid(t *testing.T) {
	discoveries := map[string]func(*resumeScene){
		"expired answer": func(x *resumeScene) {
			x.elapse(time.Minute)
			x.want("[]") // the marker starts the refresh, and does not wait for it
		},
		"cleared cache": func(x *resumeScene) { x.nodes[x.home].e.RefreshAccess() },
		"new login": func(x *resumeScene) {
			x.phone.giveUp()
			x.login("7")
		},
	}
	sequels := map[string]func(*resumeScene, *changingBackend){
		"nothing": func(*resumeScene, *changingBackend) {},
		"outage":  func(_ *resumeScene, backend *changingBackend) { backend.down.Store(true) },
		"outage and a new login": func(x *resumeScene, backend *changingBackend) {
			backend.down.Store(true)
			x.phone.giveUp()
			x.login("7")
		},
	}
	for discovery, discover := range discoveries {
		for sequel, follow := range sequels {
			for corrected, want := range map[string]string{allowNews: "[news marker]", "": "[marker]"} {
				t.Run(fmt.Sprintf("%s, then %s, gets %s", discovery, sequel, want), func(t *testing.T) {
					withBackend(t, "database", func(t *testing.T, x *resumeScene, backend *changingBackend) {
						backend.invalid.Store(true)
						discover(x)
						x.elapse(time.Second)
						follow(x, backend)
						x.send("news")
						x.elapse(2 * engine.BacklogWait)
						if x.phone.work(); len(x.phone.got) > 0 {
							t.Fatalf("got %q under rules that cannot be read", x.phone.got)
						}
						backend.Store(parseRules(t, corrected))
						backend.invalid.Store(false)
						backend.down.Store(false)
						x.send("marker")
						x.elapse(2 * engine.BacklogWait) // a denied message blocks the marker for a while
						if x.phone.work(); fmt.Sprint(x.phone.got) != want {
							t.Errorf("got %s after the correction, want %s", x.phone.got, want)
						}
					})
				})
			}
		}
	}
}

func TestOriginalDefaultsCauseNoQueries(t *testing.T) {
	backendKinds(t, func(t *testing.T, x *resumeScene, backend *changingBackend) {
		calls := backend.calls.Load()
		backend.Store(parseRules(t, ""))
		x.elapse(2 * time.Minute)
		for _, event := range []string{"nothing", "crash", "move"} {
			x.phone.giveUp()
			resumeEvents[event](x)
			x.login("7")
			x.send("news")
			x.want("[news]")
		}
		if x.elapse(time.Second); backend.calls.Load() != calls {
			t.Errorf("%d additional queries", backend.calls.Load()-calls)
		}
	}, withOriginalDefaults(t))
}

// While the rules are invalid, nothing may be suspended, but the copies must not be delivered either.
func TestCopiesWaitWhileTheRulesAreInvalid(t *testing.T) {
	w, file := newWorld(t), &swappedRules{}
	file.Store(parseRules(t, `{allow, all}.`))
	w.e.AddAuthorizer("file", 0, file)
	p := w.connect(packet.V5, "id")
	p.say(sub("$copy/a", 1))
	file.Store(parseRules(t, `{deny, all}.`))
	w.e.ReviseAccess(nil, w.now())
	w.e.SetImpliedFilters(func(string) []string { return []string{"a"} })
	w.send("$copy/a")
	p.wantTopics()
	file.Store(parseRules(t, `{allow, all}.`))
	w.e.ReviseAccess(file, w.now())
	testkit.Must(t, w.e.RecheckSubscriptions(t.Context()))
	p.wantTopics("$copy/a")
}

func TestDeniedWillHasAnEvent(t *testing.T) {
	w := newWorld(t)
	w.e.AddAuthorizer("file", 0, parseRules(t, `{deny, all}.`))
	var events atomic.Int32
	w.e.AddHooks("test", engine.Hooks{Happened: func(ev engine.ClientEvent) {
		if ev.Kind == engine.PublishRefused && ev.Client.ClientID == "id" && ev.Topic == "status/id" && ev.Code == packet.NotAuthorized {
			events.Add(1)
		}
	}})
	w.connect(packet.V5, "id", clean, withWill).hangUp()
	if w.commit(); events.Load() != 1 {
		t.Errorf("%d events, want 1", events.Load())
	}
}
