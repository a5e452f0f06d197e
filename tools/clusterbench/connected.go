//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/tools/internal/proc"
)

// This file measures more connections than a process has descriptors. The devices use a driver without sockets, in this
// process. The clients that watch them use TCP.

const (
	// loopEvents is how many connections the driver handles between two flushes.
	loopEvents = 128
	// otherRetained is how many retained messages the other client reads. The engine delivers that many in the background.
	otherRetained = 600
)

// connectedFleet is the state of the part connected.
type connectedFleet struct {
	*bench
	listener *engine.Listener
	address  string // of the TCP listener
	d        *driver
	conns    []*localConn
	watcher  *mqtt // subscribes to all wills, with a persistent session
}

// connected measures -devices connections: their memory, their keep-alives, and their wills when all of them end at once.
func (b *bench) connected() error {
	return b.withEngine(func(e *engine.Engine, l *engine.Listener, _ *store.Disk) (err error) {
		if err := e.EnableRetainer(engine.RetainerOptions{}); err != nil {
			return err
		}
		for i := range otherRetained {
			if err := e.Retain(&engine.Message{Topic: fmt.Sprint("other/", i), Payload: []byte("hello")}); err != nil {
				return err
			}
		}
		tcp, err := transport.New(e, transport.Options{})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, tcp.Close(b.ctx)) }()
		socket, err := tcp.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
		if err != nil {
			return err
		}
		if err := socket.Serve(l); err != nil {
			return err
		}
		f := &connectedFleet{bench: b, listener: l, address: socket.Addr().String(), d: newDriver(e, fleetConcurrency)}
		return f.measure()
	})
}

func (f *connectedFleet) measure() error {
	if f.idleTime < time.Second || f.idleTime > time.Hour {
		return errors.New("-idle is the keep-alive interval, and must be between 1s and 1h")
	}
	fmt.Printf("\n| %d connections | Duration (s) | CPU time for each (µs) | Slowest round trip of another client (ms) |\n|---|--:|--:|--:|\n", f.devices)
	background, err := f.phase("Another client alone", 0, 0, func() error { time.Sleep(3 * time.Second); return nil })
	if err != nil {
		return err
	}
	var before, after runtime.MemStats
	readHeap := func(m *runtime.MemStats) error { runtime.GC(); runtime.ReadMemStats(m); return nil }
	const periods = 3 // a keep-alive timer first fires after one and a half
	if f.watcher, err = f.subscribeToWills(packet.Connect{ClientID: "watcher"}); err != nil {
		return err
	}
	defer f.watcher.Close()
	for _, step := range []struct {
		name  string // empty for a step that is not measured
		count int
		run   func() error
	}{
		{"", 0, func() error { return readHeap(&before) }},
		{"Connect and subscribe", f.devices, func() error { return f.connect("closed") }},
		{"", 0, func() error { return readHeap(&after) }},
		{"Keep-alives", periods * f.devices, func() error { return f.keepAlive(periods) }},
		{"All connections close", f.devices, func() error { return f.drop("closed", f.closeAll) }},
		{"Read the retained wills", f.devices, func() error { return f.readRetainedWills("closed") }},
		{"Reconnect and subscribe", f.devices, func() error { return f.connect("silent") }},
		{"All keep-alives expire", f.devices, func() error { return f.drop("silent", func() { f.setKeepAlive(1) }) }},
		{"", 0, func() error { f.closeAll(); return f.readRetainedWills("silent") }},
	} {
		if step.name == "" {
			err = step.run()
		} else {
			_, err = f.phase(step.name, step.count, background, step.run)
		}
		if err != nil {
			return err
		}
	}
	fmt.Printf("\nlive heap for each connection, with its session, subscription and will: %d bytes; peak memory of the process: %.2f GB\n",
		(after.HeapAlloc-before.HeapAlloc)/uint64(f.devices), procValue(os.Getpid(), "status", "VmHWM:")*1024/1e9)
	return nil
}

// phase calls run while another client is served, and prints a row. It returns the number of cores that the process used.
// background is how many of them the other client accounts for.
func (f *connectedFleet) phase(name string, count int, background float64, run func() error) (cores float64, err error) {
	if f.profileDir != "" {
		file, err := os.Create(filepath.Join(f.profileDir, "connected-"+strings.ToLower(strings.ReplaceAll(name, " ", "-"))+".cpu.pprof"))
		if err != nil {
			return 0, err
		}
		defer file.Close()
		if err := pprof.StartCPUProfile(file); err != nil {
			return 0, err
		}
		defer pprof.StopCPUProfile()
	}
	ctx, cancel := context.WithCancel(f.ctx)
	var other sync.WaitGroup
	var slowest time.Duration
	var otherErr error
	other.Go(func() { slowest, otherErr = serveOther(ctx, f.address) })
	before, beforeErr := proc.Read(os.Getpid())
	begin := time.Now()
	err = run()
	took := time.Since(begin).Seconds()
	after, afterErr := proc.Read(os.Getpid())
	cancel()
	other.Wait()
	if err := errors.Join(err, wrapDevice("the other client", otherErr), beforeErr, afterErr); err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	cpu, each := (after.CPU - before.CPU).Seconds(), "n/a"
	if count > 0 {
		each = fmt.Sprintf("%.1f", (cpu-background*took)*1e6/float64(count))
	}
	fmt.Printf("| %s | %.1f | %s | %d |\n", name, took, each, slowest.Milliseconds())
	return cpu / took, nil
}

// serveOther repeats the visit of a client with a persistent session until ctx ends. It returns the longest wait for a
// CONNACK, for its retained messages, or for its own QoS 1 message.
func serveOther(ctx context.Context, address string) (slowest time.Duration, err error) {
	publish := (&packet.Publish{PacketID: 1, Topic: []byte("other/0"), Payload: []byte("hello"), QoS: 1, Retain: true}).Append(nil, packet.V311)
	subscribe := (&packet.Subscribe{PacketID: 2, Filters: []packet.Subscription{{Filter: "other/+"}}}).Append(nil, packet.V311)
	unsubscribe := (&packet.Unsubscribe{PacketID: 3, Filters: []string{"other/+"}}).Append(nil, packet.V311)
	for ; err == nil && ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		begin := time.Now()
		var c *mqtt
		if c, err = dialAs(address, packet.Connect{ClientID: "other"}); c == nil {
			break
		}
		// Each step sends a packet, and waits for the given number of packets.
		for _, step := range []struct {
			send    []byte
			replies int
		}{{nil, 0}, {publish, 1}, {subscribe, 1 + otherRetained}, {publish, 2}, {unsubscribe, 1}} {
			if err == nil && step.send != nil {
				_, err = c.Write(step.send)
			}
			for k := 0; k < step.replies && err == nil; k++ {
				_, _, err = c.receive()
			}
			slowest, begin = max(slowest, time.Since(begin)), time.Now()
		}
		err = errors.Join(err, c.disconnect())
	}
	return slowest, err
}

// connect connects all devices with a persistent session and a retained will, and subscribes them.
func (f *connectedFleet) connect(will string) error {
	f.conns = make([]*localConn, 0, f.devices)
	for from := 0; from < f.devices; from += fleetConcurrency {
		for i := from; i < min(from+fleetConcurrency, f.devices); i++ {
			p, err := f.d.accept(f.listener)
			if err != nil {
				return err
			}
			connect := packet.Connect{
				Version: packet.V311, ClientID: fleetID(i), KeepAlive: 3600,
				Will: &packet.Will{Topic: willTopic(i), Payload: []byte(will), QoS: 1, Retain: true},
			}
			f.conns = append(f.conns, p)
			p.stage(connect.Append(nil, packet.V311))
		}
		batch := f.conns[from:]
		if err := f.awaitReplies(len(batch)); err != nil {
			return err
		}
		for k, p := range batch {
			p.stage((&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: commandTopic(from + k), QoS: 1}}}).Append(nil, packet.V311))
		}
		if err := f.awaitReplies(len(batch)); err != nil {
			return err
		}
	}
	return nil
}

// awaitReplies flushes the driver, and waits until the broker has written to count connections.
func (f *connectedFleet) awaitReplies(count int) error {
	f.d.b.Flush()
	timeout := time.NewTimer(time.Minute)
	defer timeout.Stop()
	for ; count > 0; count-- {
		select {
		case <-f.d.ready:
		case <-timeout.C:
			return fmt.Errorf("%d devices got no reply for a minute", count)
		case <-f.ctx.Done():
			return f.ctx.Err()
		}
	}
	return nil
}

// setKeepAlive shortens the keep-alive interval of all devices. They connect with a long one, so that they need not send
// PINGREQ until all have connected.
func (f *connectedFleet) setKeepAlive(seconds uint16) {
	for _, p := range f.conns {
		p.c.SetKeepAlive(seconds)
	}
}

// keepAlive has each device send a PINGREQ in each of some periods of -idle. They are spread evenly.
func (f *connectedFleet) keepAlive(periods int) error {
	f.setKeepAlive(uint16(f.idleTime / time.Second))
	ping := []byte{byte(packet.TypePingreq) << 4, 0}
	next := time.Now()
	for range periods {
		for batch := range slices.Chunk(f.conns, loopEvents) {
			time.Sleep(time.Until(next))
			next = next.Add(f.idleTime.Truncate(time.Second) * time.Duration(len(batch)) / time.Duration(f.devices))
			for _, p := range batch {
				p.stage(ping)
			}
			if err := f.awaitReplies(len(batch)); err != nil {
				return err
			}
		}
	}
	return nil
}

// closeAll ends all connections without a DISCONNECT.
func (f *connectedFleet) closeAll() {
	for batch := range slices.Chunk(f.conns, loopEvents) {
		for _, p := range batch {
			p.c.Closed(f.d.b, nil)
		}
		f.d.b.Flush()
	}
	f.conns = nil
}

// subscribeToWills returns a client that has subscribed to all wills at QoS 1.
func (f *connectedFleet) subscribeToWills(connect packet.Connect) (*mqtt, error) {
	c, err := dialAs(f.address, connect)
	if err == nil {
		subscribe := packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "dev/+/status", QoS: 1}}}
		_, err = c.request(subscribe.Append(nil, packet.V311), packet.TypeSuback)
	}
	return c, err
}

// readRetainedWills fails unless a new subscriber gets the will of each device.
func (f *connectedFleet) readRetainedWills(payload string) error {
	c, err := f.subscribeToWills(packet.Connect{ClientID: "reader", CleanStart: true})
	if err != nil {
		return err
	}
	return errors.Join(f.receiveWills(c, payload), c.Close())
}

// drop calls end, and fails unless the watcher gets the will of each device.
func (f *connectedFleet) drop(payload string, end func()) error {
	received := make(chan error)
	go func() { received <- f.receiveWills(f.watcher, payload) }()
	end()
	return <-received
}

// receiveWills receives and acknowledges one will with the given payload for each device.
func (f *connectedFleet) receiveWills(c *mqtt, payload string) error {
	seen, acks := make([]bool, f.devices), []byte(nil)
	for missing := f.devices; missing > 0; missing-- {
		if c.r.Buffered() == 0 {
			c.SetDeadline(time.Now().Add(time.Minute))
		}
		body, err := c.read(packet.TypePublish)
		if err != nil {
			return fmt.Errorf("%d wills are missing: %w", missing, err)
		}
		topic, rest := splitTopic(body)
		i, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(topic, "dev/"), "/status"))
		if err != nil || seen[i] || string(rest[2:]) != payload {
			return fmt.Errorf("got a wrong or repeated will on %s: %q", topic, rest[2:])
		}
		seen[i] = true
		if acks = append(acks, byte(packet.TypePuback)<<4, 2, rest[0], rest[1]); c.r.Buffered() == 0 || missing == 1 {
			if _, err := c.Write(acks); err != nil {
				return err
			}
			acks = acks[:0]
		}
	}
	return nil
}
