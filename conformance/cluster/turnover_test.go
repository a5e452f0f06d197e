//go:build linux && integration

package cluster

import (
	"crypto/x509"
	"flag"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/realcluster"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var sequences = flag.Int("sequences", number("LACEWING_CLUSTER_SEQUENCES", 0), "number of sequences that TestTwoOfThreeServe runs on each kind of cluster (LACEWING_CLUSTER_SEQUENCES)")

const (
	// sequenceLength is the number of kills and starts after the first kill.
	sequenceLength = 6
	// serveWithin is how soon two machines must serve all clients. It covers restart_grace, and then an adoption by the tiebreaker.
	serveWithin = 45 * time.Second
)

// TestTwoOfThreeServe kills and starts machines at random, until one stays down. The other two must serve all clients, and deliver every
// acknowledged message. The nodes use TLS and the default timers.
func TestTwoOfThreeServe(t *testing.T) {
	if *sequences == 0 {
		t.Skip("part of the long set; set LACEWING_CLUSTER_SEQUENCES to run it")
	}
	first := chooseSeed(t)
	for seed := first; seed < first+uint64(*sequences); seed++ {
		for _, servers := range []int{2, 3} {
			t.Run(fmt.Sprintf("servers=%d,seed=%d", servers, seed), func(t *testing.T) {
				r, machines := buildTrio(t, servers, seed)
				steps := r.turnOver(t, machines)
				took := r.awaitService(t)
				r.checkDeliveries()
				t.Logf("%s: served after %.1f s", steps, took.Seconds())
				r.enough(t, "turnover", 100)
			})
		}
	}
}

// buildTrio starts a loaded cluster of three machines, of which one is a tiebreaker unless all are servers. The run has only the servers.
func buildTrio(t *testing.T, servers int, seed uint64) (*lossRun, []*node) {
	t.Helper()
	network, hosts := realcluster.InNamespaces(t, command(t), 3, 3)
	machines := newNodes(hosts, map[string]string{"mqtt.allow_anonymous": "true", "cluster.start_wait": ""})
	issueCertificates(t, machines)
	r := newLossRun(newWorld(network, machines[:servers], seed, 100*time.Millisecond), 3)
	t.Cleanup(r.close)
	if *logs != "" {
		r.must(t, (&world{nodes: machines}).keepLogs(t, *logs))
	}
	for _, n := range machines[servers:] {
		n.Settings["cluster.role"] = "tiebreaker"
		r.must(t, n.Start())
	}
	r.must(t, r.open())
	for _, n := range machines {
		r.must(t, r.poll("the homes have their copies", restoreWithin, func() (bool, string) {
			err := n.CheckCopies(3, 0, 3)
			return err == nil, fmt.Sprint(err)
		}))
	}
	for _, n := range r.nodes {
		r.tasks.Go(func() { r.checkHealth(n) })
	}
	return r, machines
}

// issueCertificates turns on mutual TLS between the nodes.
func issueCertificates(t *testing.T, nodes []*node) {
	t.Helper()
	ca := testkit.NewCA(t)
	for _, n := range nodes {
		template := testkit.LeafTemplate(n.IP)
		template.IPAddresses = []net.IP{net.ParseIP(n.IP)}
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
		leaf, dir := ca.Issue(t, template), t.TempDir()
		for key, content := range map[string][]byte{"certfile": leaf.PEM(), "keyfile": leaf.KeyPEM(), "cacertfile": ca.PEM()} {
			n.Settings["cluster.tls."+key] = testkit.WriteFile(t, filepath.Join(dir, key), content)
		}
	}
}

// checkHealth directs clients to a server while it is ready, as a load balancer does, until the run ends.
func (r *lossRun) checkHealth(n *node) {
	for periodic.Sleep(r.ctx, 250*time.Millisecond) {
		if response, err := n.call("GET", "/readyz", nil); err == nil && response.Status == http.StatusOK {
			n.place.Set(n.MQTT)
		} else {
			n.place.Set("")
		}
	}
}

// turnOver kills and starts machines, of which at most two are down at a time, and returns what it has done. The number of steps is odd,
// so exactly one machine is down at the end.
func (r *lossRun) turnOver(t *testing.T, machines []*node) string {
	t.Helper()
	var steps []string
	for len(steps) <= sequenceLength {
		i := r.random.IntN(len(machines))
		n := machines[i]
		running := slices.DeleteFunc(slices.Clone(machines), func(n *node) bool { return !n.IsResponsive() })
		if len(running) == 1 && running[0] == n {
			continue
		}
		longest := []time.Duration{time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second}[r.random.IntN(4)]
		pause, verb := r.randomDuration(0, longest), "kill"
		r.rest(pause)
		if n.IsResponsive() {
			n.kill()
		} else {
			verb = "start"
			r.must(t, n.Start())
		}
		steps = append(steps, fmt.Sprintf("%.1f s, %s n%d", pause.Seconds(), verb, i+1))
	}
	return strings.Join(steps, ", ")
}

// awaitService returns how long it takes until each running server admits a new persistent client, each publisher gets a message
// acknowledged, and each subscriber is connected.
func (r *lossRun) awaitService(t *testing.T) time.Duration {
	t.Helper()
	began, before := time.Now(), map[*load.Publisher]int{}
	for _, c := range r.groups {
		for _, p := range c.publishers {
			before[p], _ = p.Acknowledged()
		}
	}
	r.must(t, r.poll("two machines serve", serveWithin, func() (bool, string) {
		for _, c := range r.groups {
			for _, p := range c.publishers {
				if acked, _ := p.Acknowledged(); acked <= before[p]+2 { // the first ones may have been on their way
					return false, p.ID + " gets no acknowledgments"
				}
			}
			for _, s := range c.subscribers {
				if s.Online() && s.Where() == "" {
					return false, s.ID + " is not connected"
				}
			}
			if !c.node.IsResponsive() {
				continue
			}
			r.probes++
			conn, _, err := load.Connect(c.node.MQTT, 5, load.Hello{ID: fmt.Sprint("newcomer-", r.probes)})
			if err != nil {
				return false, fmt.Sprintf("%s admits no new client: %v", c.node.Name, err)
			}
			_ = conn.Close() // the CONNACK is all that matters
		}
		return true, ""
	}))
	return time.Since(began)
}

// checkDeliveries stops the publishers, and records each acknowledged message that does not arrive. Unlike settle, it needs only a quorum.
func (r *lossRun) checkDeliveries() {
	var publishers []*load.Publisher
	for _, c := range r.groups {
		publishers = append(publishers, c.publishers...)
		c.late.Come()
	}
	r.ledger.Drain(publishers, &r.drained)
	r.rest(time.Until(r.ledger.LastDue()))
	now := time.Now()
	r.ledger.AwaitDeliveries(r.audiences, now, now.Add(r.timeout))
}
