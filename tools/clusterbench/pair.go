//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file measures two servers and a third node that has no clients.

const (
	pairDevices  = 150_000
	pairDistance = 50 * time.Millisecond // the round trip to a slow third node, and the delay of its syncs
	pairRate     = 1000                  // messages per second
	probeDevices = 16
)

// pairOptions are the flags of these parts.
type pairOptions struct {
	limitMB    int64
	thirdRoles []string
}

func pairFlags() *pairOptions {
	o := &pairOptions{thirdRoles: []string{"server", "tiebreaker"}}
	flag.Func("third", "comma-separated `roles` of the third node in the parts whose names begin with pair- (default server,tiebreaker)", func(list string) error {
		o.thirdRoles = strings.Split(list, ",")
		return nil
	})
	flag.Int64Var(&o.limitMB, "limit", 0, "memory limit in `MB` for the third node of a pair (default: none)")
	return o
}

// pair is a cluster whose last node has no listeners for clients.
type pair struct {
	*fleet
	*pairOptions
	role    string // the third node's cluster.role
	servers []*node
	third   *node
	watches map[*node]*testkit.MemoryWatch
}

func (b *bench) pairParts() []part {
	each := func(name string, situation func(*pair) error) part {
		return b.fleetPart(name, func(f *fleet) error {
			for _, role := range b.pair.thirdRoles {
				p := &pair{fleet: f, pairOptions: b.pair, role: role, watches: map[*node]*testkit.MemoryWatch{}}
				if err := f.discard(p.runWithNewNodes(situation)); err != nil {
					return fmt.Errorf("with a %s as the third node: %w", role, err)
				}
			}
			return nil
		})
	}
	return []part{each("pair-loss", (*pair).measureLosses), each("pair-distance", (*pair).measureDistance), each("pair-memory", (*pair).measureMemory)}
}

func (p *pair) runWithNewNodes(situation func(*pair) error) (err error) {
	if p.nodes, err = p.newNodes(3); err != nil {
		return err
	}
	p.servers, p.third = p.nodes[:2], p.nodes[2]
	p.third.Settings["listener.tcp.external"], p.third.Settings[p.traits.listenerKey()] = "off", "off"
	p.third.Settings["cluster.role"] = p.role
	if p.limitMB > 0 {
		p.third.Settings["node.memory_limit"] = fmt.Sprint(p.limitMB, "MB")
	}
	return situation(p)
}

func (p *pair) recordThird(name string, value float64) {
	p.record(fmt.Sprintf("%s, third node is a %s: %s", p.part, p.role, name), value)
}

// startWatched starts the nodes, and kills the third one if it exceeds -limit.
func (p *pair) startWatched() error {
	if err := p.startServers(p.servers...); err != nil {
		return err
	}
	if err := p.start(p.third); err != nil {
		return err
	}
	p.watches[p.third] = p.third.Process.WatchMemory(p.limitMB << 20)
	return p.awaitCopies(p.nodes)
}

// startServers starts servers, and follows their peak memory.
func (p *pair) startServers(servers ...*node) error {
	if err := p.start(servers...); err != nil {
		return err
	}
	for _, n := range servers {
		p.watches[n] = n.Process.WatchMemory(0)
	}
	return nil
}

// awaitRetirement waits until the home of the lost node has been emptied, or the third node has been killed.
func (p *pair) awaitRetirement(lost, through *node) error {
	_, err := p.wait("the adoption is finished", fleetTimeout, time.Now(), func() bool {
		s, err := through.status()
		isOwn := func(h api.Home) bool { return h.Owner == lost.Name }
		return p.watches[p.third].Killed() || err == nil && s.Replication != nil && !slices.ContainsFunc(s.Replication.Homes, isOwn)
	})
	return err
}

// measureLosses kills each server in turn, and starts it again when its sessions have moved. All devices are offline, and have a queued message.
func (p *pair) measureLosses() error {
	p.Devices = max(int(pairDevices*p.scale), minDevices)
	if err := p.startWatched(); err != nil {
		return err
	}
	if err := p.each(p.Devices, slowStepTimeout, func(i int) error { return createSession(p.servers[i%2].MQTT, i, deviceTopic(i)) }); err != nil {
		return err
	}
	if _, err := fillQueues(p.servers[0].MQTT, commandSize, func(i int) (string, bool) { return deviceTopic(i), i < p.Devices }); err != nil {
		return err
	}
	if err := errors.Join(p.awaitCopies(p.nodes), p.settled(p.nodes)); err != nil {
		return err
	}
	p.recordThird("its memory before the losses (MB)", float64(p.third.Process.AnonymousMemory()>>20))
	endProfiles := p.profile(p.nodes[2:])
	var serverPeak int64
	for k, lost := range p.servers {
		serverPeak = max(serverPeak, p.watches[lost].Peak())
		if err := p.loseServer(k); p.watches[p.third].Killed() {
			p.recordThird("it exceeds its limit", 1)
			return nil
		} else if err != nil {
			return err
		}
	}
	serverPeak = max(serverPeak, p.watches[p.servers[0]].Peak(), p.watches[p.servers[1]].Peak())
	peak := p.watches[p.third].Peak()
	p.recordThird("its peak memory (MB)", float64(peak>>20))
	p.recordThird("peak memory of a server (MB)", float64(serverPeak>>20))
	p.recordThird("its peak memory relative to a server's", float64(peak)/float64(serverPeak))
	p.recordThird("its disk space (MB)", diskBytes(p.third.Dir)/1e6)
	// The last devices have not connected since they were enrolled.
	return errors.Join(endProfiles(), p.each(min(sampleSize, p.Devices-2*probeDevices), fleetTimeout, func(k int) error {
		i := p.Devices - 1 - k
		return wrapDevice(deviceID(i), resumeSession(p.servers[k%2].MQTT, i, deviceTopic(i)))
	}))
}

// loseServer kills server k, measures how long some of its devices wait, and starts it again.
func (p *pair) loseServer(k int) error {
	lost, left, begin := p.servers[k], p.servers[1-k], time.Now()
	kill(lost)
	if err := p.each(probeDevices, fleetTimeout, func(n int) error {
		i := 2*n + k
		return wrapDevice(deviceID(i), resumeSession(left.MQTT, i, deviceTopic(i)))
	}); err != nil {
		return err
	}
	p.recordThird(fmt.Sprintf("loss %d: devices are served after (s)", k+1), time.Since(begin).Seconds())
	if err := p.awaitRetirement(lost, left); err != nil {
		return err
	}
	p.recordThird(fmt.Sprintf("loss %d: all sessions have moved after (s)", k+1), time.Since(begin).Seconds())
	if err := p.startServers(lost); err != nil {
		return err
	}
	if err := p.await("the server is back", p.nodes, func() error { return lost.Get("/readyz", nil) }); err != nil {
		return err
	}
	return errors.Join(p.awaitCopies(p.nodes), p.settled(p.nodes))
}

// measureDistance compares the acknowledgments of the servers while the third node is distant and slow with those while it is down. That
// node stands for another machine, so it has the lowest priority, and its data is in memory instead of on the servers' disk.
func (p *pair) measureDistance() (err error) {
	far, err := p.newFarNetwork()
	if err != nil {
		return err
	}
	defer far.close()
	if p.third.Dir, err = os.MkdirTemp("/dev/shm", "clusterbench-"); err != nil {
		return err
	}
	p.Devices, p.third.niceness = singlesDevices, 19
	if err := errors.Join(
		far.relay(p.third.HTTP, outside, far.inside, 0),
		far.relay(p.third.link, outside, far.inside, pairDistance),
		far.relay(p.servers[0].link, far.inside, outside, pairDistance),
		far.relay(p.servers[1].link, far.inside, outside, pairDistance),
		p.start(p.servers...),
		far.inside(func() error { return p.startWithSlowSyncs(pairDistance, p.third) }),
	); err != nil {
		return err
	}
	if err := errors.Join(p.awaitCopies(p.nodes), p.settled(p.nodes)); err != nil {
		return err
	}
	slow, err := p.measureAcks()
	if err != nil {
		return err
	}
	for _, args := range [][]string{{"alerts"}, {"alerts", "--past"}} {
		alerts, _ := p.servers[0].Ctl(args...).CombinedOutput() // the exit status only repeats the output
		fmt.Printf("%s", alerts)
	}
	kill(p.third)
	far.close()
	periodic.Sleep(p.ctx, 10*time.Second) // until it is marked down, and its home is adopted
	down, err := p.measureAcks()
	if err != nil {
		return err
	}
	for i, who := range []string{"a fleet", "one waiting publisher"} {
		p.recordThird("PUBACK p99 of "+who+" while it is slow (ms)", slow[i])
		p.recordThird("PUBACK p99 of "+who+" while it is down (ms)", down[i])
		p.recordThird("PUBACK p99 of "+who+", slow relative to down", slow[i]/down[i])
	}
	return nil
}

// measureAcks returns the 99th percentiles of a fleet that sends single messages, and of a publisher that waits for each acknowledgment.
func (p *pair) measureAcks() (milliseconds [2]float64, err error) {
	servers := *p.fleet
	servers.nodes = p.servers
	if err := servers.withSingles(pairRate, func(s *singles) error {
		s.takeLatencies()
		periodic.Sleep(p.ctx, singlesTime)
		acks, _ := s.takeLatencies()
		milliseconds[0] = p99(acks)
		return nil
	}); err != nil {
		return milliseconds, err
	}
	const topic = "waiting"
	if err := subscribeOffline(p.servers[1].MQTT, topic, topic); err != nil {
		return milliseconds, err
	}
	subscriber, subscriberErr := dialAs(p.servers[1].MQTT, packet.Connect{ClientID: topic})
	publisher, publisherErr := dial(p.servers[0].MQTT, "publisher")
	defer closeClients([]*mqtt{subscriber, publisher})
	if err := errors.Join(subscriberErr, publisherErr); err != nil {
		return milliseconds, err
	}
	go subscriber.acknowledgeAll()
	message := (&packet.Publish{Topic: []byte(topic), QoS: 1, PacketID: 1, Payload: make([]byte, commandSize)}).Append(nil, packet.V311)
	sample, _, err := p.timeCalls(1, func(int) error {
		_, err := publisher.request(message, packet.TypePuback)
		return err
	})
	milliseconds[1] = sample.p99.Seconds() * 1000
	return milliseconds, err
}

// measureMemory measures the third node's live memory and disk space for each user, retained message and session.
func (p *pair) measureMemory() error {
	p.Devices = max(int(100_000*p.scale), minDevices)
	p.sessions = p.Devices
	if err := p.startWatched(); err != nil {
		return err
	}
	steps := []part{
		{"user", func() error { return p.addUsers(p.Devices) }},
		{"retained message of 64 bytes", func() error { return p.publishForEach(p.servers[0], stateTopic, true) }},
		{"session with its own topic filter", func() error {
			return p.eachClient(slowStepTimeout, func(i int) error { return createSession(p.servers[i%2].MQTT, i, deviceTopic(i)) })
		}},
	}
	if !p.traits.hasUsers() {
		steps = slices.Delete(steps, 0, 1)
	}
	memory, err := memoryUsed(p.third)
	if err != nil {
		return err
	}
	p.recordThird("its memory without data (MB)", float64(p.third.Process.AnonymousMemory()>>20))
	p.recordThird("its disk space without data (MB)", diskBytes(p.third.Dir)/1e6)
	for _, step := range steps {
		memoryBefore, diskBefore := memory, diskBytes(p.third.Dir)
		if err := errors.Join(step.run(), p.awaitCopies(p.nodes), p.awaitIdle()); err != nil {
			return err
		}
		if memory, err = memoryUsed(p.third); err != nil {
			return err
		}
		p.recordThird("live memory for each "+step.name+" (bytes)", float64(memory-memoryBefore)/float64(p.Devices))
		p.recordThird("disk space for each "+step.name+" (bytes)", (diskBytes(p.third.Dir)-diskBefore)/float64(p.Devices))
	}
	p.recordThird("its peak memory (MB)", float64(p.watches[p.third].Peak()>>20))
	return p.profile(p.nodes[2:])()
}

// memoryUsed returns the memory of a node after a garbage collection.
func memoryUsed(n *node) (int64, error) {
	var vm api.VM
	err := errors.Join(n.Request("POST", "/api/node/vm/gc", nil, nil), n.Get("/api/node/vm", &vm))
	return int64(vm.Memory.Used), err
}

// startWithSlowSyncs starts a node under strace, which delays each of its syncs.
func (b *bench) startWithSlowSyncs(delay time.Duration, n *node) error {
	inject := fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds())
	args := []string{"-D", "-f", "--seccomp-bpf", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", inject, n.Program}
	return n.launch(exec.CommandContext(b.ctx, "strace", append(args, n.Command().Args[1:]...)...))
}
