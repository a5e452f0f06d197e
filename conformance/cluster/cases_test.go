//go:build linux && integration

package cluster

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node without replication returns with an empty disk, while the clients of the other nodes continue.
func TestLostDisk(t *testing.T) {
	w := build(t, 3, command(t), 20*time.Millisecond, map[string]string{
		// A busy machine must not make a SUBACK overtake its route.
		"cluster.link.suback_wait": "20s", "cluster.heartbeat": "2s",
	})
	w.must(t, w.open())
	w.must(t, w.acked(500))
	w.must(t, w.wiped())
	w.must(t, w.subscriptions(10))
	w.settle()
	w.metadata.check()
	w.enough(t, "a node that has lost its disk", 500)
}

// The simulation loses large writes. This test loses large packets, which TCP then retransmits.
func TestWrongMTU(t *testing.T) {
	testkit.SkipInMergeCheck(t)
	r := buildLossRun(t, 3, 3, nil)
	leader, err := r.leader(r.nodes[0])
	r.must(t, err)
	ends, began := r.others(leader), time.Now()
	r.must(t, r.net.Filter(r.between(ends[:1], ends[1:], realcluster.DropLarge)))
	var aside *node
	r.must(t, r.poll("one end steps aside", restoreWithin, func() (bool, string) {
		for _, aside = range ends {
			if a, err := aside.call("GET", "/readyz", nil); err == nil && strings.Contains(a.Body, "stepped aside") {
				return true, ""
			}
		}
		return false, "neither has"
	}))
	t.Logf("%s has stepped aside after %v", aside.Name, time.Since(began).Round(time.Second))
	r.avoided.Store(aside)
	r.must(t, r.acked(4000)) // this takes longer than a node needs to return
	if aside.Get("/readyz", nil) == nil {
		t.Errorf("%s has returned although its link is still broken", aside.Name)
	}
	r.must(t, r.net.Heal())
	r.must(t, r.awaitRestored())
	r.avoided.Store(nil)
	r.countAdoptions("with a wrong MTU", func(n *node) bool { return n == aside })
	r.finish(t)
}

// subscriptions subscribes so many times through nodes by chance and publishes at once through another.
func (w *world) subscriptions(times int) error {
	ctx, cancel := context.WithTimeout(w.ctx, 4*load.Timeout)
	defer cancel()
	var subs, pubs []*load.Conn
	for i, n := range w.nodes {
		for _, list := range []*[]*load.Conn{&subs, &pubs} {
			c, err := n.connect(load.Hello{ID: fmt.Sprintf("quick-%d-%d", i, len(subs)-len(pubs)), Clean: true})
			if err != nil {
				return err
			}
			defer c.Close()
			*list = append(*list, c)
		}
	}
	for range times {
		i := w.random.IntN(len(subs))
		k := (i + 1 + w.random.IntN(len(subs)-1)) % len(subs)
		w.probes++
		topic := fmt.Sprint("quick/", w.probes)
		if err := subscribe(subs[i], topic, 1); err != nil {
			return err
		}
		if err := pubs[k].Publish(topic, "at once", false); err != nil {
			return err
		}
		short, cancel := context.WithTimeout(ctx, agreeWithin/3)
		p, err := subs[i].Await(short)
		cancel()
		if err != nil {
			w.ledger.Broken("G1: %s had answered SUBSCRIBE to %s, and what %s acknowledged after that has not come: %v", w.nodes[i].Name, topic, w.nodes[k].Name, err)
			return nil
		}
		if p.Type != wire.TypePublish || p.Topic != topic {
			return fmt.Errorf("%s: packet of type %d on %s", w.nodes[i].Name, p.Type, p.Topic)
		}
		if err := subs[i].Acknowledge(p); err != nil {
			return err
		}
	}
	return nil
}

// wiped takes a node's disk away, with the sessions of its clients, and starts it again under its name, while clients of the others go on.
// What is owed to its own clients is settled before, and share groups with members there are given up.
func (w *world) wiped() error {
	n := w.nodes[1+w.random.IntN(len(w.nodes)-1)]
	c := w.groups[w.index(n)]
	if err := w.retire(c); err != nil {
		return err
	}
	if err := w.acked(50); err != nil {
		return err
	}
	if err := w.avoid(n); err != nil { // sessions of others do not die with it
		return err
	}
	if err := w.pauseRoaming(); err != nil { // nor what is on its way to them through it
		return err
	}
	n.kill()
	w.roamingPaused.Store(false)
	if err := n.Wipe(); err != nil {
		return err
	}
	w.rest(w.randomDuration(0, 2*time.Second))
	if err := n.start(); err != nil {
		return err
	}
	if err := w.awaitRecovery("a node has lost its disk", &faultSubscribers{topic: "new/wiped"}); err != nil {
		return err
	}
	if v, err := voters(n); err != nil || v != len(w.nodes) {
		if err := w.poll("it votes again", load.Timeout, func() (bool, string) {
			v, err := voters(n)
			return err == nil && v == len(w.nodes), fmt.Sprint(v, err)
		}); err != nil {
			return err
		}
	}
	w.avoided.Store(nil)
	fresh := &clientGroup{node: n}
	w.groups[w.index(n)] = fresh
	fresh.publisher(w, "again", 5, 8, 20*time.Millisecond)
	fresh.late = fresh.subscriber(w, "again-late", 4, 2, "t/p1a/")
	fresh.subscriber(w, "again-all", 5, 2, "t/")
	if err := w.subscribe(fresh); err != nil {
		return err
	}
	w.publish(fresh)
	return w.acked(50)
}

// shun has no client that roams be at a node, from now on.
func (w *world) avoid(n *node) error {
	w.avoided.Store(n)
	for _, s := range w.roamers {
		// One that is nowhere may have chosen that node a moment ago. Who is elsewhere chooses anew.
		err := w.poll(s.ID+" has left "+n.Name, 2*load.Timeout, func() (bool, string) {
			at := s.Where()
			if at == n.MQTT {
				s.Move()
			}
			return at != "" && at != n.MQTT, at
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retire lets the clients of a node have what they are owed, and ends them.
func (w *world) retire(c *clientGroup) error {
	for _, p := range c.publishers {
		p.Drain()
	}
	c.late.Come()
	for _, p := range c.publishers {
		if err := w.poll(p.ID+" has ended", load.Timeout, func() (bool, string) { return p.Over(), "" }); err != nil {
			return err
		}
	}
	if err := w.mark(); err != nil {
		return err
	}
	var rest []*load.Audience
	for _, a := range w.audiences {
		own := false
		for _, s := range c.subscribers {
			own = own || s.Audience == a
		}
		if !own {
			rest = append(rest, a)
			continue
		}
		if a.Shared {
			continue
		}
		// Others go on, so what was sent a moment ago may be on its way. All that is missing now has to come.
		missing, _ := w.ledger.Missing(a, math.MaxInt)
		if testkit.Poll(context.Background(), load.Timeout, testkit.Check(func() bool {
			still, _ := w.ledger.Missing(a, math.MaxInt)
			missing = slices.DeleteFunc(missing, func(x string) bool { return !slices.Contains(still, x) })
			return len(missing) == 0
		})) != nil {
			w.ledger.Broken("%s: %d messages that were acknowledged are lost: %s", a.Name, len(missing), strings.Join(missing, ", "))
		}
	}
	w.audiences = rest
	for _, s := range c.subscribers {
		s.Go()
	}
	return nil
}
