//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file measures whether the other nodes survive the loss of the last one. A node that exceeds its memory limit is killed, as in a
// container.

func (b *bench) failoverParts() []part {
	burst := func(name string, devices, messages int, limitMB int64) part {
		return b.failoverPart(name, func(f *failover) error { return f.measureBurst(devices, messages, cmp.Or(f.limitMB, limitMB)) })
	}
	return []part{
		burst("failover-burst", 4000, 400, 256),
		burst("failover-growth", 1500, 300, 0),
		burst("failover-flood", 4000, 4000, 256),
		b.failoverPart("failover-memory", (*failover).measureFullMemory),
		b.failoverPart("failover-store-60", func(f *failover) error { return f.measureFullStores(60) }),
		b.failoverPart("failover-store-80", func(f *failover) error { return f.measureFullStores(80) }),
		b.failoverPart("failover-roaming", (*failover).measureRoaming),
		b.failoverPart("failover-three", func(f *failover) error { return f.measureTwoLosses(3, 100_000) }),
		b.failoverPart("failover-five", func(f *failover) error { return f.measureTwoLosses(5, 20_000) }),
	}
}

// failoverOptions are the flags of these parts.
type failoverOptions struct {
	share          float64
	limitMB        int64
	updateMessages int
	thirdRoles     []string
}

func failoverFlags() *failoverOptions {
	o := &failoverOptions{thirdRoles: []string{"server", "tiebreaker"}}
	flag.Func("third", "comma-separated `roles` of the third node in the parts whose names begin with pair- (default server,tiebreaker)", func(list string) error {
		o.thirdRoles = strings.Split(list, ",")
		return nil
	})
	flag.Float64Var(&o.share, "share", 0, "`percent` of the memory limit to fill in the part failover-memory (default: as much as the cluster accepts)")
	flag.Int64Var(&o.limitMB, "limit", 0, "memory limit in `MB` for the bursts, for the third node of a pair, and for the parts failover-three and failover-five (default: the lowest that the cluster accepts)")
	flag.IntVar(&o.updateMessages, "update", len(firmwareUpdate), "messages of 32 KB in the update of the parts failover-three and failover-five")
	return o
}

// failover is a fleet whose nodes have a memory limit.
type failover struct {
	*fleet
	*failoverOptions
	limit   int64 // in bytes, or 0
	watches map[*node]*testkit.MemoryWatch
}

func (b *bench) failoverPart(name string, situation func(*failover) error) part {
	return b.fleetPart(name, func(f *fleet) error {
		return f.discard(situation(&failover{fleet: f, failoverOptions: b.failover, watches: map[*node]*testkit.MemoryWatch{}}))
	})
}

// startCluster starts size nodes with the given memory limit and further settings.
func (f *failover) startCluster(size int, limitMB int64, settings map[string]string) (err error) {
	if f.nodes, err = f.newNodes(size); err != nil {
		return err
	}
	f.limit = limitMB << 20
	for _, n := range f.nodes {
		n.copies = size
		maps.Copy(n.Settings, settings)
		if limitMB > 0 {
			n.Settings["node.memory_limit"] = fmt.Sprint(limitMB, "MB")
		}
	}
	if err := f.startLimited(f.nodes...); err != nil {
		return err
	}
	return f.awaitCopies(f.nodes)
}

func (f *failover) startLimited(nodes ...*node) error {
	if err := f.start(nodes...); err != nil {
		return err
	}
	f.watch(nodes...)
	return nil
}

// watch kills each of the nodes when it exceeds the limit.
func (f *failover) watch(nodes ...*node) {
	for _, n := range nodes {
		f.watches[n] = n.Process.WatchMemory(f.limit)
	}
}

// countKilled returns how many nodes have exceeded their limit.
func (f *failover) countKilled() (killed int) {
	for _, w := range f.watches {
		if w.Killed() {
			killed++
		}
	}
	return killed
}

// recordSurvivors records the peak memory of the nodes, and returns it in bytes.
func (f *failover) recordSurvivors(nodes []*node) (peak int64) {
	for _, n := range nodes {
		peak = max(peak, f.watches[n].Peak())
	}
	f.record(f.part+": peak memory of a survivor (MB)", float64(peak>>20))
	f.record(f.part+": survivors that exceed their limit", float64(f.countKilled()))
	return peak
}

func freeze(n *node) error { return n.Process.Cmd.Process.Signal(syscall.SIGSTOP) }

// awaitAdoption waits until one of the nodes runs a guest, or has been killed.
func (f *failover) awaitAdoption(nodes []*node) error {
	_, err := f.wait("the adoption begins", fleetTimeout, time.Now(), func() bool {
		return f.countKilled() > 0 || slices.ContainsFunc(nodes, func(n *node) bool {
			return strings.Contains(n.Log.String(), "adopting the sessions of a lost node")
		})
	})
	return err
}

// awaitRetirement waits until the home of the lost node has been emptied, or a node has been killed.
func (f *failover) awaitRetirement(lost, through *node) error {
	_, err := f.wait("the adoption is finished", fleetTimeout, time.Now(), func() bool {
		s, err := through.status()
		isOwn := func(h api.Home) bool { return h.Owner == lost.Name }
		return f.countKilled() > 0 || err == nil && s.Replication != nil && !slices.ContainsFunc(s.Replication.Homes, isOwn)
	})
	return err
}

// serveDevices runs visit for all numbers below count at once, and repeats it on the next node after an errRetry. It stops when a node is
// killed, or after the timeout, and returns how many have succeeded.
func (f *failover) serveDevices(nodes []*node, count int, timeout time.Duration, visit func(address string, i int) error) (int, error) {
	ctx, cancel := context.WithTimeout(f.ctx, timeout)
	defer cancel()
	var served atomic.Int64
	var failure atomic.Pointer[error]
	var devices sync.WaitGroup
	for i := range count {
		devices.Go(func() {
			for attempt := 0; ctx.Err() == nil && f.countKilled() == 0; attempt++ {
				err := visit(nodes[(i+attempt)%len(nodes)].MQTT, i)
				if err == nil {
					served.Add(1)
					return
				}
				if !errors.Is(err, errRetry) {
					failure.Store(&err)
					return
				}
				periodic.Sleep(ctx, time.Second)
			}
		})
	}
	devices.Wait()
	if err := failure.Load(); err != nil && f.countKilled() == 0 {
		return int(served.Load()), *err
	}
	return int(served.Load()), nil
}

// fetchAtOnce has count devices fetch a broadcast at the same time, and returns how many have got all of it in order. A device that is
// disconnected continues where it was.
func (f *failover) fetchAtOnce(nodes []*node, count int, device func(k int) int, sizes []int) (int, error) {
	received := make([]int, count)
	return f.serveDevices(nodes, count, fleetTimeout, func(address string, k int) error {
		c, present, err := connectDevice(address, device(k))
		if err != nil {
			return fmt.Errorf("%w: %w", errRetry, err)
		}
		defer c.Close()
		if !present {
			return fmt.Errorf("%s: the session is lost", deviceID(device(k)))
		}
		err = c.continueBroadcast(device(k), sizes, 0, &received[k])
		if err != nil && !errors.Is(err, errWrongMessage) && !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("%w: %w", errRetry, err)
		}
		return err
	})
}

// measureBurst freezes the node of all devices, and broadcasts to them before their sessions are adopted. They all return at once.
func (f *failover) measureBurst(devices, messages int, limitMB int64) error {
	f.Devices = max(int(float64(devices)*f.scale), minDevices)
	if err := f.startCluster(3, limitMB, nil); err != nil {
		return err
	}
	left, lost := f.nodes[:2], f.nodes[2]
	if err := f.each(f.Devices, fleetTimeout, func(i int) error { return createSession(lost.MQTT, i, broadcastTopic) }); err != nil {
		return err
	}
	before := min(left[0].Process.AnonymousMemory(), left[1].Process.AnonymousMemory())
	sizes := slices.Repeat([]int{100}, messages)
	if err := freeze(lost); err != nil {
		return err
	}
	published := make(chan error, 1)
	go func() { published <- publishBroadcast(left[0].MQTT, sizes) }()
	if err := f.awaitAdoption(left); err != nil {
		return err
	}
	begin := time.Now()
	endProfiles := f.profile(left)
	served, err := f.fetchAtOnce(left, f.Devices, func(k int) int { return k }, sizes)
	if err != nil {
		return err
	}
	f.record(f.part+": devices that get all messages in order", float64(served))
	if served == f.Devices {
		f.record(f.part+": all served after the adoption's start (s)", time.Since(begin).Seconds())
		if err := errors.Join(<-published, endProfiles(), f.awaitRetirement(lost, left[0])); err != nil {
			return err
		}
	}
	f.record(f.part+": growth of a survivor (MB)", float64((f.recordSurvivors(left)-before)>>20))
	return nil
}
