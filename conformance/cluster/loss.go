//go:build linux

package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

const (
	// resumeWithin is how soon clients must work again after a node is lost.
	resumeWithin = 10 * time.Second
	// restoreWithin is how long the wait for clients to resume, or for the copies to be restored, may go without progress.
	restoreWithin = 3 * load.Timeout
	// publishDelay is the delay of delayed messages. It exceeds the failure detection time, so some become due before
	// an adoption and some after it.
	publishDelay = 5 * time.Second
	// clockSlack is how early a delayed message may arrive. The broker reads the clock once per round of input, so on a
	// busy machine a message's delay can begin shortly before the message was sent.
	clockSlack = 500 * time.Millisecond
	// retryPause is the shortest time between two connection attempts of a client.
	retryPause = 50 * time.Millisecond
)

// lossRun is a world whose nodes are lost together with their disks. Each client prefers the node of its group, and
// connects to any other node while that one is unavailable.
type lossRun struct {
	*world
	copies   int
	outbound *outbound     // nil if the nodes have no web hook and no bridge
	timeout  time.Duration // how long an acknowledged message may take to arrive

	scattered atomic.Bool // clients have no preferred node

	lost       int             // nodes that were lost so far
	resumed    []time.Duration // for each failover, the time until the last client worked again
	adopted    map[*node]int   // how often each node's home had been adopted at the last count
	unprovoked []string        // the adoptions that no fault caused
	witness    *witness        // the last acknowledgments of the latest victim
}

// newLossRun prepares the clients of w for node losses. It must be called before w.open.
func newLossRun(w *world, copies int) *lossRun {
	r := &lossRun{world: w, copies: copies, timeout: load.Timeout, adopted: map[*node]int{}}
	w.metaClients = 0 // their history would grow too long for the linearizability check
	for i, c := range w.groups {
		for _, p := range c.publishers {
			r.addSource(p, "d/", load.Later)
		}
		c.subscriber(w, fmt.Sprint("delayed-", i+1), 5, 2, "d/")
		for _, p := range c.publishers {
			p.Roam = r.failover(c.node)
		}
		for _, s := range c.subscribers {
			s.Roam = r.failover(c.node)
		}
	}
	for _, s := range w.roamers {
		s.Roam = throttle(s.Roam)
	}
	return r
}

// addStream has the cluster record the load in a stream, and adds clients that receive it only by replay: one on each node, and one
// that keeps changing its node. It must be called before r.open.
func (r *lossRun) addStream() {
	r.recorded = "t/#"
	reader := func(c *clientGroup, id string, v wire.Version, prefix string) *load.Subscriber {
		s := c.subscriber(r.world, id, v, 2, prefix)
		f := s.Filters[1]
		f.Name, f.Interest.MinQoS = "$replay/all/"+f.Name, 2
		return s
	}
	for i, c := range r.groups {
		c.node.Settings["stream.load.filters"], c.node.Settings["stream.load.max_size"] = r.recorded, "16MB"
		reader(c, fmt.Sprint("reader-", i+1), wire.Version(4+i%2), "t/").Roam = r.failover(c.node)
	}
	s := reader(&clientGroup{}, "roaming-reader", 5, "t/p1a/")
	s.DropAfter, s.Roam = 60, throttle(r.nodePicker(s, rand.New(rand.NewPCG(r.seed, 20))))
	r.roamers = append(r.roamers, s)
}

// addSource makes p publish under prefix at QoS 1 and 2.
func (r *lossRun) addSource(p *load.Publisher, prefix string, kind load.Kind) {
	for qos := byte(1); qos <= 2; qos++ {
		topic := fmt.Sprintf("%s%s/q%d", prefix, p.ID, qos)
		s := load.Source{Stream: r.ledger.Stream(strings.ReplaceAll(topic, "/", "-"), topic, qos, kind), Weight: 2}
		if kind == load.Later {
			s.Delay, s.Topic = publishDelay-clockSlack, fmt.Sprintf("$delayed/%d/%s", publishDelay/time.Second, topic)
		}
		p.Sources = append(p.Sources, s)
	}
}

// available returns the nodes that a load balancer would send clients to.
func (r *lossRun) available() (nodes []*node) {
	for _, n := range r.nodes {
		if n.place.Address() != "" && n != r.avoided.Load() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// failover returns the function with which a client of the node preferred chooses where to connect.
func (r *lossRun) failover(preferred *node) func() string {
	random := rand.New(rand.NewPCG(r.seed, r.random.Uint64()))
	return throttle(func() string {
		nodes := r.available()
		switch {
		case slices.Contains(nodes, preferred) && !r.scattered.Load():
			return preferred.MQTT
		case len(nodes) == 0:
			return ""
		}
		return nodes[random.IntN(len(nodes))].MQTT
	})
}

// throttle limits how often a client tries to connect.
func throttle(pick func() string) func() string {
	var last time.Time
	return func() string {
		if time.Since(last) < retryPause {
			return ""
		}
		last = time.Now()
		return pick()
	}
}

// client is a publisher or a subscriber.
type client interface {
	Where() string
	Leave(address string)
	Resumed(since time.Time) bool
}

// clientsOf returns the clients of a group that should be connected, by client ID.
func clientsOf(c *clientGroup) map[string]client {
	all := map[string]client{}
	for _, p := range c.publishers {
		if !p.Over() {
			all[p.ID] = p
		}
	}
	for _, s := range c.subscribers {
		if s.Online() {
			all[s.ID] = s
		}
	}
	return all
}

// gather returns every client to its preferred node, so that each node has sessions to lose.
func (r *lossRun) gather() error {
	return awaitProgress("the clients are on their own nodes", restoreWithin, func() (bool, string) {
		var elsewhere []string
		for _, c := range r.groups {
			for id, x := range clientsOf(c) {
				at := x.Where()
				if at != c.node.MQTT {
					elsewhere = append(elsewhere, id)
				}
				if at != c.node.MQTT && at != "" {
					x.Leave(at)
				}
			}
		}
		slices.Sort(elsewhere)
		return len(elsewhere) == 0, strings.Join(elsewhere, " ")
	})
}

// awaitResumed waits until the clients of the victims and the roaming clients work on other nodes, and records the
// time since the failure.
func (r *lossRun) awaitResumed(failure time.Time, victims ...*node) error {
	for _, s := range r.roamers {
		s.Move() // otherwise it may stay where it is until the victims' publishers are back
	}
	waiting := clientsOf(&clientGroup{subscribers: r.roamers})
	for _, n := range victims {
		for id, x := range clientsOf(r.groups[r.index(n)]) {
			// A client that left the victim just before the failure has no reason to connect again.
			if at := x.Where(); at == "" || slices.ContainsFunc(victims, func(v *node) bool { return v.MQTT == at }) {
				waiting[id] = x
			}
		}
	}
	witnessed := make(chan error, 1)
	go func() { witnessed <- r.witness.resume(r) }()
	err := awaitProgress("the clients have resumed (G10)", restoreWithin, func() (bool, string) {
		var ids []string
		for id, x := range waiting {
			if x.Resumed(failure) {
				delete(waiting, id)
			} else {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		return len(ids) == 0, strings.Join(ids, " ")
	})
	err = errors.Join(err, <-witnessed)
	r.resumed = append(r.resumed, time.Since(failure))
	return err
}

// abandon makes all clients give up their connections to a node that no longer responds.
func (r *lossRun) abandon(n *node) {
	for _, c := range append(r.groups, &clientGroup{subscribers: r.roamers}) {
		for _, x := range clientsOf(c) {
			x.Leave(n.MQTT)
		}
	}
}

// replication returns the node's view of the homes and their copies.
func (n *node) replication() (api.Replication, error) {
	s, err := n.status()
	if err != nil {
		return api.Replication{}, err
	}
	if s.Replication == nil {
		return api.Replication{}, fmt.Errorf("%s does not report replication", n.Name)
	}
	return *s.Replication, nil
}

// awaitRestored waits until all nodes report what an operator would wait for before the next node may fail: one home
// per node, each with all its copies.
func (r *lossRun) awaitRestored() error {
	return awaitProgress("the copies are restored (G11)", restoreWithin, func() (bool, string) {
		if ok, missing := isFormed(r.nodes); !ok || r.copies == 1 {
			return ok, missing
		}
		for _, n := range r.nodes {
			if err := n.CheckCopies(len(r.nodes), 0, r.copies); err != nil {
				return false, fmt.Sprintf("%v; sessions by node: %v", err, r.countSessions())
			}
		}
		return true, ""
	})
}

// countSessions returns the number of sessions on each node. It shows the progress of an adopted home, whose status does not change while
// its sessions move.
func (r *lossRun) countSessions() (counts []int) {
	for _, n := range r.nodes {
		var stats struct {
			Sessions int `json:"sessions/count"`
		}
		_, _ = n.get("/api/v3/nodes/"+n.Name+"/stats", &stats) // a node that does not respond counts as empty
		counts = append(counts, stats.Sessions)
	}
	return counts
}

// lose runs one kind of loss under load, waits until the cluster has recovered, and checks the deliveries so far.
func (r *lossRun) lose(l loss, victim *node) error {
	starts := map[*node]int{}
	for _, n := range r.nodes {
		starts[n] = n.Starts()
	}
	for _, step := range []func() error{
		r.gather,
		func() error { return r.acked(100 + r.random.IntN(200)) },
		func() error {
			r.countAdoptions("before "+l.name, nil)
			return l.do(r, victim)
		},
		func() error {
			defer r.countAdoptions("during "+l.name, func(n *node) bool { return n == victim || n.Starts() > starts[n] })
			return r.awaitRestored()
		},
		func() error { return r.witness.check(r) },
		r.checkpoint,
	} {
		if err := step(); err != nil {
			return fmt.Errorf("%s (%s): %w", l.name, victim.Name, err)
		}
	}
	return nil
}

// countAdoptions records the adoptions since the last call. They are unprovoked unless faulty, which may be nil, reports that
// a fault has hit the home's owner.
func (r *lossRun) countAdoptions(when string, faulty func(*node) bool) {
	for _, n := range r.nodes {
		count := 0
		for _, adopter := range r.nodes {
			count += adopter.adoptions.of(n.Name)
		}
		for ; r.adopted[n] < count; r.adopted[n]++ {
			if faulty == nil || !faulty(n) {
				r.unprovoked = append(r.unprovoked, fmt.Sprintf("%s %s, by %s", n.Name, when, time.Now().UTC().Format(time.TimeOnly)))
			}
		}
	}
}

// checkpoint checks that everything acknowledged so far arrives, so that a violation is reported with its cause. The
// offline subscribers fetch their queues, and then go offline on their own nodes again.
func (r *lossRun) checkpoint() error {
	now := time.Now()
	for _, c := range r.groups {
		c.late.Come()
	}
	r.ledger.AwaitDeliveries(r.audiences, now, now.Add(r.timeout))
	err := r.gather()
	for _, c := range r.groups {
		c.late.Go()
	}
	return err
}

// settle stops the publishers and checks the remaining deliveries, including the delayed ones.
func (r *lossRun) settle() {
	r.world.settle()
	r.rest(time.Until(r.ledger.LastDue()))
	if err := r.checkpoint(); err != nil {
		r.ledger.Broken("%v", err)
	}
	r.retained()
	r.countAdoptions("at the end", nil)
}

// report returns the numbers of losses and adoptions, and the times to resume.
func (r *lossRun) report() string {
	adoptions := 0
	for _, count := range r.adopted {
		adoptions += count
	}
	text := fmt.Sprintf("%d nodes lost, %d adoptions after a fault, %d adoptions without a fault", r.lost, adoptions-len(r.unprovoked), len(r.unprovoked))
	if times := slices.Sorted(slices.Values(r.resumed)); len(times) > 0 {
		text += fmt.Sprintf(", clients resumed after %.1f s (%.1f s to %.1f s)",
			times[len(times)/2].Seconds(), times[0].Seconds(), times[len(times)-1].Seconds())
	}
	if r.outbound != nil {
		text += ", " + r.outbound.report(r.ledger)
	}
	return text
}

// witness is what a node acknowledged immediately before it failed: a new session, its subscription, a retained message
// that is in flight to that session, and wills. The steady load cannot show such losses, because its sessions are old
// and its retained messages are overwritten.
type witness struct {
	id    string // the client ID, and also the topic
	conn  *load.Conn
	wills func()
}

// prepare makes n acknowledge a new witness. The caller must make n fail, and then call r.witness.wills.
func (r *lossRun) prepare(n *node) (err error) {
	if r.outbound != nil {
		if err := r.outbound.block(r); err != nil {
			return err
		}
	}
	r.probes++
	x := &witness{id: fmt.Sprint("witness-", r.probes)}
	r.witness = x
	if x.wills, err = r.connectWithWills(n, 2, 2); err != nil {
		return err
	}
	publisher, err := r.admit(n, load.Hello{ID: x.id + "-publisher", Clean: true})
	if err != nil {
		return err
	}
	defer publisher.Close()
	if x.conn, err = r.admit(n, load.Hello{ID: x.id}); err != nil {
		return err
	}
	if err := subscribe(x.conn, x.id, 1); err != nil {
		return err
	}
	return publisher.Publish(x.id, "before", true)
}

// failed must be called once the prepared node has failed. It returns the time of the failure.
func (r *lossRun) failed() time.Time {
	now := time.Now()
	r.witness.wills()
	_ = r.witness.conn.Close() // the connection is already broken
	r.witness.conn = nil
	if r.outbound != nil {
		r.outbound.unblock(r.ledger)
	}
	return now
}

// resume connects the witness to any available node, unless that has happened already.
func (x *witness) resume(r *lossRun) error {
	if x.conn != nil {
		return nil
	}
	attempts := 0
	return r.poll(x.id+" has resumed (G10)", restoreWithin, func() (bool, string) {
		nodes := r.available()
		attempts++
		c, present, err := load.Connect(nodes[attempts%len(nodes)].MQTT, 5, load.Hello{ID: x.id})
		if err != nil {
			return false, err.Error()
		}
		x.conn = c
		if !present {
			r.ledger.Broken("G9: %s: the session is gone", x.id)
		}
		return true, ""
	})
}

// check verifies the witness's message, subscription and retained message.
func (x *witness) check(r *lossRun) error {
	if x.conn != nil {
		_ = x.conn.Close() // a later failure may have broken it
		x.conn = nil
	}
	if err := x.resume(r); err != nil {
		return err
	}
	defer x.conn.Close()
	if err := x.await(x.conn, "before", r.timeout); err != nil {
		r.ledger.Broken("G9: %s: the in-flight message is lost: %v", x.id, err)
	}
	for _, n := range r.nodes {
		if err := r.poll(n.Name+" has the retained message", r.timeout, func() (bool, string) {
			c, _, err := load.Connect(n.MQTT, 5, load.Hello{ID: x.id + "-reader", Clean: true})
			if err != nil {
				return false, err.Error()
			}
			defer c.Close()
			if err = c.Subscribe(x.id, 1); err == nil {
				err = x.await(c, "before", 500*time.Millisecond)
			}
			return err == nil, fmt.Sprint(err)
		}); err != nil {
			r.ledger.Broken("G9: %s: the retained message is lost: %v", x.id, err)
		}
	}
	publisher, err := r.admit(r.randomNode(), load.Hello{ID: x.id + "-publisher", Clean: true})
	if err != nil {
		return err
	}
	defer publisher.Close()
	if err := publisher.Publish(x.id, "after", false); err != nil {
		return err
	}
	if err := x.await(x.conn, "after", r.timeout); err != nil {
		r.ledger.Broken("G9: %s: the subscription is lost: %v", x.id, err)
	}
	return nil
}

// await reads from c until a message with the payload arrives.
func (x *witness) await(c *load.Conn, payload string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		p, err := c.Await(ctx)
		if err != nil {
			return err
		}
		if p.Topic == x.id && p.Payload == payload {
			return c.Acknowledge(p)
		}
	}
}
