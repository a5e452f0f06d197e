//go:build linux && integration

package fleet

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	// The manual promises that a gap of four seconds disconnects nobody. The commands that begin and end one take time too.
	shortestGap, longestGap = time.Second, 3500 * time.Millisecond
	// gapAftermath covers the retransmissions of TCP, and the nine heartbeats after which the other nodes would take over.
	gapAftermath = 10 * time.Second
)

// busiestOf returns the two nodes with the most clients. The third often has none, because clients do not return after a restart.
func (r *run) busiestOf(nodes []*node) []*node {
	clients := map[*node]int{}
	for _, n := range nodes {
		values, err := n.metrics()
		testkit.Must(r.t, err)
		clients[n] = int(values["emqx_connections_count"])
	}
	return slices.SortedFunc(slices.Values(nodes), func(a, b *node) int { return clients[b] - clients[a] })[:2]
}

// injectGap separates one node from all others and from the load balancer for a moment. Gaps drop and hold packets in turn.
func (r *run) injectGap(number int, random *rand.Rand) {
	n := r.busiestOf(r.nodes)[random.IntN(2)]
	length := shortestGap + time.Duration(random.Int64N(int64(longestGap-shortestGap)))
	verb, begin, count := "dropped", n.dropPackets, &r.droppingGaps
	if number%2 == 1 {
		verb, begin, count = "held", n.holdPackets, &r.holdingGaps
	}
	r.faults.Add(1)
	began := time.Now()
	end := begin()
	answered := make(chan error, 1)
	go func() { answered <- n.Get("/metrics", nil) }()
	time.Sleep(time.Until(began.Add(length)))
	if len(answered) > 0 && <-answered == nil {
		r.t.Errorf("%s has answered a request during its gap", n.Name)
	}
	end()
	r.logf("the packets of %s were %s for %v", n.Name, verb, time.Since(began).Round(100*time.Millisecond))
	time.Sleep(gapAftermath)
	r.awaitHealthy()
	*count++
	r.faults.Add(1)
}

// dropPackets takes the node off the bridge. Its own interface stays up, so it gets no error.
func (n *node) dropPackets() (end func()) {
	port := n.network.Port(n.host)
	testkit.Must(n.t, realcluster.Tool("", "ip", "link", "set", port, "nomaster"))
	return func() { testkit.Must(n.t, realcluster.Tool("", "ip", "link", "set", port, "master", n.network.Bridge)) }
}

// holdPackets queues the node's packets in both directions. It uses a token bucket, because many kernels lack netem.
func (n *node) holdPackets() (end func()) {
	shape := func(bucket string) {
		command := func(device string) []string {
			return strings.Fields("tc qdisc replace dev " + device + " root handle 1: tbf limit 64mb " + bucket)
		}
		testkit.Must(n.t, realcluster.Tool("", command(n.network.Port(n.host))...))
		testkit.Must(n.t, n.network.Hosts[n.host].In(func() error { return realcluster.Tool("", command("eth0")...) }))
	}
	shape("rate 800bit burst 1600")
	return func() { shape("rate 10gbit burst 10mb") } // deleting the bucket would drop its queue
}

// breakLink separates two nodes, which both still reach the third. One must step aside, and only that one may disconnect its clients.
// The link is repaired when the other nodes have served all sensors for the downtime.
func (r *run) breakLink(a, b *node, downtime time.Duration) {
	r.logf("break the link between %s and %s", a.Name, b.Name)
	r.faults.Add(1)
	began := time.Now()
	testkit.Must(r.t, r.network.Filter(map[realcluster.Pair]string{{From: a.host, To: b.host}: realcluster.Drop, {From: b.host, To: a.host}: realcluster.Drop}))
	var aside *node
	testkit.Must(r.t, testkit.Poll(r.t.Context(), recoveryTimeout, func() error {
		time.Sleep(time.Second) // metrics are too expensive for a faster poll
		for _, aside = range []*node{a, b} {
			values, err := aside.metrics()
			if err == nil && hasAlarm(values, "node_aside") && aside.Get("/readyz", nil) != nil {
				return nil
			}
		}
		return errors.New("neither end of the broken link has stepped aside")
	}))
	r.logf("%s stands aside", aside.Name)
	endExcuse := r.outages.excuse(aside, began)
	time.Sleep(gapAftermath) // its clients have noticed by then
	r.awaitSensors()
	time.Sleep(downtime)
	endExcuse()
	testkit.Must(r.t, r.network.Heal())
	r.awaitHealthy()
	r.brokenLinks++
	r.faults.Add(1)
}
