//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	idleTime        = 20 * time.Second
	takeoverClients = 10
	takeoverTimeout = 20 * time.Second
	// segmentHeaders is the size of the IPv4 and TCP headers of a segment with timestamps.
	segmentHeaders = 52
)

// The rows of the comparison.
const (
	rowFollower = iota
	rowLeader
	rowTraffic
	rowIdleCPU
	rowSameNode
	rowTwoNodes
	rowRatio
	rowReplicated
	rowOneInFlight
	rowCount
)

var rowTitles = [rowCount]struct{ text, format string }{
	rowFollower:    {"Ten clients have their messages after `kill -9` of their node (s)", "%.2f"},
	rowLeader:      {"The same, when that node was also the metadata leader (s)", "%.2f"},
	rowTraffic:     {"Idle traffic of the cluster (KB/s)", "%.1f"},
	rowIdleCPU:     {"Idle CPU of the busiest node (% of a core)", "%.2f"},
	rowSameNode:    {"CPU for a QoS 0 message on one node of the cluster (µs)", "%.2f"},
	rowTwoNodes:    {"CPU for a QoS 0 message between two nodes (µs)", "%.2f"},
	rowRatio:       {"The same, relative to a standalone node", "%.1f"},
	rowReplicated:  {"Replicated throughput (messages/s)", "%.0f"},
	rowOneInFlight: {"The same, with one message in flight (messages/s)", "%.0f"},
}

// A contender is a cluster of three nodes of one broker, and its results.
type contender struct {
	stream     streamRound
	name       string
	nodes      []*node
	standalone *node // nil unless the broker is Lacewing
	results    [rowCount][]float64
	failed     [rowCount]bool
}

// record adds a result. The failure of one measurement does not end the comparison.
func (c *contender) record(row int, value float64, err error) {
	if err != nil {
		c.failed[row] = true
		fmt.Fprintf(os.Stderr, "%s: %s: %v\n", c.name, rowTitles[row].text, err)
		return
	}
	c.results[row] = append(c.results[row], value)
}

// compare prints a table of Lacewing beside the other brokers that the flags name.
func (b *bench) compare() error {
	var all []*contender
	defer func() {
		for _, c := range all {
			kill(c.nodes...)
			if c.standalone != nil {
				kill(c.standalone)
			}
		}
		kill(b.helpers...)
	}()
	own := installed(replicatedBroker{"Lacewing", b.program, b.startLacewing}, replicatedBroker{"Baseline", b.baseline, b.startLacewing})
	for _, broker := range append(own, b.replicatedPeers()...) {
		c := &contender{name: broker.name}
		all = append(all, c)
		if err := broker.start(c, broker.program, 3); err != nil {
			return fmt.Errorf("start %s: %w", c.name, err)
		}
	}
	if err := b.measureIdle(all); err != nil {
		return err
	}
	for range b.rounds {
		for _, c := range all {
			b.measureMessages(c)
		}
	}
	for _, c := range all {
		if err := b.measureTakeovers(c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		kill(c.nodes...)
	}
	printComparison(all)
	return b.ctx.Err()
}

func (b *bench) startLacewing(c *contender, program string, size int) (err error) {
	if c.nodes, err = b.prepare(size, size); err != nil {
		return err
	}
	alone, err := b.prepare(1, 0)
	if err != nil {
		return err
	}
	c.standalone = alone[0]
	for _, n := range append(alone, c.nodes...) {
		n.Program, n.copies = program, size
		if err := b.start(n); err != nil {
			return err
		}
	}
	return errors.Join(b.awaitCopies(c.nodes), b.awaitClients(alone))
}

// awaitClients waits until each node accepts an MQTT client.
func (b *bench) awaitClients(nodes []*node) error {
	for i, n := range nodes {
		if _, err := b.wait(n.Name+" accepts clients", fleetTimeout, time.Now(), func() bool {
			c, err := dial(n.MQTT, fmt.Sprint("probe", i))
			if c != nil {
				defer c.Close()
			}
			if err != nil {
				time.Sleep(100 * time.Millisecond) // leave the CPU to the broker
			}
			return err == nil || n.Process.Exited()
		}); err != nil || n.Process.Exited() {
			return fmt.Errorf("%w\n%s", cmp.Or(err, errors.New(n.Name+" has exited")), n.Log.Tail(3000))
		}
	}
	return nil
}

// measureIdle measures all clusters during the same time, in which they have no clients.
func (b *bench) measureIdle(all []*contender) error {
	type reading struct {
		sent map[string]int64
		cpu  []float64
	}
	var readings [2][]reading
	var times [2]time.Time
	for i, wait := range []time.Duration{5 * time.Second, idleTime} {
		select {
		case <-b.ctx.Done():
			return b.ctx.Err()
		case <-time.After(wait):
		}
		sockets, err := exec.CommandContext(b.ctx, "ss", "--tcp", "--info", "--numeric", "--processes", "--oneline").Output()
		if err != nil {
			return fmt.Errorf("run ss of iproute2: %w", err)
		}
		times[i] = time.Now()
		for _, c := range all {
			_, cpu, err := usage(c.nodes)
			if err != nil {
				return err
			}
			readings[i] = append(readings[i], reading{bytesSent(string(sockets), c.nodes), cpu})
		}
	}
	seconds := times[1].Sub(times[0]).Seconds()
	for i, c := range all {
		before, after := readings[0][i], readings[1][i]
		sent, cpu := int64(0), 0.0
		for socket, bytes := range after.sent {
			sent += bytes - before.sent[socket]
		}
		for k := range after.cpu {
			cpu = max(cpu, after.cpu[k]-before.cpu[k])
		}
		c.record(rowTraffic, float64(sent)/1000/seconds, nil)
		c.record(rowIdleCPU, 100*cpu/seconds, nil)
	}
	return nil
}

var socketCounter = regexp.MustCompile(` (bytes_sent|segs_out):(\d+)`)

// bytesSent returns what each connection of the nodes has sent, including headers, according to the output of ss.
func bytesSent(sockets string, nodes []*node) map[string]int64 {
	sent := map[string]int64{}
	for line := range strings.Lines(sockets) {
		if !slices.ContainsFunc(nodes, func(n *node) bool { return strings.Contains(line, fmt.Sprint("pid=", n.Process.Cmd.Process.Pid, ",")) }) {
			continue
		}
		addresses := strings.Join(strings.Fields(line)[3:5], " ")
		for _, m := range socketCounter.FindAllStringSubmatch(line, -1) {
			count, _ := strconv.ParseInt(m[2], 10, 64) // the pattern admits only digits
			if m[1] == "segs_out" {
				count *= segmentHeaders
			}
			sent[addresses] += count
		}
	}
	return sent
}

// measureMessages runs one round of each messaging scenario.
func (b *bench) measureMessages(c *contender) {
	from, to := c.nodes[0], c.nodes[1]
	same, err := b.load(from, from, pairs(0))
	c.record(rowSameNode, same.CPU, err)
	two, err := b.load(from, to, pairs(0))
	c.record(rowTwoNodes, two.CPU, err)
	if c.standalone != nil && err == nil {
		alone, err := b.load(c.standalone, c.standalone, pairs(0))
		c.record(rowRatio, two.CPU/alone.CPU, err)
	}
	replicated, err := b.load(from, to, "persistent-q1")
	c.record(rowReplicated, replicated.Rate, err)
	single, err := b.load(from, to, "persistent-q1-w1")
	c.record(rowOneInFlight, single.Rate, err)
}

// measureTakeovers kills nodes. Only Lacewing's are restarted for further rounds.
func (b *bench) measureTakeovers(c *contender) error {
	if c.standalone == nil {
		took, err := b.takeOver(c.nodes[2], c.nodes[0])
		c.record(rowFollower, took.Seconds(), err)
		return nil
	}
	rounds := b.rounds
	if c.nodes[0].Program != b.program {
		rounds = 1
	}
	for i := range 2 * rounds {
		s, err := c.nodes[0].status()
		if err != nil || s.Leader == nil {
			return fmt.Errorf("find the leader: %v", err)
		}
		row, victim := rowLeader, slices.IndexFunc(c.nodes, func(n *node) bool { return n.Name == *s.Leader })
		if i%2 == 0 {
			row, victim = rowFollower, (victim+1)%len(c.nodes)
		}
		took, err := b.takeOver(c.nodes[victim], c.nodes[(victim+1)%len(c.nodes)])
		c.record(row, took.Seconds(), err)
		if err != nil {
			return nil // the sessions are in an unknown state
		}
		if err := errors.Join(b.start(c.nodes[victim]), b.awaitCopies(c.nodes)); err != nil {
			return err
		}
	}
	return nil
}

// takeOver queues a message for each of some offline sessions, kills their node, and returns how long it takes until all
// clients have their message from the survivor.
func (b *bench) takeOver(victim, survivor *node) (time.Duration, error) {
	few := *b
	few.sessions = takeoverClients
	if err := few.eachClient(takeoverTimeout, func(i int) error { return createSession(victim.MQTT, i, deviceTopic(i)) }); err != nil {
		return 0, fmt.Errorf("create sessions: %w", err)
	}
	time.Sleep(time.Second) // a broker may still deliver to a connection that has just been closed
	if err := few.publishForEach(victim, deviceTopic, false); err != nil {
		return 0, err
	}
	begin := time.Now()
	kill(victim)
	err := few.eachClient(takeoverTimeout, func(i int) error { return resumeSession(survivor.MQTT, i, deviceTopic(i)) })
	return time.Since(begin), err
}

func printComparison(all []*contender) {
	header := "| Measure |"
	for _, c := range all {
		header += " " + c.name + " |"
	}
	fmt.Printf("%s\n|---|%s\n", header, strings.Repeat("--:|", len(all)))
	for row, title := range rowTitles {
		fmt.Printf("| %s |", title.text)
		for _, c := range all {
			cell := "n/a"
			if c.failed[row] {
				cell = "Failed"
			} else if len(c.results[row]) > 0 {
				cell = fmt.Sprintf(title.format, median(c.results[row]))
			}
			fmt.Printf(" %s |", cell)
		}
		fmt.Println()
	}
}
