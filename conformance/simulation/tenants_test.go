package simulation

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// In these scenarios, two tenants use the same client IDs, topics and group names on all nodes. Each has a stream with a roaming reader, and
// share groups whose members come and go. There is never more than one fault, so each tenant's ledger judges it without any allowance.

var loadedTenants = []struct {
	name string
	port uint16
}{{"north", 1885}, {"south", 1886}}

var strategies = []string{"random", "round_robin", "local", "sticky", "hash", "hash_topic"}

var tenantSteps = []step{
	(*world).restart, (*world).drain, (*world).exchange, (*world).loseDisk, (*world).strikeBriefly, (*world).strikeBriefly, (*world).losePackets,
	func(w *world, m *machine) { w.suffer((*world).loseLargePackets, m, 25*time.Second) },
}

// loseLargePackets gives the path between two nodes a wrong MTU. It counts as a partition, for which no failover is promised, because it
// has no effect until a large packet is sent.
func (w *world) loseLargePackets(m *machine) func() {
	peer := pick(w.random, without(w.members, m))
	isBetween := func(from, to netip.Addr) bool { return m.isEndOf(from, to) && peer.isEndOf(from, to) }
	return w.breakLinks(partition, m, "loses large packets with "+peer.String(), simnet.Path{MaxPacket: 1450}, isBetween)
}

// The two streams are on different nodes, so the two restarts move at least one.
func TestTenantsThroughRestartsAndCrash(t *testing.T) {
	simulateTenants(t, testkit.RandomSeed(t), func(w *world, take func(step, *machine)) {
		take((*world).restart, w.members[0])
		take((*world).restart, w.members[1])
		take((*world).strikeBriefly, w.members[2])
	})
}

// This runs for every fourth seed of -scenarios.
func TestRandomTenants(t *testing.T) {
	if *scenarios == 0 {
		t.Skip("it needs -scenarios")
	}
	for seed := *firstSeed; seed < *firstSeed+*scenarios; seed += 4 {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			simulateTenants(t, seed, func(w *world, take func(step, *machine)) {
				for range 5 {
					take(pick(w.random, tenantSteps), pick(w.random, w.members))
				}
			})
		})
	}
}

// simulateTenants runs a script with the load of the tenants. take has group members leave during a step, and waits for the cluster to recover.
func simulateTenants(t *testing.T, seed uint64, script func(w *world, take func(step, *machine))) {
	random := testkit.Random(seed)
	x := plainMix(map[string]string{
		"broker.shared_subscription_groups": fmt.Sprintf("exact=%s,repeatable=%s", pick(random, strategies), pick(random, strategies)),
	})
	x.devices, x.padding = 1, 1 // the padding rules out slow links, which could not carry this load
	x.briefFaults = []fault{(*world).falter, (*world).falterWithSlowGuest, (*world).bounce}
	for _, tenant := range loadedTenants {
		listener := "listener.tcp." + tenant.name
		x.settings[listener], x.settings[listener+".tenant"] = fmt.Sprint("0.0.0.0:", tenant.port), tenant.name
	}
	simulateWith(t, seed, x, func(w *world) {
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		var loads []*tenantLoad
		for _, tenant := range loadedTenants {
			loads = append(loads, w.startTenant(ctx, tenant.name, tenant.port))
		}
		script(w, func(s step, m *machine) {
			var departures sync.WaitGroup
			for _, l := range loads {
				l.turnOver(&departures)
			}
			s(w, m)
			departures.Wait()
			w.awaitSettled()
		})
		for _, l := range loads {
			l.finish()
		}
	})
}

// A tenantLoad is the clients of one tenant.
type tenantLoad struct {
	w      *world
	ctx    context.Context
	name   string
	port   uint16
	ledger *load.Ledger

	publishers []*load.Publisher
	publishing sync.WaitGroup
	audiences  []*load.Audience
	exact      *load.Audience     // the share group with QoS 2
	members    []*load.Subscriber // those that never leave for good
	turns      int
}

func (w *world) startTenant(ctx context.Context, name string, port uint16) *tenantLoad {
	l := &tenantLoad{w: w, ctx: ctx, name: name, port: port, ledger: load.NewLedger()}
	l.ledger.ForbidRefusals = true
	w.command(w.members[0], "tenants", "add", name, "--max-storage", "64MB")
	w.command(w.members[0], "streams", "add", name, "$tenant/"+name+"/t/#", "--max-size", "16MB")
	time.Sleep(spreadTime)

	subscribe := func(id, filter string, x load.Interest, shared bool) *load.Subscriber {
		a := load.NewAudience(id, shared)
		a.Filters, l.audiences = []*load.Interest{&x}, append(l.audiences, a)
		return l.subscribe(id, filter, a, &x)
	}
	subscribe("listener", "t/#", load.Interest{Prefix: "t/", QoS: 2}, false)
	subscribe("reader", "$replay/all/t/#", load.Interest{Prefix: "t/", QoS: 2, MinQoS: 2}, false)
	l.members = []*load.Subscriber{
		subscribe("exact", "$share/exact/t/#", load.Interest{Prefix: "t/", QoS: 2}, true),
		subscribe("repeatable", "$share/repeatable/t/#", load.Interest{Prefix: "t/", QoS: 1}, true),
	}
	l.exact = l.members[0].Audience
	for i := range 2 {
		p := &load.Publisher{
			ID: fmt.Sprint("sensor", i), Login: w.login(), Version: wire.Version(4 + i), Window: 4, Pause: 400 * time.Millisecond,
			Ledger: l.ledger, Roam: l.newBalancer(), Random: w.devices.newRandom(),
		}
		for qos := byte(1); qos <= 2; qos++ { // the other tenant's ledger does not know these names
			s := l.ledger.Stream(fmt.Sprint(name, "-", p.ID, "-", qos), fmt.Sprint("t/", p.ID, "/", qos), qos, load.Ordinary)
			p.Sources = append(p.Sources, load.Source{Stream: s, Weight: 1})
		}
		l.publishers = append(l.publishers, p)
		l.publishing.Go(func() { p.Run(ctx) })
	}
	return l
}

// newBalancer returns the function with which one client chooses a node, after a pause.
func (l *tenantLoad) newBalancer() func() string {
	random := l.w.devices.newRandom()
	return func() string {
		periodic.Sleep(l.ctx, between(random, 0, rushTime))
		if m := l.w.balance(random, false); m != nil {
			return m.Address(l.port)
		}
		return ""
	}
}

// subscribe starts a persistent client that changes its node every few seconds. Its small window lets messages queue up.
func (l *tenantLoad) subscribe(id, filter string, a *load.Audience, x *load.Interest) *load.Subscriber {
	s := &load.Subscriber{
		ID: id, Login: l.w.login(), Version: 5, Window: 2, DropAfter: 20 + l.w.random.IntN(40),
		Audience: a, Filters: []*load.Filter{{Name: filter, Interest: x}}, Ledger: l.ledger, Roam: l.newBalancer(),
	}
	s.Prepare()
	s.Come()
	l.w.background.Go(func() { s.Run(l.ctx) })
	ctx, cancel := context.WithTimeout(l.ctx, stepTimeout)
	defer cancel()
	if err := s.Settled(ctx); err != nil {
		l.w.t.Fatalf("tenant %s: %v\n%s", l.name, err, l.ledger.Verdict())
	}
	return s
}

// turnOver adds a member to each group. Within the next seconds, one of them unsubscribes, the other one ends its session with
// unacknowledged messages, and a permanent member goes offline for a while.
func (l *tenantLoad) turnOver(departures *sync.WaitGroup) {
	w := l.w
	l.turns++
	soon := func(f func()) {
		delay := between(w.random, 0, 3*time.Second)
		departures.Go(func() {
			time.Sleep(delay)
			f()
		})
	}
	temporary := l.subscribe(fmt.Sprint("temporary", l.turns), "$share/exact/t/#", l.exact, &load.Interest{Prefix: "t/", QoS: 2})
	hello, balance := load.Hello{ID: fmt.Sprint("stuck", l.turns), Login: w.login(), Window: 2}, l.newBalancer()
	w.await(hello.ID+" subscribes", func() error {
		c, _, err := load.Connect(balance(), 5, hello)
		if err != nil {
			return err
		}
		for err = c.Write(load.SubscribeBytes(5, 1, "$share/repeatable/t/#", 1)); err == nil; { // a message may precede the SUBACK
			var p *wire.Packet
			if p, err = c.Read(); err == nil && p.Type == wire.TypeSuback {
				return nil // the client reads nothing further
			}
		}
		return err
	})
	time.Sleep(time.Second)

	soon(func() { temporary.Abandon(temporary.Filters[0]) })
	soon(func() {
		hello.Clean = true
		if err := testkit.Poll(l.ctx, stepTimeout, func() error {
			c, _, err := load.Connect(balance(), 5, hello)
			if err != nil {
				return err
			}
			return c.Bye()
		}); err != nil {
			l.ledger.Broken("%s cannot end its session: %v", hello.ID, err)
		}
	})
	absent := pick(w.random, l.members)
	soon(func() {
		absent.Go()
		time.Sleep(2 * time.Second)
		absent.Come()
	})
}

// finish stops the publishers, and requires that all of their messages arrive.
func (l *tenantLoad) finish() {
	l.ledger.Drain(l.publishers, &l.publishing)
	l.w.awaitCalm()
	l.ledger.AwaitDeliveries(l.audiences, time.Now(), time.Now().Add(deliveryTime))
	if acked, _ := l.ledger.Counts(); acked < 20 {
		l.ledger.Broken("only %d messages were acknowledged", acked)
	}
	if verdict := l.ledger.Verdict(); verdict != "" {
		l.w.t.Errorf("tenant %s:\n%s", l.name, verdict)
	}
}
