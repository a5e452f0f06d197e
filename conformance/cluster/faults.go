//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// fault is something that happens to a cluster of three or five nodes under load, and is over when it returns.
type fault struct {
	name     string
	restarts bool // processes: the figures of those that come after say nothing about growth
	do       func(w *world, f *faultRun) error
}

// happening is what is known of a fault while it lasts.
type faultRun struct {
	faultSubscribers faultSubscribers
	steady           map[*node][]int // connections of the clients that have to stay
	beat             time.Duration
}

// faults are all that can be done to a cluster that stays one.
var faults = []fault{
	{"kill -9 of the leader", true, func(w *world, f *faultRun) error {
		n, err := w.leader(w.randomNode())
		if err != nil {
			return err
		}
		return w.killAndRestart(f, n, w.randomDuration(0, 1500*time.Millisecond))
	}},
	{"kill -9 of a follower", true, func(w *world, f *faultRun) error {
		n, err := w.follower()
		if err != nil {
			return err
		}
		return w.killAndRestart(f, n, w.randomDuration(0, 1500*time.Millisecond))
	}},
	{"kill -9 of a node, away until it counts as down", true, func(w *world, f *faultRun) error {
		return w.killAndRestart(f, w.randomNode(), 4*f.beat+w.randomDuration(0, time.Second))
	}},
	{"kill -9 of a node whose clients leave wills", true, func(w *world, f *faultRun) error {
		return w.killWithWills(f, 0)
	}},
	{"kill -9 of a node whose clients leave wills, away until it counts as down", true, func(w *world, f *faultRun) error {
		return w.killWithWills(f, 4*f.beat+w.randomDuration(0, time.Second))
	}},
	{"kill -9 of the node that a session comes from", true, func(w *world, f *faultRun) error {
		return w.killDuringMove(f, func(_ *load.Subscriber, from, _ *node) *node { return from })
	}},
	{"kill -9 of the owner of the shard of a client that moves", true, func(w *world, f *faultRun) error {
		return w.killDuringMove(f, func(_ *load.Subscriber, _, owner *node) *node { return owner })
	}},
	{"kill -9 of a node while a session moves", true, func(w *world, f *faultRun) error {
		return w.killDuringMove(f, func(_ *load.Subscriber, _, _ *node) *node { return w.randomNode() })
	}},
	{"kill -9 during the start", true, func(w *world, f *faultRun) error {
		n := w.randomNode()
		n.kill()
		for range 2 {
			if err := n.begin(); err != nil {
				return err
			}
			time.Sleep(w.randomDuration(0, 400*time.Millisecond)) // the instant of the kill
			n.kill()
		}
		return n.start()
	}},
	{"a pause of the leader", false, func(w *world, f *faultRun) error {
		n, err := w.leader(w.randomNode())
		if err != nil {
			return err
		}
		return w.pauseNode(f, n, w.randomDuration(f.beat/2, 2*f.beat))
	}},
	{"a pause of the leader until it counts as down", false, func(w *world, f *faultRun) error {
		n, err := w.leader(w.randomNode())
		if err != nil {
			return err
		}
		return w.pauseNode(f, n, 5*f.beat+w.randomDuration(0, time.Second))
	}},
	{"a pause of a follower until it counts as down", false, func(w *world, f *faultRun) error {
		n, err := w.follower()
		if err != nil {
			return err
		}
		return w.pauseNode(f, n, 5*f.beat+w.randomDuration(0, time.Second))
	}},
	{"a partition with the leader in the minority", false, func(w *world, f *faultRun) error {
		n, err := w.leader(w.randomNode())
		if err != nil {
			return err
		}
		return w.partition(f, n)
	}},
	{"a partition with followers in the minority", false, func(w *world, f *faultRun) error {
		n, err := w.leader(w.randomNode())
		if err != nil {
			return err
		}
		return w.partition(f, w.others(n)[:(len(w.nodes)-1)/2]...)
	}},
	{"a partition with everybody alone", false, func(w *world, f *faultRun) error {
		if err := w.net.filter(w.between(w.nodes, w.nodes, drop)); err != nil {
			return err
		}
		return w.checkPartition(f, w.nodes, nil)
	}},
	{"a leader that is not heard", false, func(w *world, f *faultRun) error { return w.oneWay(f, true) }},
	{"a leader that does not hear", false, func(w *world, f *faultRun) error { return w.oneWay(f, false) }},
	{"a partition that comes and goes", false, func(w *world, f *faultRun) error {
		for i := range 8 {
			a := w.randomNode()
			b := w.others(a)[w.random.IntN(len(w.nodes)-1)]
			filter := []string{drop, reject}[i%2]
			if err := w.net.filter(w.between([]*node{a}, []*node{b}, filter)); err != nil {
				return err
			}
			w.rest(w.randomDuration(50*time.Millisecond, 1500*time.Millisecond))
			if err := w.net.heal(); err != nil {
				return err
			}
			w.rest(w.randomDuration(20*time.Millisecond, 500*time.Millisecond))
		}
		return nil
	}},
	{"connections that are reset", false, func(w *world, f *faultRun) error {
		for range 5 {
			if err := w.net.filter(w.between(w.nodes, w.nodes, reject)); err != nil {
				return err
			}
			w.rest(w.randomDuration(20*time.Millisecond, 200*time.Millisecond))
			if err := w.net.heal(); err != nil {
				return err
			}
			w.rest(w.randomDuration(200*time.Millisecond, 900*time.Millisecond))
		}
		return nil
	}},
	{"loss of packets", false, func(w *world, f *faultRun) error {
		if err := w.net.filter(w.between(w.nodes, w.nodes, lose(5+w.random.IntN(20)))); err != nil {
			return err
		}
		w.rest(4 * time.Second)
		return w.net.heal()
	}},
	{"links that are open at one end only", true, func(w *world, f *faultRun) error {
		n := w.randomNode()
		if err := w.net.filter(w.between([]*node{n}, w.others(n), drop)); err != nil {
			return err
		}
		n.kill() // nobody is told
		if err := f.faultSubscribers.subscribe(w); err != nil {
			return err
		}
		if err := n.start(); err != nil {
			return err
		}
		w.rest(w.randomDuration(0, time.Second))
		return w.net.heal()
	}},
	{"a restart of one node after the other", true, func(w *world, f *faultRun) error {
		for _, n := range w.nodes {
			if err := n.stop(); err != nil {
				w.ledger.Broken("%v", err)
			}
			if err := n.start(); err != nil {
				return err
			}
			if err := w.awaitFormed(w.nodes); err != nil {
				return err
			}
		}
		return nil
	}},
	{"a restart of all nodes with gaps", true, func(w *world, f *faultRun) error {
		return w.restartAll(w.random.Perm(len(w.nodes)))
	}},
}

// chance is a time between two.
func (w *world) randomDuration(from, to time.Duration) time.Duration {
	return from + time.Duration(w.random.Int64N(int64(to-from)))
}

// suffer has a fault happen under load, and checks what has to hold afterwards.
func (w *world) inject(f fault, beat time.Duration) error {
	if err := w.acked(50 + w.random.IntN(100)); err != nil {
		return fmt.Errorf("before %s: %w", f.name, err)
	}
	if err := w.awaitClients(); err != nil {
		return fmt.Errorf("before %s: %w", f.name, err)
	}
	if !w.roamDuringFaults {
		if err := w.pauseRoaming(); err != nil {
			return fmt.Errorf("before %s: %w", f.name, err)
		}
		defer w.roamingPaused.Store(false)
	}
	h := &faultRun{beat: beat, faultSubscribers: faultSubscribers{topic: fmt.Sprint("new/", w.random.Uint32())}, steady: w.connectCounts()}
	defer h.faultSubscribers.close()
	if err := f.do(w, h); err != nil {
		return fmt.Errorf("%s: %w", f.name, err)
	}
	if !f.restarts {
		w.checkConnections(f.name, h.steady)
	}
	if err := w.awaitRecovery(f.name, &h.faultSubscribers); err != nil {
		return err
	}
	if err := w.acked(50); err != nil {
		return fmt.Errorf("after %s: %w", f.name, err)
	}
	return nil
}

// newcomers are clients that have subscribed while a fault lasted, on every node that took them in: everything has to reach them after it.
type faultSubscribers struct {
	topic string
	ends  []*load.Conn
}

func (x *faultSubscribers) subscribe(w *world) error {
	for _, n := range w.nodes {
		if !n.isResponsive() {
			continue
		}
		c, _, err := load.Connect(n.mqtt(), 5, load.Hello{ID: "newcomer-" + n.ip, Clean: true})
		if err != nil {
			return fmt.Errorf("%s takes no new client: %w", n.name, err)
		}
		x.ends = append(x.ends, c)
		if err := c.Subscribe(x.topic, 1); err != nil {
			return err
		}
	}
	return nil
}

func (x *faultSubscribers) checkDelivery(w *world) error {
	if len(x.ends) == 0 { // then they come now
		if err := x.subscribe(w); err != nil {
			return err
		}
	}
	return w.awaitDelivery(x.topic, x.ends)
}

func (x *faultSubscribers) close() {
	for _, c := range x.ends {
		_ = c.Close() // it has served
	}
}

// die kills a node and starts it again after a while.
func (w *world) killAndRestart(f *faultRun, n *node, downtime time.Duration) error {
	n.kill()
	if err := f.faultSubscribers.subscribe(w); err != nil {
		return err
	}
	w.rest(downtime)
	return n.start()
}

// moving has clients go elsewhere, and kills a node in the midst of it: from is where the client was, owner decides where it is.
func (w *world) killDuringMove(f *faultRun, victim func(s *load.Subscriber, from, owner *node) *node) error {
	for _, s := range w.roamers {
		at := s.At()
		from := w.nodes[max(0, slices.IndexFunc(w.nodes, func(n *node) bool { return n.mqtt() == at }))]
		owner, err := w.owner(s.ID)
		if err != nil {
			return err
		}
		n := victim(s, from, owner)
		s.Move()
		time.Sleep(w.randomDuration(0, 40*time.Millisecond)) // the instant of the kill
		n.kill()
		w.rest(w.randomDuration(0, 4*f.beat))
		if err := n.start(); err != nil {
			return err
		}
		if err := w.awaitFormed(w.nodes); err != nil {
			return err
		}
	}
	return nil
}

// owner is the node that decides where a client is, of those that are all up.
func (w *world) owner(clientID string) (*node, error) {
	s, err := w.randomNode().status()
	if err != nil {
		return nil, err
	}
	var ids []string
	names := map[string]string{}
	for _, m := range s.Members {
		ids = append(ids, m.Id)
		names[m.Id] = m.Name
	}
	name := names[cluster.Owner(clientID, ids...)]
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.name == name }); i >= 0 {
		return w.nodes[i], nil
	}
	return nil, fmt.Errorf("%s is none of the nodes", name)
}

// bereave kills a node whose clients leave wills, and starts it again, at once or after a while: either it has them still to publish, or others
// have done so.
func (w *world) killWithWills(f *faultRun, downtime time.Duration) error {
	n := w.randomNode()
	wills, err := w.connectWithWills(n, 4, 4)
	if err != nil {
		return err
	}
	n.kill()
	wills() // are owed from now on
	if downtime > 0 {
		if err := f.faultSubscribers.subscribe(w); err != nil {
			return err
		}
		w.rest(downtime)
	}
	return n.start()
}

// mortals are clients of a node that leave wills, so many with a session that stays and so many without. owed says that the node is dead.
func (w *world) connectWithWills(n *node, persistent, clean int) (owed func(), err error) {
	var dead []func()
	for i := range persistent + clean {
		w.willClients++
		name := fmt.Sprint("mortal-", w.willClients)
		s := w.ledger.Stream(name, "w/"+name, 2, load.Will)
		number, payload := w.ledger.Send(s, 10, time.Time{})
		will := wire.Publish{Topic: s.Topic, Payload: payload, QoS: 2}
		c, err := w.admit(n, load.Hello{ID: name, Clean: i >= persistent, Will: &will})
		if err != nil {
			return nil, err
		}
		dead = append(dead, func() {
			_ = c.Close() // its node is gone
			w.ledger.Ack(s, number, false)
		})
	}
	return func() {
		for _, d := range dead {
			d()
		}
	}, nil
}

// admit connects a client, which comes again for a while when it is refused: a node that was cut off has to hear from its leader first.
func (w *world) admit(n *node, h load.Hello) (c *load.Conn, err error) {
	err = w.poll(h.ID+" is let in", 5*time.Second, func() (bool, string) {
		var refusal error
		c, _, refusal = load.Connect(n.mqtt(), 5, h)
		return refusal == nil, fmt.Sprint(refusal)
	})
	return c, err
}

// hold pauses a node for a while.
func (w *world) pauseNode(f *faultRun, n *node, d time.Duration) error {
	if err := n.pause(); err != nil {
		return err
	}
	defer func() { _ = n.resume() }() // on the way of an error; else it goes on already
	if err := f.faultSubscribers.subscribe(w); err != nil {
		return err
	}
	w.rest(d)
	return n.resume()
}

// between gives the same filter for both directions between two sets of nodes.
func (w *world) between(a, b []*node, filter string) map[pair]string {
	all := map[pair]string{}
	for _, x := range a {
		for _, y := range b {
			if i, k := w.index(x), w.index(y); i != k {
				all[pair{i, k}], all[pair{k, i}] = filter, filter
			}
		}
	}
	return all
}

// part cuts nodes off that are no majority.
func (w *world) partition(f *faultRun, minority ...*node) error {
	if err := w.net.filter(w.between(minority, w.others(minority...), drop)); err != nil {
		return err
	}
	return w.checkPartition(f, minority, w.others(minority...))
}

// oneWay takes one direction between the leader and all others away.
func (w *world) oneWay(f *faultRun, outbound bool) error {
	n, err := w.leader(w.randomNode())
	if err != nil {
		return err
	}
	cut := map[pair]string{}
	for _, o := range w.others(n) {
		p := pair{w.index(n), w.index(o)}
		if !outbound {
			p = pair{p.to, p.from}
		}
		cut[p] = drop
	}
	if err := w.net.filter(cut); err != nil {
		return err
	}
	return w.checkPartition(f, []*node{n}, w.others(n))
}

// minority checks what a partition leaves: those without a majority serve their clients, refuse to change metadata and say that what they
// show may be old, the others can be written again. Then it heals the partition.
func (w *world) checkPartition(f *faultRun, minority, majority []*node) error {
	err := each(minority, func(n *node) error {
		return w.poll(n.name+" refuses writes and marks reads", load.Patience, func() (bool, string) {
			a, err := ban(n, "refused", "refused")
			if err != nil || a.status != http.StatusServiceUnavailable || a.header.Get("Retry-After") == "" {
				return false, fmt.Sprintf("write: %v %d %s %v", err, a.status, a.body, a.header)
			}
			_, stale, err := bans(n)
			return err == nil && stale, fmt.Sprintf("read: stale %t, %v", stale, err)
		})
	})
	if err != nil {
		return err
	}
	if err := f.faultSubscribers.subscribe(w); err != nil {
		return err
	}
	if err := each(majority, func(n *node) error {
		return w.poll(n.name+" takes writes", load.Patience, func() (bool, string) {
			a, err := ban(n, "taken", "taken")
			return err == nil && a.status/100 == 2, fmt.Sprintf("write: %v %d %s", err, a.status, a.body)
		})
	}); err != nil {
		return err
	}
	if err := each(minority, func(n *node) error { // publishers there go on
		for _, p := range w.groups[w.index(n)].publishers {
			before, _ := p.Acknowledged()
			if err := w.poll("publications on "+n.name+" are acknowledged", load.Patience, func() (bool, string) {
				now, _ := p.Acknowledged()
				return now >= before+20, fmt.Sprintf("%s: %d more", p.ID, now-before)
			}); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		return err
	}
	w.rest(w.randomDuration(0, time.Second))
	return w.net.heal()
}

// each does something for all of these nodes at the same time.
func each(nodes []*node, f func(*node) error) error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { errs[i] = f(n) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// everybody waits until all clients that do not drop their connections themselves have one: what the fault before has ended is made again.
func (w *world) awaitClients() error {
	return w.poll("everybody is connected", load.Patience, func() (bool, string) {
		for _, c := range w.groups {
			for _, p := range c.publishers {
				if !p.Connected() {
					return false, p.ID
				}
			}
			for _, s := range c.subscribers {
				if s.Patience == 0 && s.Online() && !s.Connected() {
					return false, s.ID
				}
			}
		}
		return true, ""
	})
}

// connects counts the connections of all clients that do not drop them themselves.
func (w *world) connectCounts() map[*node][]int {
	all := map[*node][]int{}
	for _, c := range w.groups {
		for _, p := range c.publishers {
			_, n := p.Acknowledged()
			all[c.node] = append(all[c.node], n)
		}
		for _, s := range c.subscribers {
			if s.Patience == 0 {
				all[c.node] = append(all[c.node], s.Connects())
			}
		}
	}
	return all
}

// stayed checks that no client has lost its connection.
func (w *world) checkConnections(what string, before map[*node][]int) {
	now := w.connectCounts()
	for n, counts := range before {
		if !slices.Equal(counts, now[n]) {
			w.ledger.Broken("%s: clients of %s have lost their connections: %v, then %v", what, n.name, counts, now[n])
		}
	}
}

// rested has all roamers stay where they are, and waits until their sessions have arrived there with everything.
func (w *world) pauseRoaming() error {
	if len(w.roamers) == 0 {
		return nil
	}
	w.roamingPaused.Store(true)
	chosen := map[*load.Subscriber]bool{} // where it stays: it has been seen there
	since := 0
	return w.poll("no session moves", 2*load.Patience, func() (bool, string) {
		for _, s := range w.roamers {
			if chosen[s] = chosen[s] || s.Where() != ""; !chosen[s] {
				return false, s.ID + " is nowhere"
			}
		}
		for _, n := range w.nodes {
			m, err := n.metrics()
			if err != nil {
				return false, err.Error()
			}
			for _, what := range []string{"arriving", "leaving"} {
				if !strings.Contains(m, "\nlacewing_registry_sessions_"+what+" 0\n") {
					since = 0
					return false, n.name + " has sessions " + what
				}
			}
		}
		since++
		return since >= 5, "" // what one node has not begun yet another has ended
	})
}

// order kills all nodes and starts them again in an order, with gaps. Nobody is left who knows the wills of its clients but the node
// itself, which has those of clients with a session.
func (w *world) restartAll(order []int) error {
	wills, err := w.connectWithWills(w.randomNode(), 8, 0)
	if err != nil {
		return err
	}
	for _, n := range w.nodes {
		n.kill()
	}
	wills() // are owed from now on
	var errs []error
	for _, i := range order {
		w.rest(w.randomDuration(0, 3*time.Second))
		errs = append(errs, w.nodes[i].begin())
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	for _, i := range order {
		if err := w.nodes[i].awaitListening(); err != nil {
			return err
		}
	}
	return nil
}
