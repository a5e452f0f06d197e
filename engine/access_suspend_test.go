package engine_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// backlogScene has the client "device" on two nodes whose rules allow ordersAndNews.
type backlogScene struct {
	*testCluster
	t      *testing.T
	file   swappedRules
	device *movingClient
	home   int
}

// withBacklog runs a test in which the device has subscribed to orders and news/#, and has left.
func withBacklog(t *testing.T, orders string, prepare func(*engine.Engine), test func(*backlogScene)) {
	testkit.Bubble(t, func(t *testing.T) {
		x := &backlogScene{t: t}
		x.file.Store(parseRules(t, ordersAndNews))
		x.testCluster = newPreparedCluster(t, 2, func(e *engine.Engine) {
			s := e.Settings()
			s.ACLNoMatch = engine.Deny
			testkit.Must(t, e.Configure(s))
			e.AddAuthorizer("file", 0, &x.file)
			if prepare != nil {
				prepare(e)
			}
		})
		t.Cleanup(func() {
			x.close()
			time.Sleep(time.Minute)
		})
		x.device = x.movingClient("device")
		x.login()
		x.device.subscribe(orders, 2)
		x.device.subscribe("news/#", 2)
		x.device.giveUp()
		test(x)
	})
}

func (x *backlogScene) e() *engine.Engine { return x.nodes[x.home].e }

func (x *backlogScene) login() {
	x.device.enter(x.home, withToken("ann", "ann"))
	x.elapse(0)
}

func (x *backlogScene) load(rules string) {
	x.file.Store(parseRules(x.t, rules))
	for _, w := range x.nodes {
		w.e.ReviseAccess(&x.file, w.now())
		testkit.Must(x.t, w.e.RecheckSubscriptions(x.t.Context()))
	}
	x.elapse(0)
}

func (x *backlogScene) send(name string, n int) {
	x.nodes[x.home].send(slices.Repeat([]string{name}, n)...)
	x.elapse(0)
}

// elapse lets time pass, while all clients acknowledge what they get.
func (x *backlogScene) elapse(d time.Duration) {
	for ; d >= 0; d -= time.Second {
		for before := -1; before != len(x.device.got); {
			before = len(x.device.got)
			for range 3 {
				x.awaitRefreshes()
				x.quiesce()
				for _, c := range x.guests {
					if c.f != nil && !c.f.closed() && c.of == c.f.w.e {
						c.work()
					}
				}
			}
		}
		if d > 0 {
			x.pass(time.Second)
		}
	}
}

// want compares the numbers of orders and news that the device has received.
func (x *backlogScene) want(orders, news int) {
	x.t.Helper()
	count := func(prefix string) (n int) {
		for _, payload := range x.device.got {
			if strings.HasPrefix(payload, prefix) {
				n++
			}
		}
		return n
	}
	if count("orders") != orders || count("news") != news {
		x.t.Fatalf("got %d orders and %d news, want %d and %d", count("orders"), count("news"), orders, news)
	}
}

// suspend lets the device return to n orders that a typing error denies.
func (x *backlogScene) suspend(n int) {
	x.send("orders/1", n)
	x.load(typoAndNews)
	x.login()
}

func TestBacklogThatBlocksNothingStays(t *testing.T) {
	for _, isPaged := range []bool{false, true} {
		t.Run(fmt.Sprint("paged ", isPaged), func(t *testing.T) {
			if isPaged {
				forcePaging(t, 8<<10)
			}
			withBacklog(t, "orders/#", nil, func(x *backlogScene) {
				x.suspend(400)
				x.send("orders/missed", 1)
				x.elapse(5 * time.Minute)
				kept, _ := x.e().KeptBacklogOf("device")
				if x.want(0, 0); kept.Messages+kept.OnDisk != 400 || isPaged != (kept.OnDisk > 0) || !kept.DropAt.IsZero() {
					x.t.Errorf("got %+v, want 400 messages without a deadline", kept)
				}
				x.load(ordersAndNews)
				x.until("the backlog", func() bool { x.elapse(time.Second); return x.device.isDrained() })
				x.want(400, 0)
			})
		})
	}
}

func TestBacklogCountsWhatItsOwnRuleDenies(t *testing.T) {
	const secret = `{deny, all, subscribe, ["orders/secret"]}. `
	for name, rules := range map[string]string{"no match": typoAndNews, "a last deny rule": typoAndNews + " {deny, all}."} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, "orders/#", nil, func(x *backlogScene) {
				x.send("orders/1", 2)
				x.send("orders/secret", 1)
				x.load(secret + rules)
				x.login()
				if kept, _ := x.e().KeptBacklogOf("device"); kept.Messages != 3 || kept.Withheld != 1 {
					x.t.Errorf("got %+v, want 3 messages of which 1 is withheld", kept)
				}
				x.load(secret + ordersAndNews)
				x.until("the backlog", func() bool { x.elapse(time.Second); return x.device.isDrained() })
				x.want(2, 0)
			})
		})
	}
}

func TestBacklogGoesAfterItHasBlockedAnAllowedMessage(t *testing.T) {
	leave := func(x *backlogScene) {
		x.device.giveUp()
		x.quiesce()
	}
	for name, event := range map[string]func(*backlogScene){
		"nothing":   func(*backlogScene) {},
		"reconnect": func(x *backlogScene) { leave(x); x.login() },
		"crash":     func(x *backlogScene) { x.restart(0); x.login() },
		"move":      func(x *backlogScene) { leave(x); x.home = 1; x.login() },
	} {
		for _, isPaged := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", paged ", isPaged), func(t *testing.T) {
				if isPaged {
					forcePaging(t, 8<<10)
				}
				withBacklog(t, "orders/#", nil, func(x *backlogScene) {
					x.send("orders/1", 200)
					x.send("news/1", 1) // with paging, only a search of the pages finds it
					x.suspend(200)
					x.elapse(10 * time.Second)
					event(x)
					x.elapse(4 * time.Second)
					if s, _ := x.e().Session("device"); !s.AwaitsAccess {
						x.t.Error("the session does not report the wait")
					}
					x.want(0, 0)
					x.elapse(3 * time.Second)
					x.until("the end of the queue", func() bool { x.elapse(time.Second); return x.device.isDrained() })
					if s, _ := x.e().Session("device"); s.QueueDropped != 400 {
						x.t.Errorf("%d messages are counted as dropped, want 400", s.QueueDropped)
					}
					x.load(ordersAndNews)
					x.want(0, 1)
					all := x.e().Alarms().List()
					i := slices.IndexFunc(all, func(a engine.Alarm) bool { return a.ID == alarm.BacklogDenied.ID() })
					if i < 0 || !strings.Contains(all[i].Summary, `"device"`) || !strings.Contains(all[i].Summary, "no rule allows the filter") {
						x.t.Errorf("got the alarms %v, want one that names the client and the rule", all)
					}
				})
			})
		}
	}
}

func TestBacklogStaysWhileItsClientIsOffline(t *testing.T) {
	withBacklog(t, "orders/#", nil, func(x *backlogScene) {
		x.suspend(3)
		x.send("news/1", 1)
		x.device.giveUp()
		x.elapse(time.Minute)

		// The correction has ended the wait, so a second mistake gets its own.
		x.load(ordersAndNews)
		x.load(typoAndNews)
		x.login()
		x.elapse(10 * time.Second)
		x.load(ordersAndNews)
		x.want(3, 1)
	})
}

func TestNewDenialExtendsTheWait(t *testing.T) {
	withBacklog(t, "orders/#", nil, func(x *backlogScene) {
		x.load(`{allow, all}.`)
		x.login()
		x.device.subscribe("other", 1)
		x.load(`{allow, all, subscribe, ["orders/#", "news/#", "other"]}.`)
		x.device.giveUp()
		x.send("other", 1)
		x.send("orders/1", 3)
		x.load(ordersAndNews)
		x.login()
		x.send("news/1", 1)
		x.elapse(14 * time.Second)
		x.load(typoAndNews)
		x.elapse(2 * time.Second)
		x.load(ordersAndNews)
		x.elapse(engine.BacklogWait)
		x.want(3, 1)
	})
}

func TestLateReturnExtendsTheWaitOnce(t *testing.T) {
	for name, event := range map[string]func(*backlogScene){
		"reconnect": func(*backlogScene) {},
		"crash":     func(x *backlogScene) { x.restart(0) },
		"move":      func(x *backlogScene) { x.home = 1 - x.home },
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, "orders/#", nil, func(x *backlogScene) {
				x.load(progressRules(true, 2))
				x.login()
				x.device.subscribe("extra/0", 1)
				x.device.subscribe("extra/1", 1)
				x.device.giveUp()
				x.send("orders/1", 3)
				x.send("news/1", 1)
				x.load(progressRules(false, 2))
				x.login()
				returnLate := func(extras int) {
					x.device.giveUp()
					x.elapse(2*engine.BacklogWait + time.Second)
					x.load(progressRules(false, extras))
					event(x)
					x.login()
				}
				returnLate(1)
				x.elapse(engine.BacklogWait - 2*time.Second)
				x.want(0, 0)
				returnLate(0)
				x.elapse(2 * time.Second)
				x.want(0, 1)
			})
		})
	}
}

func TestNewDenyRuleThatDiscardsRaisesTheAlarm(t *testing.T) {
	const hidden = `{deny, all, subscribe, ["orders/1"]}.` + ordersAndNews
	for name, c := range map[string]struct {
		filter, before string
		event          func(*backlogScene)
		raises         bool
	}{
		"a new rule":                   {"orders/#", ordersAndNews, func(*backlogScene) {}, true},
		"a new rule for a share group": {"$share/g/orders/#", ordersAndNews, func(*backlogScene) {}, true},
		"a permanent rule":             {"orders/#", hidden, func(*backlogScene) {}, false},
		"a restart":                    {"orders/#", hidden, func(x *backlogScene) { x.restart(0) }, false},
		"a restart and a move":         {"orders/#", hidden, func(x *backlogScene) { x.restart(0); x.home = 1 }, false},
	} {
		for _, isPaged := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", paged ", isPaged), func(t *testing.T) {
				if isPaged {
					forcePaging(t, 8<<10)
				}
				withBacklog(t, c.filter, nil, func(x *backlogScene) {
					x.load(c.before)
					x.login()
					x.device.giveUp()
					x.quiesce()
					c.event(x)
					x.send("orders/2", 100)
					x.send("orders/1", 100)
					x.load(hidden)
					x.device.enter(x.home, withToken("ann", "ann"))
					x.load(hidden) // a second check while the backlog lasts
					x.until("the end of the queue", func() bool { x.elapse(time.Second); return x.device.isDrained() })
					x.want(100, 0)
					all := x.e().Alarms().List()
					i := slices.IndexFunc(all, func(a engine.Alarm) bool { return a.ID == alarm.BacklogDenied.ID() })
					isNamed := i >= 0 && strings.Contains(all[i].Summary, `"device"`) && strings.Contains(all[i].Summary, "denied by: file")
					if isRaised := i >= 0; isRaised != c.raises || isNamed != c.raises {
						x.t.Errorf("got the alarms %v, want one that names the client and the rule: %t", all, c.raises)
					}
				})
			})
		}
	}
}

func TestLimitEndsTheWait(t *testing.T) {
	for _, refuses := range []bool{false, true} {
		for _, state := range []string{"connected", "offline", "restored"} {
			t.Run(fmt.Sprint(state, ", refuses ", refuses), func(t *testing.T) {
				withBacklog(t, "orders/#", func(e *engine.Engine) {
					z, _ := e.Zone(engine.DefaultZoneName)
					z.MaxQueueLen, z.RefuseWhenFull = 10, refuses
					testkit.Must(t, e.SetZone(engine.DefaultZoneName, z))
				}, func(x *backlogScene) {
					x.suspend(8)
					if state != "connected" {
						x.device.giveUp()
						x.quiesce()
					}
					if state == "restored" {
						x.restart(0)
					}
					x.send("news/1", 1)
					if kept, _ := x.e().KeptBacklogOf("device"); kept.Messages != 8 {
						x.t.Errorf("%d messages are kept in a queue that is not yet full, want 8", kept.Messages)
					}
					x.send("news/1", 9)
					if state != "connected" {
						x.login()
					}
					x.want(0, 10)
				})
			})
		}
	}
}

func TestReleaseDoesNotWaitBehindAKeptMessage(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.connect(packet.V5, "id")
		p.say(sub("orders/#", 1), sub("news/#", 2))
		w.connect(packet.V5, "publisher", clean).say(pub("orders/1", "x", 1, 1), pub("news/1", "y", 2, 2))
		w.commit()
		p.say(ack(packet.TypePubrec, 2))
		w.commit()
		p.hangUp()
		w.tighten(typoAndNews+`{deny, all}.`, w.now().Add(time.Second))
		p = w.connect(packet.V5, "id")
		w.commit()
		p.want("CONNACK 0x0 true", "PUBREL #2")
		engine.StopPager(w.e)
	})
}

func TestKeptJobsGoToAnotherMember(t *testing.T) {
	for _, hasOther := range []bool{false, true} {
		t.Run(fmt.Sprint("another member ", hasOther), func(t *testing.T) {
			withBacklog(t, "$share/g/orders/#", nil, func(x *backlogScene) {
				x.send("orders/1", 20)
				x.load(`{allow, {client, "other"}, subscribe, ["orders/#"]}.` + typoAndNews)
				other := x.movingClient("other")
				if x.login(); hasOther {
					other.enter(0)
					other.subscribe("$share/g/orders/#", 1)
					x.until("the jobs", func() bool { x.elapse(0); return len(other.got) == 20 })
				}
				x.elapse(time.Minute)
				x.load(ordersAndNews)
				x.want(20-len(other.got), 0)
			})
		})
	}
}

// A service that is asked about single topics lists no rules, so only the suspended subscription says that its messages are denied.
func TestKeptBacklogGoesWithItsSubscriptionAndItsUser(t *testing.T) {
	for name, event := range map[string]func(*backlogScene, *changingBackend){
		"unsubscribe": func(x *backlogScene, _ *changingBackend) {
			x.device.f.say(&packet.Unsubscribe{PacketID: 9, Filters: []string{"orders/#"}})
		},
		"unsubscribe through the API": func(x *backlogScene, _ *changingBackend) {
			x.device.giveUp()
			x.quiesce()
			x.restart(0)
			testkit.Must(x.t, x.e().Unsubscribe("device", "orders/#"))
			x.login()
		},
		"another user who may read it": func(x *backlogScene, service *changingBackend) {
			service.Store(parseRules(t, `{allow, {user, "bob"}, subscribe, ["orders/#"]}.`+typoAndNews+`{deny, all}.`))
			x.device.enter(0, withToken("bob", "bob"))
		},
	} {
		for _, isPaged := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", paged ", isPaged), func(t *testing.T) {
				if isPaged {
					forcePaging(t, 8<<10)
				}
				service := &changingBackend{onFailure: engine.Deny}
				service.Store(parseRules(t, ordersAndNews))
				withBacklog(t, "orders/#", func(e *engine.Engine) {
					s := e.Settings()
					s.ACLNoMatch = engine.Allow
					z, _ := e.Zone(engine.DefaultZoneName)
					z.RejectOtherUser = false
					testkit.Must(t, errors.Join(e.Configure(s), e.SetZone(engine.DefaultZoneName, z)))
					e.AddTopicSource("service", 1, service)
				}, func(x *backlogScene) {
					service.Store(parseRules(t, typoAndNews+`{deny, all}.`))
					x.suspend(200)
					x.send("news/1", 1)
					event(x, service)
					x.until("the end of the queue", func() bool { x.elapse(0); x.pass(time.Millisecond); return x.device.isDrained() })
					x.want(0, 1)
				})
			})
		}
	}
}
