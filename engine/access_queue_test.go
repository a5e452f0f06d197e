package engine_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fleetScene has one node whose clients get all their rights from an unevenBackend that is asked about single topics.
type fleetScene struct {
	*testCluster
	t       *testing.T
	e       *engine.Engine
	backend *countingBackend
}

// countingBackend records the most calls that were in progress at a time.
type countingBackend struct {
	unevenBackend
	running, most atomic.Int32
}

func (s *countingBackend) AskTopic(ctx context.Context, c *engine.ClientInfo, a engine.Action, name string) (engine.Verdict, error) {
	for n, most := s.running.Add(1), s.most.Load(); n > most && !s.most.CompareAndSwap(most, n); {
		most = s.most.Load()
	}
	defer s.running.Add(-1)
	return s.unevenBackend.AskTopic(ctx, c, a, name)
}

func withFleet(t *testing.T, pool int, ttl time.Duration, test func(*fleetScene)) {
	testkit.Bubble(t, func(t *testing.T) {
		x := &fleetScene{t: t, backend: &countingBackend{pool: pool}}
		x.allow(`{allow, all}.`)
		x.testCluster = newPreparedCluster(t, 1, func(e *engine.Engine) {
			s := e.Settings()
			s.ACLCache.TTL = ttl
			testkit.Must(t, e.Configure(s))
			e.AddTopicSource("service", 0, x.backend)
			x.e = e
		})
		t.Cleanup(func() {
			x.close()
			time.Sleep(2 * time.Minute)
		})
		test(x)
	})
}

func (x *fleetScene) allow(rules string) { x.backend.rules.Store(parseRules(x.t, rules)) }

// enroll connects n clients that subscribe to news and to further filters of their own.
func (x *fleetScene) enroll(prefix string, n, filters int) (clients []*movingClient) {
	for i := range n {
		c := x.movingClient(fmt.Sprint(prefix, i))
		c.enter(0)
		c.subscribe("news", 1)
		for j := range filters {
			c.subscribe(fmt.Sprint(c.id, "/", j), 1)
			c.work()
		}
		clients = append(clients, c)
	}
	return clients
}

func (x *fleetScene) resume(clients ...*movingClient) {
	for _, c := range clients {
		c.ask(0)
		synctest.Wait()
	}
	x.quiesce()
}

func (x *fleetScene) leave(clients ...*movingClient) {
	for _, c := range clients {
		c.giveUp()
	}
	x.quiesce()
}

// elapse lets time pass for the node and the backend, and returns early once done, which may be nil, returns true.
func (x *fleetScene) elapse(d time.Duration, done func() bool) bool {
	const step = 100 * time.Millisecond
	for ; d > 0 && (done == nil || !done()); d -= step {
		time.Sleep(step)
		synctest.Wait()
		x.pass(step)
		synctest.Wait()
		for _, c := range x.guests {
			c.work()
		}
	}
	return d > 0
}

func (x *fleetScene) suspensions() int { return int(x.e.Revocations().Subscriptions) }

func haveAllNews(clients []*movingClient) func() bool {
	return func() bool {
		return !slices.ContainsFunc(clients, func(c *movingClient) bool { return len(c.got) == 0 })
	}
}

func TestRightsEndInTimeBesideOtherClients(t *testing.T) {
	for name, others := range map[string]struct{ clients, filters int }{"a fleet": {300, 0}, "large gateways": {40, 30}} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, 64, 5*time.Second, func(x *fleetScene) {
				x.enroll("other", others.clients, others.filters)
				x.enroll("withdrawn", 10, 0)
				x.allow(`{deny, {client, {re, "^withdrawn"}}, subscribe, ["#"]}. {allow, all}.`)
				x.backend.latency = 200 * time.Millisecond
				x.elapse(6*time.Second, nil)
				x.nodes[0].send("news")
				if !x.elapse(3*time.Second, func() bool { return x.suspensions() == 10 }) {
					x.t.Errorf("%d of 10 rights have ended", x.suspensions())
				}
				if most := x.backend.most.Load(); most != 32 {
					x.t.Errorf("the renewals have made %d calls at a time, want half of the pool", most)
				}
			})
		})
	}
}

func TestSuspensionsEndSoonAfterTheRepair(t *testing.T) {
	withFleet(t, 64, time.Minute, func(x *fleetScene) {
		fleet := x.enroll("device", 200, 0)
		x.leave(fleet...)
		x.allow(`{deny, all}.`)
		x.backend.latency = 500 * time.Millisecond
		x.resume(fleet...)
		x.elapse(3*time.Second, nil)
		x.allow(`{allow, all}.`)
		x.elapse(6*time.Second, nil)
		if x.nodes[0].send("news"); x.suspensions() != 200 || !x.elapse(time.Second, haveAllNews(fleet)) {
			x.t.Errorf("%d subscriptions were suspended, and some still are", x.suspensions())
		}
	})
}

func TestResumeDoesNotWaitForLargeGateways(t *testing.T) {
	withFleet(t, 16, time.Minute, func(x *fleetScene) {
		gateways, pump := x.enroll("gateway", 16, 30), x.enroll("pump", 1, 0)
		x.leave(append(gateways, pump...)...)
		x.nodes[0].send("news")
		x.backend.latency = 500 * time.Millisecond
		if x.resume(append(gateways, pump...)...); !x.elapse(2*time.Second, haveAllNews(pump)) {
			x.t.Error("the pump has not got its queue")
		}
		if most := x.backend.most.Load(); most != 12 {
			x.t.Errorf("the checks have made %d calls at a time, want three quarters of the pool", most)
		}
	})
}

func TestTimeoutsOfOtherClientsDecideNothing(t *testing.T) {
	for _, pool := range []int{8, 64} {
		for _, stuck := range []int{1, 20, 60} {
			t.Run(fmt.Sprint("pool ", pool, ", stuck ", stuck), func(t *testing.T) {
				withFleet(t, pool, time.Minute, func(x *fleetScene) {
					others, healthy, withdrawn := x.enroll("stuck", stuck, 0), x.enroll("healthy", 5, 0), x.enroll("withdrawn", 1, 0)
					all := slices.Concat(others, healthy, withdrawn)
					x.leave(all...)
					x.allow(`{deny, {client, "withdrawn0"}, subscribe, ["#"]}. {allow, all}.`)
					x.nodes[0].send("news")
					x.backend.latency = time.Second
					x.backend.hangs.Store(true)
					x.resume(all...)
					if !x.elapse(2*mistakeTimeout+time.Second, haveAllNews(healthy)) {
						x.t.Error("healthy clients have not got their queues")
					}
					if x.elapse(30*time.Second, nil); len(withdrawn[0].got) > 0 || !haveAllNews(others)() {
						x.t.Errorf("the withdrawn client has got %q; the last answers have applied to all stuck ones: %t", withdrawn[0].got, haveAllNews(others)())
					}
				})
			})
		}
	}
}

func TestFleetDoesNotWaitForOneTimeoutAfterAnother(t *testing.T) {
	withFleet(t, 64, time.Minute, func(x *fleetScene) {
		fleet := x.enroll("stuck", 500, 0)
		x.leave(fleet...)
		x.nodes[0].send("news")
		x.backend.hangs.Store(true)
		if x.resume(fleet...); !x.elapse(3*mistakeTimeout+time.Second, haveAllNews(fleet)) {
			x.t.Error("the last answers have not applied to all clients")
		}
	})
}

func TestChecksThatAreBehindRaiseAnAlarm(t *testing.T) {
	withFleet(t, 2, time.Second, func(x *fleetScene) {
		isRaised := func() bool {
			return slices.ContainsFunc(x.e.Alarms().List(), func(a engine.Alarm) bool {
				return a.ID == alarm.AccessChecksBehind.ID() && strings.Contains(a.Summary, "service")
			})
		}
		x.enroll("device", 20, 0)
		x.backend.latency = time.Second
		x.elapse(2*time.Second, nil)
		x.nodes[0].send("news")
		if x.elapse(8*time.Second, nil); isRaised() || x.e.AccessCheckDelay() != 8*time.Second {
			x.t.Errorf("after 8 s, the delay is %v, and the alarm is raised: %t", x.e.AccessCheckDelay(), isRaised())
		}
		if !x.elapse(5*time.Second, isRaised) {
			x.t.Error("no alarm")
		}
	})
}
