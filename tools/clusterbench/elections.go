//go:build linux

package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file measures the elections of three nodes with default settings. The program and the baseline run side by side.

// electionLimit is how long a cluster may take to recover before it counts as failed.
const electionLimit = time.Minute

// trio is a replicated cluster of three nodes.
type trio struct {
	*bench
	nodes []*node
}

// electionPart returns a part that prints the result of measure for each program.
func (b *bench) electionPart(name string, measure func(*trio) (string, error)) part {
	return part{name, func() error {
		var trios []*trio
		for _, program := range []string{b.program, b.baseline} {
			if program == "" {
				continue
			}
			nodes, err := b.prepare(3, 3)
			if err != nil {
				return err
			}
			defer kill(nodes...)
			for _, n := range nodes {
				n.Program = program
				if name != "elect-idle" {
					n.Settings["log.level"] = "debug" // for countElections
				}
			}
			trios = append(trios, &trio{b, nodes})
		}
		errs := make([]error, len(trios))
		var runs sync.WaitGroup
		for i, t := range trios {
			runs.Go(func() {
				var result string
				if errs[i] = errors.Join(t.startWithSlowSyncs(0, t.nodes...), t.awaitHealthy()); errs[i] == nil {
					result, errs[i] = measure(t)
					fmt.Printf("%s, %s: %s\n", name, filepath.Base(t.nodes[0].Program), result)
				}
			})
		}
		runs.Wait()
		return errors.Join(errs...)
	}}
}

func (b *bench) electionParts() []part {
	return []part{
		b.electionPart("elect-slow-start", (*trio).measureSlowStart), b.electionPart("elect-slow-loss", (*trio).measureSlowLoss),
		b.electionPart("elect-pauses", (*trio).measurePauses), b.electionPart("elect-idle", (*trio).measureIdle),
		b.electionPart("elect-kill", func(t *trio) (string, error) { return t.measureFailover(syscall.SIGKILL) }),
		b.electionPart("elect-freeze", func(t *trio) (string, error) { return t.measureFailover(syscall.SIGSTOP) }),
	}
}

// startWithSlowSyncs starts nodes. With a delay, strace makes each of their syncs that much slower.
func (b *bench) startWithSlowSyncs(delay time.Duration, nodes ...*node) error {
	for _, n := range nodes {
		args := append([]string{n.Program}, n.Command().Args[1:]...)
		if delay > 0 {
			inject := fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds())
			args = append([]string{"strace", "-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", inject}, args...)
		}
		if err := n.launch(exec.CommandContext(b.ctx, args[0], args[1:]...)); err != nil {
			return err
		}
	}
	return nil
}

// awaitHealthy waits until each node could be lost.
func (t *trio) awaitHealthy() error {
	_, err := t.wait("all copies are current", 2*electionLimit, time.Now(), func() bool {
		return !slices.ContainsFunc(t.nodes, func(n *node) bool {
			s, err := n.status()
			if err != nil || s.Replication == nil || n.Get("/readyz", nil) != nil {
				return true
			}
			isLacking := func(h api.Home) bool { return h.UnderReplicated || h.State != api.HomeServing }
			return !s.Replication.SafeToStop || len(s.Replication.Homes) != 3 || slices.ContainsFunc(s.Replication.Homes, isLacking)
		})
	})
	return err
}

// findLeader returns the leader and the other nodes.
func (t *trio) findLeader() (leader *node, others []*node, err error) {
	s, err := t.nodes[0].status()
	if err != nil || s.Leader == nil {
		return nil, nil, errors.Join(errors.New("the cluster has no leader"), err)
	}
	i := slices.IndexFunc(t.nodes, func(n *node) bool { return n.Name == *s.Leader })
	return t.nodes[i], slices.Delete(slices.Clone(t.nodes), i, i+1), nil
}

// countElections reads the logs.
func (t *trio) countElections() (count int) {
	for _, n := range t.nodes {
		count += strings.Count(n.Log.String(), "election won")
	}
	return count
}

// openSession connects the persistent client of these parts.
func openSession(n *node) (*mqtt, error) { return dialAs(n.MQTT, packet.Connect{ClientID: "device"}) }

// awaitRecovery returns the time from begin until a node wins an election, and until the persistent client can connect to n.
func (t *trio) awaitRecovery(n *node, elections int, begin time.Time) (elected, served time.Duration, err error) {
	if elected, err = t.wait("a leader is elected", electionLimit, begin, func() bool { return t.countElections() > elections }); err != nil {
		return 0, 0, err
	}
	served, err = t.wait("a persistent client connects", electionLimit, begin, func() bool {
		c, err := openSession(n)
		if c != nil {
			c.Close()
		}
		return err == nil
	})
	return elected, served, err
}

// describeRecovery formats the result of awaitRecovery. A cluster that does not recover is a result too.
func describeRecovery(elected, served time.Duration, err error) string {
	switch {
	case elected == 0:
		return err.Error()
	case err != nil:
		return fmt.Sprintf("a leader after %.1f s; %v", elected.Seconds(), err)
	}
	return fmt.Sprintf("a leader after %.1f s, a persistent client after %.1f s", elected.Seconds(), served.Seconds())
}

// measureSlowStart kills all nodes, and starts them with syncs of 250 ms.
func (t *trio) measureSlowStart() (string, error) {
	kill(t.nodes...)
	elections, begin := t.countElections(), time.Now()
	if err := t.startWithSlowSyncs(250*time.Millisecond, t.nodes...); err != nil {
		return "", err
	}
	return describeRecovery(t.awaitRecovery(t.nodes[0], elections, begin)), t.ctx.Err()
}

// measureSlowLoss gives the followers syncs of 400 ms, and kills the leader, which has the persistent client's session.
func (t *trio) measureSlowLoss() (string, error) {
	leader, others, err := t.findLeader()
	if err != nil {
		return "", err
	}
	for _, n := range others {
		if err := n.Process.Cmd.Process.Signal(syscall.SIGTERM); err != nil {
			return "", err
		}
		<-n.Process.Done()
		if err := errors.Join(t.startWithSlowSyncs(400*time.Millisecond, n), t.awaitHealthy()); err != nil {
			return "", err
		}
	}
	c, err := openSession(leader)
	if err != nil {
		return "", err
	}
	c.Close()
	elections, begin := t.countElections(), time.Now()
	kill(leader)
	return describeRecovery(t.awaitRecovery(others[0], elections, begin)), t.ctx.Err()
}

// measureFailover sends a signal to the leader, which has the persistent client's session.
func (t *trio) measureFailover(signal syscall.Signal) (string, error) {
	var elected, served []float64
	for range t.rounds {
		leader, others, err := t.findLeader()
		if err != nil {
			return "", err
		}
		c, err := openSession(leader)
		if err = errors.Join(err, t.settled(t.nodes)); err != nil {
			return "", err
		}
		c.Close()
		elections, begin := t.countElections(), time.Now()
		if err := leader.Process.Cmd.Process.Signal(signal); err != nil {
			return "", err
		}
		first, second, err := t.awaitRecovery(others[0], elections, begin)
		if err != nil {
			return "", err
		}
		elected, served = append(elected, first.Seconds()), append(served, second.Seconds())
		kill(leader)
		if err := errors.Join(t.startWithSlowSyncs(0, leader), t.awaitHealthy()); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("a leader after %s s, a persistent client after %s s", spread(elected, "%.2f"), spread(served, "%.2f")), nil
}

// measurePauses stops all nodes for 600 ms every two seconds, while they carry ten messages per second.
func (t *trio) measurePauses() (string, error) {
	const pauses, pause, period = 19, 600 * time.Millisecond, 2 * time.Second
	subscriber, err := openSession(t.nodes[0])
	if err != nil {
		return "", err
	}
	subscribe := packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "t", QoS: 1}}}
	_, err = subscriber.request(subscribe.Append(nil, packet.V311), packet.TypeSuback)
	subscriber.Close()
	if err != nil {
		return "", err
	}
	publisher, err := dial(t.nodes[1].MQTT, "publisher")
	if err != nil {
		return "", err
	}
	defer publisher.Close()
	elections, paused := t.countElections(), make(chan error, 1)
	signalAll := func(signal syscall.Signal) (err error) {
		for _, n := range t.nodes {
			err = errors.Join(err, n.Process.Cmd.Process.Signal(signal))
		}
		return err
	}
	var pauser sync.WaitGroup
	defer pauser.Wait()
	pauser.Go(func() {
		var err error
		for range pauses {
			err = errors.Join(err, signalAll(syscall.SIGSTOP))
			periodic.Sleep(t.ctx, pause)
			err = errors.Join(err, signalAll(syscall.SIGCONT))
			periodic.Sleep(t.ctx, period-pause)
		}
		paused <- err
	})
	var longest time.Duration
	for ; len(paused) == 0; time.Sleep(100 * time.Millisecond) {
		begin, message := time.Now(), packet.Publish{Topic: []byte("t"), QoS: 1, PacketID: 1}
		if _, err := publisher.request(message.Append(nil, packet.V311), packet.TypePuback); err != nil {
			return "", err
		}
		longest = max(longest, time.Since(begin))
	}
	return fmt.Sprintf("%d elections in %d pauses, longest PUBACK %.1f s", t.countElections()-elections, pauses, longest.Seconds()), <-paused
}

// measureIdle returns the CPU time of a node without clients. It begins when the leases of the benchmark's own API calls have expired.
func (t *trio) measureIdle() (string, error) {
	periodic.Sleep(t.ctx, time.Minute+5*time.Second)
	seconds, err := cpuDuring(t.nodes, func() error {
		periodic.Sleep(t.ctx, t.idleTime)
		return t.ctx.Err()
	})
	return fmt.Sprintf("%.3f%% of a core for each node", 100*seconds/3/t.idleTime.Seconds()), err
}
