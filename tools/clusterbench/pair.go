//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file measures two servers and a third node that has no clients.

const (
	pairDevices  = 150_000
	pairDistance = 50 * time.Millisecond // the round trip to a slow third node, and the delay of its syncs
	pairRate     = 1000                  // messages per second
	probeDevices = 16
)

// pair is a cluster whose last node has no listeners for clients.
type pair struct {
	*failover
	role    string // the third node's cluster.role
	servers []*node
	third   *node
}

func (b *bench) pairParts() []part {
	each := func(name string, situation func(*pair) error) part {
		return b.failoverPart(name, func(f *failover) error {
			for _, role := range f.thirdRoles {
				clear(f.watches)
				p := &pair{failover: f, role: role}
				if err := p.prepareNodes(); err != nil {
					return err
				}
				if err := f.discard(situation(p)); err != nil {
					return fmt.Errorf("with a %s as the third node: %w", role, err)
				}
			}
			return nil
		})
	}
	return []part{each("pair-loss", (*pair).measureLosses), each("pair-distance", (*pair).measureDistance), each("pair-memory", (*pair).measureMemory)}
}

func (p *pair) prepareNodes() (err error) {
	if p.nodes, err = p.newNodes(3); err != nil {
		return err
	}
	p.servers, p.third = p.nodes[:2], p.nodes[2]
	p.third.Settings["listener.tcp.external"], p.third.Settings[p.traits.listenerKey()] = "off", "off"
	p.third.Settings["cluster.role"] = p.role
	if p.limitMB > 0 {
		p.third.Settings["node.memory_limit"] = fmt.Sprint(p.limitMB, "MB")
	}
	return nil
}

func (p *pair) recordThird(name string, value float64) {
	p.record(fmt.Sprintf("%s, third node is a %s: %s", p.part, p.role, name), value)
}

// startWatched starts the nodes, and kills the third one if it exceeds -limit.
func (p *pair) startWatched() error {
	if err := p.startLimited(p.nodes[:2]...); err != nil {
		return err
	}
	if err := p.start(p.third); err != nil {
		return err
	}
	p.watches[p.third] = p.third.Process.WatchMemory(p.limitMB << 20)
	return p.awaitCopies(p.nodes)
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
		if err := p.loseServer(k); p.countKilled() > 0 {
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
	if err := p.startLimited(lost); err != nil {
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
