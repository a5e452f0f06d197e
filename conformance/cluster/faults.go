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

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fault is a failure that is injected into a loaded cluster of three or five nodes. Its do function removes the failure
// again before it returns.
type fault struct {
	name     string
	restarts bool // it restarts processes, so clients may lose their connections
	do       func(w *world, f *faultRun) error
}

// faultRun is the state of one injection of a fault.
type faultRun struct {
	faultSubscribers faultSubscribers
	steady           map[*node][]int // connection counts before the fault; see connectCounts
	beat             time.Duration
}

// faults lists the faults that leave the cluster's membership unchanged. LACEWING_CLUSTER_FAULT matches their names.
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
	{"kill -9 of a node until it counts as down", true, func(w *world, f *faultRun) error {
		return w.killAndRestart(f, w.randomNode(), 4*f.beat+w.randomDuration(0, time.Second))
	}},
	{"kill -9 of a node whose clients leave wills", true, func(w *world, f *faultRun) error {
		return w.killWithWills(f, 0)
	}},
	{"kill -9 of a node whose clients leave wills until it counts as down", true, func(w *world, f *faultRun) error {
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
			if err := n.Start(); err != nil {
				return err
			}
			time.Sleep(w.randomDuration(0, 400*time.Millisecond)) // randomizes the moment of the kill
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
	{"a partition that isolates every node", false, func(w *world, f *faultRun) error {
		if err := w.net.Filter(w.between(w.nodes, w.nodes, realcluster.Drop)); err != nil {
			return err
		}
		return w.checkPartition(f, w.nodes, nil)
	}},
	{"a leader that cannot send", false, func(w *world, f *faultRun) error { return w.oneWay(f, true) }},
	{"a leader that cannot receive", false, func(w *world, f *faultRun) error { return w.oneWay(f, false) }},
	{"a flapping partition", false, func(w *world, f *faultRun) error {
		for i := range 8 {
			a := w.randomNode()
			b := w.others(a)[w.random.IntN(len(w.nodes)-1)]
			filter := []string{realcluster.Drop, realcluster.Reject}[i%2]
			if err := w.net.Filter(w.between([]*node{a}, []*node{b}, filter)); err != nil {
				return err
			}
			w.rest(w.randomDuration(50*time.Millisecond, 1500*time.Millisecond))
			if err := w.net.Heal(); err != nil {
				return err
			}
			w.rest(w.randomDuration(20*time.Millisecond, 500*time.Millisecond))
		}
		return nil
	}},
	{"connections that are reset", false, func(w *world, f *faultRun) error {
		for range 5 {
			if err := w.net.Filter(w.between(w.nodes, w.nodes, realcluster.Reject)); err != nil {
				return err
			}
			w.rest(w.randomDuration(20*time.Millisecond, 200*time.Millisecond))
			if err := w.net.Heal(); err != nil {
				return err
			}
			w.rest(w.randomDuration(200*time.Millisecond, 900*time.Millisecond))
		}
		return nil
	}},
	{"packet loss", false, func(w *world, f *faultRun) error {
		if err := w.net.Filter(w.between(w.nodes, w.nodes, realcluster.Lose(5+w.random.IntN(20)))); err != nil {
			return err
		}
		w.rest(4 * time.Second)
		return w.net.Heal()
	}},
	{"half-open links", true, func(w *world, f *faultRun) error {
		n := w.randomNode()
		if err := w.net.Filter(w.between([]*node{n}, w.others(n), realcluster.Drop)); err != nil {
			return err
		}
		n.kill() // the filter hides the closed connections from the peers
		if err := f.faultSubscribers.subscribe(w); err != nil {
			return err
		}
		if err := n.start(); err != nil {
			return err
		}
		w.rest(w.randomDuration(0, time.Second))
		return w.net.Heal()
	}},
	{"a rolling restart", true, func(w *world, f *faultRun) error {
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

// randomDuration returns a random duration in [from, to).
func (w *world) randomDuration(from, to time.Duration) time.Duration {
	return from + time.Duration(w.random.Int64N(int64(to-from)))
}

// inject runs a fault under load and checks that the cluster recovers.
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

// faultSubscribers are clients that subscribe during a fault, one on each responsive node. After the fault, they must
// receive messages from all nodes.
type faultSubscribers struct {
	topic string
	ends  []*load.Conn
}

func (x *faultSubscribers) subscribe(w *world) error {
	for _, n := range w.nodes {
		if !n.IsResponsive() {
			continue
		}
		c, err := n.connect(load.Hello{ID: "newcomer-" + n.IP, Clean: true})
		if err != nil {
			return fmt.Errorf("%s accepts no new client: %w", n.Name, err)
		}
		x.ends = append(x.ends, c)
		if err := subscribe(c, x.topic, 1); err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
	}
	return nil
}

func (x *faultSubscribers) checkDelivery(w *world) error {
	return testkit.Poll(w.ctx, agreeWithin, func() error {
		var err error
		if len(x.ends) == 0 {
			err = x.subscribe(w)
		}
		if err == nil {
			err = w.awaitDelivery(x.topic, x.ends)
		}
		if errors.Is(err, load.ErrBusy) {
			x.close()
			x.ends = nil
		} else if err != nil {
			return testkit.Final(err)
		}
		return err
	})
}

func (x *faultSubscribers) close() {
	for _, c := range x.ends {
		_ = c.Close() // the error does not matter here
	}
}

// killAndRestart kills a node and starts it again after downtime.
func (w *world) killAndRestart(f *faultRun, n *node, downtime time.Duration) error {
	n.kill()
	if err := f.faultSubscribers.subscribe(w); err != nil {
		return err
	}
	w.rest(downtime)
	return n.start()
}

// killDuringMove makes each roaming client change nodes, and kills a node during the move. victim chooses that node,
// given the client's previous node and the owner of its registry shard.
func (w *world) killDuringMove(f *faultRun, victim func(s *load.Subscriber, from, owner *node) *node) error {
	for _, s := range w.roamers {
		at := s.At()
		from := w.nodes[max(0, slices.IndexFunc(w.nodes, func(n *node) bool { return n.MQTT == at }))]
		owner, err := w.owner(s.ID)
		if err != nil {
			return err
		}
		n := victim(s, from, owner)
		s.Move()
		time.Sleep(w.randomDuration(0, 40*time.Millisecond)) // randomizes the moment of the kill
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

// owner returns the node that owns the client's registry shard when all nodes are up.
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
	name := names[registry.Owner(clientID, ids...)]
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.Name == name }); i >= 0 {
		return w.nodes[i], nil
	}
	return nil, fmt.Errorf("%s is not a node of this cluster", name)
}

// killWithWills kills a node whose clients have wills, and starts it again after downtime. Each will must be published
// once, by that node or by the others.
func (w *world) killWithWills(f *faultRun, downtime time.Duration) error {
	n := w.randomNode()
	wills, err := w.connectWithWills(n, 4, 4)
	if err != nil {
		return err
	}
	n.kill()
	wills() // the wills must now be published
	if downtime > 0 {
		if err := f.faultSubscribers.subscribe(w); err != nil {
			return err
		}
		w.rest(downtime)
	}
	return n.start()
}

// connectWithWills connects the given numbers of clients with persistent and with clean sessions to n, each with a
// will. Call owed after killing the node, to enter the wills in the ledger.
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
			_ = c.Close() // the connection is already broken
			w.ledger.Ack(s, number, false)
		})
	}
	return func() {
		for _, d := range dead {
			d()
		}
	}, nil
}

// admit connects a client and retries for a while, because a node that was partitioned refuses clients until it hears
// from the leader.
func (w *world) admit(n *node, h load.Hello) (c *load.Conn, err error) {
	err = w.poll(h.ID+" is accepted", agreeWithin, func() (bool, string) {
		var refusal error
		c, _, refusal = load.Connect(n.MQTT, 5, h)
		return refusal == nil, fmt.Sprint(refusal)
	})
	return c, err
}

// pauseNode suspends a node for d.
func (w *world) pauseNode(f *faultRun, n *node, d time.Duration) error {
	if err := n.Pause(); err != nil {
		return err
	}
	defer func() { _ = n.Resume() }() // only has an effect after an error
	if err := f.faultSubscribers.subscribe(w); err != nil {
		return err
	}
	w.rest(d)
	return n.Resume()
}

// between returns the same filter for both directions between two sets of nodes.
func (w *world) between(a, b []*node, filter string) map[realcluster.Pair]string {
	all := map[realcluster.Pair]string{}
	for _, x := range a {
		for _, y := range b {
			if i, k := w.index(x), w.index(y); i != k {
				all[realcluster.Pair{From: i, To: k}], all[realcluster.Pair{From: k, To: i}] = filter, filter
			}
		}
	}
	return all
}

// partition isolates a minority of the nodes.
func (w *world) partition(f *faultRun, minority ...*node) error {
	if err := w.net.Filter(w.between(minority, w.others(minority...), realcluster.Drop)); err != nil {
		return err
	}
	return w.checkPartition(f, minority, w.others(minority...))
}

// oneWay drops the leader's outbound packets to all other nodes, or its inbound ones.
func (w *world) oneWay(f *faultRun, outbound bool) error {
	n, err := w.leader(w.randomNode())
	if err != nil {
		return err
	}
	cut := map[realcluster.Pair]string{}
	for _, o := range w.others(n) {
		p := realcluster.Pair{From: w.index(n), To: w.index(o)}
		if !outbound {
			p = realcluster.Pair{From: p.To, To: p.From}
		}
		cut[p] = realcluster.Drop
	}
	if err := w.net.Filter(cut); err != nil {
		return err
	}
	return w.checkPartition(f, []*node{n}, w.others(n))
}

// checkPartition checks the cluster during a partition, and then heals it. Nodes without a quorum must keep serving
// their clients, reject metadata writes and mark reads as stale. The other nodes must accept writes.
func (w *world) checkPartition(f *faultRun, minority, majority []*node) error {
	err := each(minority, func(n *node) error {
		return w.poll(n.Name+" refuses writes and marks reads", load.Timeout, func() (bool, string) {
			a, err := ban(n, "refused", "refused")
			if err != nil || a.Status != http.StatusServiceUnavailable || a.Header.Get("Retry-After") == "" {
				return false, fmt.Sprintf("write: %v %d %s %v", err, a.Status, a.Body, a.Header)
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
		return w.poll(n.Name+" accepts writes", load.Timeout, func() (bool, string) {
			a, err := ban(n, "taken", "taken")
			return err == nil && a.Status/100 == 2, fmt.Sprintf("write: %v %d %s", err, a.Status, a.Body)
		})
	}); err != nil {
		return err
	}
	if err := each(minority, func(n *node) error { // publishing must still work in the minority
		for _, p := range w.groups[w.index(n)].publishers {
			before, _ := p.Acknowledged()
			if err := w.poll("publications on "+n.Name+" are acknowledged", load.Timeout, func() (bool, string) {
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
	return w.net.Heal()
}

// each calls f for all nodes concurrently.
func each(nodes []*node, f func(*node) error) error {
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { errs[i] = f(n) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// awaitClients waits until the clients have reconnected after the previous fault. It ignores those that drop their
// connections on purpose.
func (w *world) awaitClients() error {
	return w.poll("all clients are connected", load.Timeout, func() (bool, string) {
		for _, c := range w.groups {
			for _, p := range c.publishers {
				if !p.Connected() {
					return false, p.ID
				}
			}
			for _, s := range c.subscribers {
				if s.DropAfter == 0 && s.Online() && !s.Connected() {
					return false, s.ID
				}
			}
		}
		return true, ""
	})
}

// connectCounts returns how often each client has connected, except for those that drop their connections on purpose.
func (w *world) connectCounts() map[*node][]int {
	all := map[*node][]int{}
	for _, c := range w.groups {
		for _, p := range c.publishers {
			_, n := p.Acknowledged()
			all[c.node] = append(all[c.node], n)
		}
		for _, s := range c.subscribers {
			if s.DropAfter == 0 {
				all[c.node] = append(all[c.node], s.Connects())
			}
		}
	}
	return all
}

// checkConnections checks that no client has reconnected since before was recorded.
func (w *world) checkConnections(what string, before map[*node][]int) {
	now := w.connectCounts()
	for n, counts := range before {
		if !slices.Equal(counts, now[n]) {
			w.ledger.Broken("%s: clients of %s have lost their connections: %v, then %v", what, n.Name, counts, now[n])
		}
	}
}

// pauseRoaming keeps the roaming clients on their nodes and waits until all session moves are complete.
func (w *world) pauseRoaming() error {
	if len(w.roamers) == 0 {
		return nil
	}
	w.roamingPaused.Store(true)
	chosen := map[*load.Subscriber]bool{} // clients that were seen connected
	since := 0
	return w.poll("no session moves", 2*load.Timeout, func() (bool, string) {
		for _, s := range w.roamers {
			if chosen[s] = chosen[s] || s.Where() != ""; !chosen[s] {
				return false, s.ID + " is not connected"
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
					return false, n.Name + " has sessions " + what
				}
			}
		}
		since++
		return since >= 5, "" // the nodes are sampled one by one, so a single round could miss a move
	})
}

// restartAll kills all nodes and starts them in the given order, with gaps. No other node survives to publish a
// client's will, so the home node must recover it from its store.
func (w *world) restartAll(order []int) error {
	wills, err := w.connectWithWills(w.randomNode(), 8, 0)
	if err != nil {
		return err
	}
	for _, n := range w.nodes {
		n.kill()
	}
	wills() // the wills must now be published
	var errs []error
	for _, i := range order {
		w.rest(w.randomDuration(0, 3*time.Second))
		errs = append(errs, w.nodes[i].Start())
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
