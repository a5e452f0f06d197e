//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// This file measures the ordinary day of a fleet: connected devices take turns sending one QoS 1 message to persistent back ends.

const (
	singlesDevices = 3000
	singlesWarmUp  = 2 * time.Second
	singlesTime    = 6 * time.Second
	poolWarmUp     = 5 * time.Second
)

// singles is such a fleet while it sends.
type singles struct {
	*fleet
	start    time.Time
	received atomic.Int64

	mu               sync.Mutex
	acks, deliveries []time.Duration // since the last call of takeLatencies
}

// measureSingles measures each rate on one node and on three, and on the other brokers.
func (f *fleet) measureSingles() error {
	for _, size := range []int{1, 3} {
		for _, rate := range f.rates {
			situation := fmt.Sprintf("%s, %d messages/s", map[int]string{1: "One node", 3: "Three nodes"}[size], rate)
			var own float64
			if err := f.withNodes(size, func() (err error) { own, err = f.recordSingles(situation, rate); return err }); err != nil {
				return err
			}
			if err := f.compareSingles(situation, size, rate, own); err != nil {
				return err
			}
		}
	}
	return nil
}

// compareSingles measures a rate on the other brokers that can have size nodes. own is Lacewing's CPU time per message.
func (f *fleet) compareSingles(situation string, size, rate int, own float64) error {
	measure := func(name string, startErr error) error {
		other, err := 0.0, startErr
		if err == nil {
			other, err = f.recordSingles(situation+" on "+name, rate)
		}
		kill(f.helpers...)
		if err := f.discard(err); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		f.record(situation+": CPU time relative to "+name, own/other)
		return nil
	}
	if size == 1 {
		for _, peer := range f.standalonePeers() {
			if err := measure(peer.name, f.startPeer(peer)); err != nil {
				return err
			}
		}
	}
	for _, peer := range f.replicatedPeers() {
		c := &contender{name: peer.name}
		startErr := peer.start(c, peer.program, size)
		f.nodes = c.nodes
		if err := measure(c.name, startErr); err != nil {
			return err
		}
	}
	return nil
}

// withNodes calls run with new nodes that have default settings and no sessions.
func (f *fleet) withNodes(size int, run func() error) (err error) {
	defer func() { err = f.discard(err) }()
	f.Devices = singlesDevices
	if err := f.startDefaults(size); err != nil {
		return err
	}
	return run()
}

// recordSingles records the cost of a rate, and returns the CPU time per message in microseconds.
func (f *fleet) recordSingles(situation string, rate int) (cpuPerMessage float64, err error) {
	err = f.withSingles(rate, func(s *singles) error {
		endProfile := f.profile(f.nodes[:1])
		s.takeLatencies()
		begin, messages := time.Now(), s.received.Load()
		syncs, sectors := deviceCounter(f.work, cacheFlushes), deviceCounter(f.work, sectorsWritten)
		wakeups := countWakeups(f.nodes)
		cpu, err := cpuDuring(f.nodes, func() error {
			periodic.Sleep(f.ctx, singlesTime)
			return nil
		})
		seconds := time.Since(begin).Seconds()
		cpuPerMessage = cpu * 1e6 / float64(s.received.Load()-messages)
		acks, deliveries := s.takeLatencies()
		f.record(situation+": CPU time per message (µs)", cpuPerMessage)
		f.record(situation+": wakeups per second", float64(countWakeups(f.nodes)-wakeups)/seconds)
		f.record(situation+": syncs per second", (deviceCounter(f.work, cacheFlushes)-syncs)/seconds)
		f.record(situation+": written (MB/s)", (deviceCounter(f.work, sectorsWritten)-sectors)*512/1e6/seconds)
		f.record(situation+": delivery p99 (ms)", p99(deliveries))
		f.record(situation+": PUBACK p99 (ms)", p99(acks))
		return errors.Join(err, endProfile())
	})
	return cpuPerMessage, err
}

// countWakeups returns the wakeups of some processes since their start.
func countWakeups(nodes []*node) (sum int64) {
	for _, n := range nodes {
		wakeups, _ := proc.Wakeups(n.Process.Cmd.Process.Pid) // reading its CPU time reports a process that has ended
		sum += wakeups
	}
	return sum
}

// The counters of a block device; see the kernel's Documentation/block/stat.rst. A process's own count of written bytes is of no use
// here, because it includes the whole of each large page that a small write has touched.
const sectorsWritten, cacheFlushes = 6, 15

// deviceCounter returns a counter of the block device that has dir, or 0 if that is unknown. Other programs count too.
func deviceCounter(dir string, field int) float64 {
	var info unix.Stat_t
	if unix.Stat(dir, &info) != nil {
		return 0
	}
	device := uint64(info.Dev)                                                                               // its type depends on the CPU
	text, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device))) // then it has no fields
	if fields := strings.Fields(string(text)); len(fields) > field {
		n, _ := strconv.ParseFloat(fields[field], 64) // likewise
		return n
	}
	return 0
}

// p99 returns the 99th percentile in milliseconds.
func p99(times []time.Duration) float64 {
	_, p := percentiles(times)
	return p.Seconds() * 1000
}

func (s *singles) takeLatencies() (acks, deliveries []time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	acks, deliveries, s.acks, s.deliveries = s.acks, s.deliveries, nil, nil
	return acks, deliveries
}

func (s *singles) note(list *[]time.Duration, sentAt time.Duration) {
	took := time.Since(s.start) - sentAt
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, took)
}

// withSingles calls run while the fleet sends at the given rate. It fails unless every message arrives.
func (f *fleet) withSingles(rate int, run func(*singles) error) error {
	s := &singles{fleet: f, start: time.Now()}
	clients, sentAt := make([]*mqtt, singlesDevices+backEnds), make([]atomic.Int64, singlesDevices)
	var readers sync.WaitGroup
	defer readers.Wait()
	defer closeClients(clients)
	err := f.each(len(clients), fleetTimeout, func(i int) (err error) {
		clients[i], _, err = connectDevice(f.nodes[i%len(f.nodes)].MQTT, i)
		if err != nil || i >= singlesDevices {
			return err
		}
		return clients[i].Conn.(*net.TCPConn).SetNoDelay(false) // most real devices leave Nagle's algorithm on
	})
	if err != nil {
		return err
	}
	for k, c := range clients[singlesDevices:] {
		filter := packet.Subscription{Filter: fmt.Sprint("dev/+/state/", k), QoS: 1}
		subscribe := packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{filter}}
		if _, err := c.request(subscribe.Append(nil, packet.V311), packet.TypeSuback); err != nil {
			return err
		}
		readers.Go(func() { s.consume(c) })
	}
	for i, c := range clients[:singlesDevices] {
		readers.Go(func() {
			c.SetDeadline(time.Time{})
			for _, err := c.read(packet.TypePuback); err == nil; _, err = c.read(packet.TypePuback) {
				s.note(&s.acks, time.Duration(sentAt[i].Load()))
			}
		})
	}
	periodic.Sleep(f.ctx, time.Second) // a device that has just connected counts as being in a hurry
	ctx, stop := context.WithCancel(f.ctx)
	total := make(chan int64, 1)
	go func() { total <- s.send(ctx, rate, clients[:singlesDevices], sentAt) }()
	periodic.Sleep(ctx, singlesWarmUp)
	err = run(s)
	stop()
	sent := <-total
	_, lost := f.wait("all messages have arrived", fleetTimeout, time.Now(), func() bool { return s.received.Load() >= sent })
	return errors.Join(err, lost)
}

// send lets the devices publish in turn until ctx ends, and returns the number of messages. A failed write shows as a lost message.
func (s *singles) send(ctx context.Context, rate int, devices []*mqtt, sentAt []atomic.Int64) (n int64) {
	p := packet.Publish{Payload: make([]byte, readingSize), QoS: 1}
	var out []byte
	for begin := time.Now(); ctx.Err() == nil; n++ {
		time.Sleep(time.Until(begin.Add(time.Duration(n) * time.Second / time.Duration(rate))))
		i, now := int(n)%len(devices), time.Since(s.start)
		p.Topic, p.PacketID = fmt.Appendf(p.Topic[:0], "dev/%d/state/%d", i, int(n)/len(s.nodes)%backEnds), uint16(int(n)/len(devices)+1)
		binary.BigEndian.PutUint64(p.Payload, uint64(now))
		sentAt[i].Store(int64(now))
		out = p.Append(out[:0], packet.V311)
		_, _ = devices[i].Write(out)
	}
	return n
}

// consume acknowledges the messages of a back end at once, until its connection ends.
func (s *singles) consume(c *mqtt) {
	c.SetDeadline(time.Time{})
	for {
		body, err := c.read(packet.TypePublish)
		if err != nil {
			return
		}
		_, rest := splitTopic(body)
		s.note(&s.deliveries, time.Duration(binary.BigEndian.Uint64(rest[2:])))
		s.received.Add(1)
		if _, err := c.Write([]byte{byte(packet.TypePuback) << 4, 2, rest[0], rest[1]}); err != nil {
			return
		}
	}
}

// A hurriedPublisher must not be slowed down by the commits that a fleet shares.
type hurriedPublisher struct {
	name        string
	connections int // it uses them in turn; with 0, it connects for each message
	inFlight    int
	isAlone     bool // it is measured without the fleet
}

// measureHurried measures the rates of publishers on one node, beside a fleet that sends 1,000 messages per second.
func (f *fleet) measureHurried() error {
	const topic, fleetRate = "hurried", 1000
	for _, p := range []hurriedPublisher{
		{"Awaits each acknowledgment", 1, 1, false},
		{"Has 100 messages in flight", 1, 100, false},
		{"Connects for each message", 0, 1, false},
		{"Uses 16 connections in turn", 16, 1, false},
		{"Uses 50 connections in turn", 50, 1, false},
		{"Uses 200 connections in turn", 200, 1, false},
		{"Uses 500 connections in turn", 500, 1, false},
		{"Uses 500 connections in turn, without a fleet", 500, 1, true},
	} {
		err := f.withNodes(1, func() error {
			measure := func(*singles) error {
				rate, err := p.measure(f.nodes[0].MQTT, topic)
				f.record(p.name+" (messages/s)", rate)
				return err
			}
			if err := subscribeOffline(f.nodes[0].MQTT, topic, topic); err != nil {
				return err
			}
			if p.isAlone {
				return measure(nil)
			}
			return f.withSingles(fleetRate, measure)
		})
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
	}
	return nil
}

// measure returns the acknowledged messages per second. The connections have been idle when it begins. A pool is measured after
// poolWarmUp.
func (p hurriedPublisher) measure(address, topic string) (rate float64, err error) {
	clients := make([]*mqtt, max(p.connections, 1))
	defer closeClients(clients)
	for i := range clients {
		if clients[i], err = dial(address, fmt.Sprint(topic, i)); err != nil {
			return 0, err
		}
	}
	var out []byte
	for i := range p.inFlight {
		out = (&packet.Publish{Topic: []byte(topic), Payload: make([]byte, readingSize), QoS: 1, PacketID: uint16(i + 1)}).Append(out, packet.V311)
	}
	time.Sleep(time.Second)
	begin, counted := time.Now(), 0
	if p.connections > 1 {
		begin = begin.Add(poolWarmUp)
	}
	for turns := 0; time.Since(begin) < singlesTime/2; turns++ {
		if time.Since(begin) >= 0 {
			counted++
		}
		if p.connections == 0 {
			if err := clients[0].disconnect(); err != nil {
				return 0, err
			}
			if clients[0], err = dial(address, topic); err != nil {
				return 0, err
			}
		}
		c := clients[turns%len(clients)]
		_, err = c.request(out, packet.TypePuback)
		for i := 1; i < p.inFlight && err == nil; i++ {
			_, err = c.read(packet.TypePuback)
		}
		if err != nil {
			return 0, err
		}
	}
	return float64(counted*p.inFlight) / time.Since(begin).Seconds(), nil
}
