//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file measures messages to a whole fleet. The devices have persistent sessions, and all messages have QoS 1.

// The sizes of the payloads in the broadcasts.
var (
	burstOfShortMessages = slices.Repeat([]int{100}, 300)
	firmwareUpdate       = slices.Repeat([]int{32_000}, 60)
)

func (b *bench) broadcastParts() []part {
	return []part{
		b.fleetPart("broadcast-offline", func(f *fleet) error { return f.measureStall("Burst on one node", 1, 50_000, burstOfShortMessages) }),
		b.fleetPart("broadcast-cluster", func(f *fleet) error { return f.measureStall("Burst on three nodes", 3, 50_000, burstOfShortMessages) }),
		b.fleetPart("broadcast-million", func(f *fleet) error { return f.measureStall("Single message", 1, 1_000_000, []int{100}) }),
		b.fleetPart("broadcast-connected", func(f *fleet) error { return f.compareCPU("Connected devices", 8_000, f.serveConnected) }),
		b.fleetPart("broadcast-return", func(f *fleet) error { return f.compareCPU("Returning devices", 20_000, f.serveReturning) }),
		b.fleetPart("broadcast-update", (*fleet).measureUpdate),
		b.fleetPart("broadcast-loss", (*fleet).measureBroadcastLoss),
	}
}

// withAudience calls run with new nodes, on which the given number of offline devices, times -scale, have subscribed to the
// broadcasts and to their own commands.
func (f *fleet) withAudience(start func() error, devices int, run func() error) (err error) {
	defer func() { err = f.discard(err) }()
	f.Devices = max(int(float64(devices)*f.scale), minDevices)
	if err := start(); err != nil {
		return err
	}
	err = f.each(f.Devices, slowStepTimeout, func(i int) error {
		return createSession(f.nodes[i%len(f.nodes)].MQTT, i, broadcastTopic, deviceTopic(i))
	})
	if err != nil {
		return fmt.Errorf("create sessions: %w", err)
	}
	err = run()
	if n := duplicates.Swap(0); n > 0 {
		f.record(f.part+": duplicate messages", float64(n))
	}
	return err
}

// withLacewing is withAudience for size nodes of Lacewing with default settings.
func (f *fleet) withLacewing(size, devices int, run func() error) error {
	return f.withAudience(func() error { return f.startDefaults(size) }, devices, func() error {
		endProfile := f.profile(f.nodes[size/2:]) // the first node of a cluster may be destroyed
		return errors.Join(run(), endProfile())
	})
}

// startDefaults starts size nodes of Lacewing with default settings.
func (f *fleet) startDefaults(size int) (err error) {
	if f.nodes, err = f.newNodes(size); err != nil {
		return err
	}
	if err := f.start(f.nodes...); err != nil {
		return err
	}
	if size > 1 {
		return f.awaitCopies(f.nodes)
	}
	return f.awaitClients(f.nodes)
}

// queueBroadcast publishes messages of the given sizes, and waits until the nodes have finished their work on them.
func (f *fleet) queueBroadcast(sizes []int) error {
	if err := publishBroadcast(f.nodes[0].MQTT, sizes); err != nil {
		return err
	}
	return f.awaitIdle()
}

// awaitIdle waits until the nodes use less than a tenth of a CPU each, besides what the diagnosis needs to sample their sessions.
func (f *fleet) awaitIdle() error {
	sampling := 0.2 * float64(f.Devices) / 1e6
	return f.await("the nodes are idle", f.nodes, func() error {
		cpu, err := cpuDuring(f.nodes, func() error {
			periodic.Sleep(f.ctx, time.Second)
			return nil
		})
		if cpu > 0.1*float64(len(f.nodes))+sampling {
			return fmt.Errorf("they use %.1f CPUs", cpu)
		}
		return err
	})
}

// recordSpace records the disk space and the peak memory of the largest node.
func (f *fleet) recordSpace(situation string, nodes []*node) {
	var disk, memory float64
	for _, n := range nodes {
		disk = max(disk, diskBytes(n.Dir)/1e6)
		memory = max(memory, n.peakMB())
	}
	f.record(situation+": disk space (MB)", disk)
	f.record(situation+": peak memory (MB)", memory)
}

// writtenMB returns what the node's process has written to files.
func (n *node) writtenMB() float64 { return n.procValue("io", "write_bytes:") / 1e6 }

// settleTime is longer than an idle store takes to free the garbage in its journal.
const settleTime = 15 * time.Second

// measureStall measures how long other clients wait while a broadcast is queued for offline devices.
func (f *fleet) measureStall(situation string, size, devices int, sizes []int) error {
	return f.withLacewing(size, devices, func() error {
		var ping, message time.Duration
		cpu, err := cpuDuring(f.nodes, func() (err error) {
			ping, message, err = watchBystanders(f.nodes[0], f.nodes[size-1], func() error { return f.queueBroadcast(sizes) })
			return err
		})
		if err != nil {
			return err
		}
		f.record(situation+": longest wait for a PINGRESP (s)", ping.Seconds())
		f.record(situation+": longest wait for another client's message (s)", message.Seconds())
		f.record(situation+": CPU time per delivery (µs)", cpu*1e6/float64(f.Devices*len(sizes)))
		f.recordSpace(situation, f.nodes)
		alerts, _ := f.nodes[0].Ctl("alerts").CombinedOutput() // the exit status only repeats the output
		fmt.Printf("%s", alerts)
		periodic.Sleep(f.ctx, settleTime)
		f.record(situation+": disk space at rest (MB)", diskBytes(f.nodes[0].Dir)/1e6)
		return f.returnDevices(f.nodes, minDevices, sizes, 0)
	})
}

// compareCPU runs serve with Lacewing and with each other broker. serve returns the CPU time per delivery in microseconds.
func (f *fleet) compareCPU(situation string, devices int, serve func(situation string) (float64, error)) error {
	measure := func(situation string, cpu *float64) func() error {
		return func() (err error) {
			written := f.nodes[0].writtenMB()
			if *cpu, err = serve(situation); err != nil {
				return err
			}
			f.record(situation+": CPU time per delivery (µs)", *cpu)
			f.record(situation+": written (MB)", f.nodes[0].writtenMB()-written)
			f.record(situation+": peak memory (MB)", f.nodes[0].peakMB())
			return nil
		}
	}
	var own, other float64
	if err := f.withLacewing(1, devices, measure(situation, &own)); err != nil {
		return err
	}
	for _, peer := range f.standalonePeers() {
		start := func() error { return f.startPeer(peer) }
		if err := f.withAudience(start, devices, measure(situation+" on "+peer.name, &other)); err != nil {
			return fmt.Errorf("%s: %w", peer.name, err)
		}
		f.record(situation+": CPU time relative to "+peer.name, own/other)
	}
	return nil
}

// serveConnected sends a burst to devices that read it as fast as they can.
func (f *fleet) serveConnected(string) (float64, error) {
	sizes := slices.Repeat([]int{120}, 300)
	clients := make([]*mqtt, f.Devices)
	defer closeClients(clients)
	err := f.each(f.Devices, fleetTimeout, func(i int) (err error) {
		clients[i], _, err = connectDevice(f.nodes[0].MQTT, i)
		return err
	})
	if err != nil {
		return 0, err
	}
	cpu, err := cpuDuring(f.nodes, func() error {
		results := make(chan error, len(clients))
		for i, c := range clients {
			go func() { results <- c.receiveBroadcast(i, sizes, 0) }()
		}
		if err := publishBroadcast(f.nodes[0].MQTT, sizes); err != nil {
			return err
		}
		for range clients {
			if err := <-results; err != nil {
				return err
			}
		}
		return f.awaitIdle()
	})
	return cpu * 1e6 / float64(f.Devices*len(sizes)), err
}

// serveReturning queues a burst for offline devices, and lets a quarter of them return.
func (f *fleet) serveReturning(situation string) (float64, error) {
	sizes := slices.Repeat([]int{120}, 250)
	queueing, err := cpuDuring(f.nodes, func() error { return f.queueBroadcast(sizes) })
	if err != nil {
		return 0, err
	}
	returning := f.Devices / 4
	delivering, err := cpuDuring(f.nodes, func() error { return f.returnDevices(f.nodes, returning, sizes, 0) })
	if err != nil {
		return 0, err
	}
	queueing *= 1e6 / float64(f.Devices*len(sizes))
	delivering *= 1e6 / float64(returning*len(sizes))
	f.record(situation+": CPU time to queue a message (µs)", queueing)
	f.record(situation+": CPU time to deliver it (µs)", delivering)
	return queueing + delivering, nil
}

// measureUpdate measures what a node writes while a twentieth of its devices fetch a large update.
func (f *fleet) measureUpdate() error {
	return f.withLacewing(1, 20_000, func() error {
		if err := f.queueBroadcast(firmwareUpdate); err != nil {
			return err
		}
		written := f.nodes[0].writtenMB()
		if err := f.returnDevices(f.nodes, f.Devices/20, firmwareUpdate, 0); err != nil {
			return err
		}
		f.record("Update: written while devices fetch it (MB)", f.nodes[0].writtenMB()-written)
		f.recordSpace("Update", f.nodes)
		return nil
	})
}

// measureBroadcastLoss queues a command for each device of three nodes, an update, short messages and another command. It then
// destroys a node. A twentieth of the devices return at once, and as many after an empty node has replaced the lost one.
func (f *fleet) measureBroadcastLoss() error {
	return f.withLacewing(3, 100_000, func() error {
		sizes := slices.Concat(firmwareUpdate, burstOfShortMessages[:200])
		lost, left := f.nodes[0], f.nodes[1:]
		commander := *f.bench
		commander.sessions = f.Devices
		sendCommands := func() error { return commander.publishForEach(lost, deviceTopic, false) }
		begin := time.Now()
		if err := errors.Join(sendCommands(), f.queueBroadcast(sizes), sendCommands(), f.awaitCopies(f.nodes)); err != nil {
			return err
		}
		f.record("Broadcast before a loss: queued after (s)", time.Since(begin).Seconds())
		f.recordSpace("Broadcast before a loss", f.nodes)

		begin = time.Now()
		kill(lost)
		if err := errors.Join(os.RemoveAll(lost.Dir), f.returnDevices(left, f.Devices/20, sizes, 2)); err != nil {
			return err
		}
		f.record("Broadcast after a loss: first devices served after (s)", time.Since(begin).Seconds())
		if err := f.start(lost); err != nil {
			return err
		}
		if err := f.awaitCopies(f.nodes); err != nil {
			return err
		}
		f.record("Broadcast after a loss: copies restored after (s)", time.Since(begin).Seconds())
		f.recordSpace("Broadcast after a loss", left)
		return f.each(f.Devices/20, fleetTimeout, func(i int) error {
			return fetchBroadcast(f.nodes[i%len(f.nodes)].MQTT, f.Devices-1-i, sizes, 2)
		})
	})
}

// returnDevices has the first count devices fetch their messages, and waits until the nodes are idle unless one is down.
func (f *fleet) returnDevices(nodes []*node, count int, sizes []int, commands int) error {
	err := f.each(count, fleetTimeout, func(i int) error { return fetchBroadcast(nodes[i%len(nodes)].MQTT, i, sizes, commands) })
	if err != nil || len(nodes) < len(f.nodes) {
		return err
	}
	return f.awaitIdle()
}
