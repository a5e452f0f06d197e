//go:build linux

package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// faults measures how quickly a three-node cluster recovers when the leader is killed, the leader is paused, or a
// follower is killed.
func (b *bench) faults() error {
	nodes, err := b.prepare(3, 3)
	if err != nil {
		return err
	}
	defer kill(nodes...)
	if err := b.start(nodes...); err != nil {
		return err
	}
	if err := b.awaitCluster(nodes...); err != nil {
		return err
	}
	for _, kind := range []string{"killed", "paused", "follower"} {
		var elected, written, down, published times
		for round := range b.rounds {
			s, err := nodes[0].status()
			if err != nil || s.Leader == nil {
				return fmt.Errorf("no leader: %w", err)
			}
			var dead *node
			var left []*node
			for _, n := range nodes {
				if (n.Name == *s.Leader) == (kind != "follower") && dead == nil {
					dead = n
				} else {
					left = append(left, n)
				}
			}
			at := left[round%2]
			if err := b.settled(nodes); err != nil {
				return err
			}
			topic := fmt.Sprint("gone/", kind, round)
			watcher, err := dial(at.MQTT, "watcher")
			if err != nil {
				return err
			}
			defer watcher.Close()
			if _, err := watcher.request((&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: topic}}}).Append(nil, packet.V311), packet.TypeSuback); err != nil {
				return err
			}
			victim, err := dialAs(dead.MQTT, packet.Connect{ClientID: "victim", CleanStart: true, Will: &packet.Will{Topic: topic}})
			if err != nil {
				return err
			}
			defer victim.Close()
			if err := b.settled(nodes); err != nil { // wait until the will has been replicated
				return err
			}
			begin := time.Now()
			if kind != "paused" {
				kill(dead)
			} else if err := dead.Process.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
				return err
			}
			// A write blocks until there is a leader. If it times out, it is retried.
			type answer struct {
				took time.Duration
				err  error
			}
			write := make(chan answer, 1)
			go func() {
				took, err := b.wait("a write succeeds", 30*time.Second, begin, func() bool {
					return at.Request("POST", "/api/v3/banned", map[string]any{
						"who": fmt.Sprint(kind, round), "as": "client_id", "reason": "a benchmark", "desc": "", "until": 4102444800,
					}, nil) == nil
				})
				write <- answer{took, err}
			}()
			steps := []struct {
				what string
				to   *times
				ok   func() bool
			}{
				{"a new leader is elected", &elected, func() bool {
					s, err := at.status()
					return err == nil && s.Leader != nil && *s.Leader != dead.Name
				}},
				{"the node is reported as down", &down, func() bool {
					s, err := at.status()
					return err == nil && !member(s, dead).Running
				}},
			}
			will := make(chan answer, 1)
			go func() {
				watcher.SetReadDeadline(begin.Add(30 * time.Second))
				_, err := watcher.read(packet.TypePublish)
				will <- answer{time.Since(begin), err}
			}()
			for _, step := range steps {
				took, err := b.wait(step.what, 30*time.Second, begin, step.ok)
				if err != nil {
					return err
				}
				*step.to = append(*step.to, took)
			}
			for _, a := range []struct {
				from <-chan answer
				to   *times
			}{{write, &written}, {will, &published}} {
				got := <-a.from
				if got.err != nil {
					return got.err
				}
				*a.to = append(*a.to, got.took)
			}
			if kind != "paused" {
				err = b.start(dead)
			} else {
				err = dead.Process.Cmd.Process.Signal(syscall.SIGCONT)
			}
			if err != nil {
				return err
			}
			if err := b.awaitCluster(nodes...); err != nil {
				return err
			}
		}
		if kind == "follower" {
			fmt.Printf("follower killed (3 nodes, heartbeat 1s): write succeeds after %v, node reported down after %v, its client's will published after %v\n",
				written, down, published)
			continue
		}
		fmt.Printf("leader %s (3 nodes, heartbeat 1s): new leader after %v, write succeeds after %v, node reported down after %v, its client's will published after %v\n",
			kind, elected, written, down, published)
	}
	return nil
}

// settled waits until the set of live nodes has been stable for longer than the detection time, and no registry updates
// are pending.
func (b *bench) settled(nodes []*node) error {
	last, since := "", time.Now()
	_, err := b.wait("the nodes agree on which members are up", time.Minute, since, func() bool {
		now := ""
		for _, n := range nodes {
			for _, name := range []string{"epoch", "outbox", "unready_shards"} {
				v, err := n.metric("lacewing_registry_" + name)
				if err != nil || name != "epoch" && v != 0 {
					since = time.Now()
					return false
				}
				now += fmt.Sprint(v, " ")
			}
		}
		if now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > 1500*time.Millisecond
	})
	return err
}

// sample is mqload's result for one round.
type sample struct {
	Rate   float64 `json:"rate"`
	CPU    float64 `json:"cpu_us"`
	Lost   int64   `json:"lost"`
	Error  string  `json:"error"`
	Double int64   `json:"duplicates"`
	Order  int64   `json:"reordered"`
}

// pairs returns mqload's scenario of 50 pairs with 32 messages in flight.
func pairs(qos int) string { return fmt.Sprint("p2p:window=32,qos=", qos) }

// load runs mqload once: publishers on one node, subscribers on another or on the same.
func (b *bench) load(from, to *node, scenario string) (sample, error) {
	return runLoad(exec.CommandContext(b.ctx, b.mqload, b.loadArgs(from, to, scenario)...))
}

// loadArgs returns the arguments of mqload for one round.
func (b *bench) loadArgs(from, to *node, scenario string) []string {
	args := []string{"-json", "-d", b.seconds.String(), "-warmup", "500ms", "-addr", from.MQTT, "-pid", strconv.Itoa(from.Process.Cmd.Process.Pid)}
	if to != from {
		args = append(args, "-to", to.MQTT, "-to-pid", strconv.Itoa(to.Process.Cmd.Process.Pid))
	}
	return append(args, scenario)
}

// runLoad runs mqload, and fails if it has found a fault.
func runLoad(cmd *exec.Cmd) (s sample, err error) {
	out, err := cmd.Output()
	if err2 := json.Unmarshal(bytes.TrimSpace(out), &s); err2 != nil {
		return s, errors.Join(err, err2)
	}
	if s.Error != "" || s.Lost != 0 || s.Double != 0 || s.Order != 0 {
		return s, fmt.Errorf("mqload found a fault: %s", out)
	}
	return s, err
}

// forward compares messages between two nodes with messages within one node of a cluster, and within a standalone node.
func (b *bench) forward() error {
	nodes, err := b.prepare(3, 3)
	if err != nil {
		return err
	}
	standalone, err := b.prepare(1, 0)
	if err != nil {
		return err
	}
	defer kill(append(nodes, standalone...)...)
	if err := b.start(append(nodes, standalone...)...); err != nil {
		return err
	}
	if err := b.awaitCluster(nodes...); err != nil {
		return err
	}
	if err := b.awaitClients(standalone); err != nil {
		return err
	}
	paths := []struct {
		name     string
		from, to *node
	}{{"on a standalone node", standalone[0], standalone[0]}, {"on one node of three", nodes[0], nodes[0]}, {"from one node to another", nodes[0], nodes[1]}}
	for qos := range 2 {
		rates, cpus := make([][]float64, len(paths)), make([][]float64, len(paths))
		for range b.rounds {
			for i, w := range paths {
				s, err := b.load(w.from, w.to, pairs(qos))
				if err != nil {
					return fmt.Errorf("QoS %d %s: %w", qos, w.name, err)
				}
				rates[i], cpus[i] = append(rates[i], s.Rate/1000), append(cpus[i], s.CPU)
			}
		}
		for i, w := range paths {
			fmt.Printf("QoS %d, 50 pairs, 32 in flight, %s: %s thousand messages/s, %s us of CPU each", qos, w.name, spread(rates[i], "%.0f"), spread(cpus[i], "%.2f"))
			if i > 0 {
				fmt.Printf("; %.2f times the rate and %.2f times the CPU of a standalone node", ratio(rates[i], rates[0]), ratio(cpus[i], cpus[0]))
			}
			fmt.Println()
		}
	}
	return nil
}

// ratio returns the median of the per-round ratios.
func ratio(a, b []float64) float64 {
	var all []float64
	for i := range a {
		all = append(all, a[i]/b[i])
	}
	return median(all)
}

const (
	joinClients = 100
	joinFilters = 500 // filters per SUBSCRIBE
)

// join measures how long a new node takes to join a cluster, first without routes and then with many.
func (b *bench) join() error {
	nodes, err := b.prepare(5, 3)
	if err != nil {
		return err
	}
	defer kill(nodes...)
	first, empty, full := nodes[:3], nodes[3], nodes[4]
	if err := b.start(first...); err != nil {
		return err
	}
	if err := b.awaitCluster(first...); err != nil {
		return err
	}
	enter := func(n *node, with []*node) (time.Duration, error) {
		begin := time.Now()
		if err := b.start(n); err != nil {
			return 0, err
		}
		took, err := b.wait(n.Name+" has joined", 5*time.Minute, begin, func() bool {
			for _, o := range append(with, n) {
				s, err := o.status()
				if err != nil || len(s.Members) != len(with)+1 {
					return false
				}
				for _, m := range s.Members {
					if m.Name != o.Name && (m.Link == nil || *m.Link != api.Up) {
						return false
					}
				}
			}
			return true
		})
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, n.Log.String())
		}
		return took, err
	}
	none, err := enter(empty, first)
	if err != nil {
		return err
	}
	four := append(append([]*node(nil), first...), empty)
	before, worked, err := usage(four)
	if err != nil {
		return err
	}
	begin := time.Now()
	clients := make([]*mqtt, joinClients)
	for i := range clients {
		if clients[i], err = dial(nodes[0].MQTT, fmt.Sprint("subscriber", i)); err != nil {
			return err
		}
		defer clients[i].Close()
	}
	for i := 0; i < b.routes; i += joinFilters {
		m := &packet.Subscribe{PacketID: 1}
		for k := i; k < min(i+joinFilters, b.routes); k++ {
			m.Filters = append(m.Filters, packet.Subscription{Filter: route(k), QoS: 1})
		}
		if _, err := clients[i/joinFilters%joinClients].request(m.Append(nil, packet.V311), packet.TypeSuback); err != nil {
			return fmt.Errorf("subscribe: %w", err)
		}
	}
	if err := b.awaitCluster(four...); err != nil {
		return err
	}
	told := time.Since(begin)
	grown, work, err := usage(four)
	if err != nil {
		return err
	}
	for i := range four {
		grown[i] = (grown[i] - before[i]) / float64(b.routes)
		work[i] = (work[i] - worked[i]) / float64(b.routes) * 1e6
	}
	with, err := enter(full, four)
	if err != nil {
		return err
	}
	// Verify that the new node has the routes by publishing through it.
	p, err := dial(full.MQTT, "publisher")
	if err != nil {
		return err
	}
	defer p.Close()
	for range 100 {
		k := rand.IntN(b.routes)
		m := &packet.Publish{Topic: []byte(strings.ReplaceAll(route(k), "+", "x")), QoS: 0}
		if _, err := p.Write(m.Append(nil, packet.V311)); err != nil {
			return err
		}
		c := clients[k/joinFilters%joinClients]
		c.SetReadDeadline(time.Now().Add(30 * time.Second))
		if _, err := c.read(packet.TypePublish); err != nil {
			return fmt.Errorf("message published on the new node: %w", err)
		}
	}
	size, entry, err := usage([]*node{full})
	if err != nil {
		return err
	}
	fmt.Printf("join time, from process start until all links are up: %v without routes, %v with %d routes\n", none.Round(10*time.Millisecond), with.Round(10*time.Millisecond), b.routes)
	fmt.Printf("%d subscriptions from %d clients on one node, until three other nodes have acknowledged the routes: %v, %.1f us each\n",
		b.routes, joinClients, told.Round(10*time.Millisecond), float64(told.Microseconds())/float64(b.routes))
	fmt.Printf("resident memory per subscription: %.0f bytes on the clients' node, %.0f, %.0f and %.0f on the others, %.0f on the new node (including its base memory)\n",
		grown[0], grown[1], grown[2], grown[3], size[0]/float64(b.routes))
	fmt.Printf("CPU time per subscription: %.1f us on the clients' node, %.1f, %.1f and %.1f on the others, %.1f on the new node\n",
		work[0], work[1], work[2], work[3], entry[0]/float64(b.routes)*1e6)
	return nil
}

// route returns filter number i. One in eight has a wildcard.
func route(i int) string {
	if i%8 == 0 {
		return fmt.Sprintf("site/%d/device/%d/+/state", i%1000, i)
	}
	return fmt.Sprintf("site/%d/device/%d/state", i%1000, i)
}

// inside runs the Go benchmarks of the cluster code, and prints their results with descriptions.
func (b *bench) inside() error {
	for _, part := range []struct {
		pkg, bench, time string
		descriptions     map[string]string // description, by benchmark name and unit
	}{
		{"./engine", "^BenchmarkGate$", "20x", map[string]string{
			"Gate/QoS1 ns/msg-alone":   "QoS 1 publish in process, without the cluster's publish lock: %.0f ns",
			"Gate/QoS1 ns/msg-cluster": "QoS 1 publish in process, with the cluster's publish lock: %.0f ns",
			"Gate/QoS2 ns/msg-alone":   "QoS 2 publish in process, without the cluster's publish lock: %.0f ns",
			"Gate/QoS2 ns/msg-cluster": "QoS 2 publish in process, with the cluster's publish lock: %.0f ns",
		}},
		{"./engine", "^BenchmarkLink(Routes)?$", "2s", map[string]string{
			"Link/QoS0 ns/msg":    "a message from one node to another in process, store in memory, QoS 0: %.0f ns",
			"Link/QoS1 ns/msg":    "a message from one node to another in process, store in memory, QoS 1: %.0f ns",
			"LinkRoutes ns/route": "sending a route to a joining node, both ends: %.0f ns",
			"LinkRoutes B/route":  "memory for another node's route: %.0f bytes",
		}},
		{"./cluster/registry", "^BenchmarkRegistryEntry$", "300000x", map[string]string{
			"RegistryEntry/memory B/entry":   "a registry entry at its owner, with a 23-character client ID: %.0f bytes",
			"RegistryEntry/claim ns/op":      "a claim and its settlement, three nodes: %.0f ns",
			"RegistryEntry/claim-here ns/op": "a claim and its settlement on the owning node: %.0f ns",
		}},
		{"./impl/peer", "^BenchmarkClusterPages$", "300ms", map[string]string{
			"ClusterPages/nodes=1/first20 ns/op":     "the first page of 20 of 100 000 clients on one node: %.0f ns",
			"ClusterPages/nodes=1/last20 ns/op":      "the last page, one node: %.0f ns",
			"ClusterPages/nodes=3/first20 ns/op":     "the first page of 20 of 100 000 clients on three nodes: %.0f ns",
			"ClusterPages/nodes=3/middle20 ns/op":    "a middle page, three nodes: %.0f ns",
			"ClusterPages/nodes=3/last20 ns/op":      "the last page, three nodes: %.0f ns",
			"ClusterPages/nodes=1/border10000 ns/op": "a page of 10 000 clients, one node: %.0f ns",
			"ClusterPages/nodes=3/border10000 ns/op": "a page of 10 000 clients that two of three nodes share: %.0f ns",
		}},
	} {
		cmd := exec.CommandContext(b.ctx, "go", "test", "-run", "^$", "-bench", part.bench, "-benchtime", part.time, part.pkg)
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return fmt.Errorf("go test %s: %w\n%s", part.pkg, err, out)
		}
		reported := 0
		lines := bufio.NewScanner(bytes.NewReader(out))
		for lines.Scan() {
			f := strings.Fields(lines.Text())
			if len(f) < 4 || !strings.HasPrefix(f[0], "Benchmark") {
				continue
			}
			name := strings.TrimPrefix(f[0], "Benchmark")
			if i := strings.LastIndexByte(name, '-'); i > 0 {
				name = name[:i] // strip the GOMAXPROCS suffix
			}
			for i := 2; i+1 < len(f); i += 2 {
				text, found := part.descriptions[name+" "+f[i+1]]
				if !found {
					continue
				}
				v, err := strconv.ParseFloat(f[i], 64)
				if err != nil {
					return err
				}
				reported++
				fmt.Printf(text+"\n", v)
			}
		}
		if reported != len(part.descriptions) {
			return fmt.Errorf("go test -bench %s %s reported %d of %d results:\n%s", part.bench, part.pkg, reported, len(part.descriptions), out)
		}
	}
	return nil
}
