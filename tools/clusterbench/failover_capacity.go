//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// This file measures failovers near the limits of memory and store, and tests the cluster's own answer to whether it can lose a node.

// shortages returns what the others would lack without one of the nodes, after a garbage collection.
func (f *failover) shortages() (all []api.Shortage, err error) {
	for _, n := range f.nodes {
		if err := n.Request("POST", "/api/node/vm/gc", nil, nil); err != nil {
			return nil, err
		}
	}
	periodic.Sleep(f.ctx, 2*time.Second) // for the heartbeats
	for _, n := range f.nodes {
		s, err := n.status()
		if err != nil {
			return nil, err
		}
		if s.Replication.Shortages == nil {
			return nil, fmt.Errorf("%s does not know what its loss would lack; set -share or -limit", n.Name)
		}
		all = append(all, *s.Replication.Shortages...)
	}
	return all, nil
}

// memoryShare returns the part of its limit that a node uses after a garbage collection, in percent.
func (f *failover) memoryShare(n *node) (float64, error) {
	used, err := memoryUsed(n)
	return 100 * float64(used) / float64(f.limit), err
}

func memoryUsed(n *node) (int64, error) {
	var vm api.VM
	err := errors.Join(n.Request("POST", "/api/node/vm/gc", nil, nil), n.Get("/api/node/vm", &vm))
	return int64(vm.Memory.Used), err
}

// connectWithWill connects a device whose will takes much memory, so that few devices fill a node.
func connectWithWill(address string, i int) (*mqtt, error) {
	will := &packet.Will{Topic: willTopic(i), Payload: make([]byte, 60_000), QoS: 1}
	c, err := dialAs(address, packet.Connect{ClientID: deviceID(i), Will: will})
	if err != nil {
		closeClients([]*mqtt{c})
		return nil, fmt.Errorf("%w: %w", errRetry, err)
	}
	return c, nil
}

// measureFullMemory connects devices until one more step would exceed -share, or make the cluster report a shortage. It then kills a node,
// whose devices try the others.
func (f *failover) measureFullMemory() error {
	const step = 3 * 25
	if err := f.startCluster(3, 256, nil); err != nil {
		return err
	}
	var mu sync.Mutex
	var clients []*mqtt
	defer func() { closeClients(clients) }()
	connect := func(address string, i int) error {
		c, err := connectWithWill(address, i)
		mu.Lock()
		defer mu.Unlock()
		clients = append(clients, c)
		return err
	}
	isTooFull := func() (bool, error) {
		share, err := f.memoryShare(f.nodes[0])
		if err != nil || f.share > 0 || share < 15 { // asking the cluster takes seconds
			return f.share > 0 && share > f.share, err
		}
		shortages, err := f.shortages()
		return len(shortages) > 0, err
	}
	for f.Devices = 0; ; f.Devices += step {
		if err := f.each(step, fleetTimeout, func(k int) error { return connect(f.nodes[k%3].MQTT, f.Devices+k) }); err != nil {
			return err
		}
		if tooFull, err := isTooFull(); err != nil {
			return err
		} else if tooFull {
			break
		}
	}
	for _, c := range clients[len(clients)-step:] {
		if c != nil {
			_ = c.disconnect() // a connection that has ended frees its memory too
		}
	}
	periodic.Sleep(f.ctx, time.Second)
	share, err := f.memoryShare(f.nodes[0])
	if err != nil {
		return err
	}
	f.record(f.part+": memory use of a node (% of its limit)", share)
	left := f.nodes[:2]
	kill(f.nodes[2])
	begin := time.Now()
	served, err := f.serveDevices(left, f.Devices/3, time.Minute, func(address string, k int) error { return connect(address, 3*k+2) })
	f.record(f.part+": devices that are locked out", float64(f.Devices/3-served))
	f.record(f.part+": served or given up after (s)", time.Since(begin).Seconds())
	periodic.Sleep(f.ctx, 10*time.Second)
	f.recordSurvivors(left)
	return err
}

// measureFullStores fills each store to a percentage with offline queues, and kills a node. Nothing is published afterward.
func (f *failover) measureFullStores(percent int) error {
	const storeBytes, messageBytes, queues = 48 << 20, 16_000, 100
	f.Devices = 3 * queues
	if err := f.startCluster(3, 0, map[string]string{"store.max_bytes": fmt.Sprint(storeBytes)}); err != nil {
		return err
	}
	if err := f.each(f.Devices, fleetTimeout, func(i int) error { return createSession(f.nodes[i%3].MQTT, i, deviceTopic(i)) }); err != nil {
		return err
	}
	messages := storeBytes / 100 * percent / (messageBytes + 100) / queues
	for i, n := range f.nodes {
		for range messages {
			if _, err := fillQueues(n.MQTT, messageBytes, func(k int) (string, bool) { return deviceTopic(3*k + i), k < queues }); err != nil {
				return err
			}
			periodic.Sleep(f.ctx, 200*time.Millisecond) // a burst would fill so small a store with garbage
		}
	}
	left := f.nodes[:2]
	countDropped := func() (float64, error) {
		first, err1 := left[0].metric("emqx_messages_dropped")
		second, err2 := left[1].metric("emqx_messages_dropped")
		return first + second, errors.Join(err1, err2)
	}
	periodic.Sleep(f.ctx, 3*time.Second)
	before, err := countDropped()
	if err != nil {
		return err
	}
	kill(f.nodes[2])
	if err := f.awaitAdoption(left); err != nil {
		return err
	}
	periodic.Sleep(f.ctx, 15*time.Second)
	after, err := countDropped()
	f.record(fmt.Sprintf("%s: messages dropped by a loss at %d%%", f.part, percent), after-before)
	return err
}

// measureRoaming measures the CONNACK of a client that resumes a backlog in memory on another node.
func (f *failover) measureRoaming() error {
	f.Devices = 1
	if err := f.startCluster(3, 0, nil); err != nil {
		return err
	}
	for i, backlog := range []int{10, 1000, 10_000, 80_000} {
		if err := createSession(f.nodes[0].MQTT, i, deviceTopic(i)); err != nil {
			return err
		}
		if _, err := fillQueues(f.nodes[0].MQTT, 16, func(k int) (string, bool) { return deviceTopic(i), k < backlog }); err != nil {
			return err
		}
		var took time.Duration
		for _, n := range f.nodes[1:] { // the second move follows the first one's transfers
			begin := time.Now()
			if err := f.each(1, fleetTimeout, func(int) error {
				c, _, err := connectDevice(n.MQTT, i)
				closeClients([]*mqtt{c})
				return err
			}); err != nil {
				return err
			}
			took = max(took, time.Since(begin))
		}
		f.record(fmt.Sprintf("%s: slower CONNACK of two moves with %d messages (s)", f.part, backlog), took.Seconds())
	}
	return nil
}

// fitMemoryLimit restarts the nodes with -limit, or else with the lowest memory limit at which the cluster reports no shortage.
func (f *failover) fitMemoryLimit() error {
	used, err := memoryUsed(f.nodes[0])
	if err != nil {
		return err
	}
	for limitMB := cmp.Or(f.limitMB, 2*used>>20); ; {
		if err := f.stop(f.nodes...); err != nil {
			return err
		}
		f.limit = limitMB << 20
		for _, n := range f.nodes {
			n.Settings["node.memory_limit"] = fmt.Sprint(limitMB, "MB")
		}
		if err := errors.Join(f.start(f.nodes...), f.awaitCopies(f.nodes)); err != nil {
			return err
		}
		for _, n := range f.nodes {
			if err := f.await("the node is ready", f.nodes, func() error { return n.Get("/readyz", nil) }); err != nil {
				return err
			}
		}
		var missing int64
		if f.limitMB == 0 {
			shortages, err := f.shortages()
			if err != nil {
				return err
			}
			for _, s := range shortages {
				missing = max(missing, s.Missing)
			}
		}
		if missing == 0 {
			f.record(f.part+": memory limit (MB)", float64(limitMB))
			f.watch(f.nodes...)
			return nil
		}
		limitMB += missing>>20 + 4
	}
}

// measureTwoLosses freezes a node of a large fleet, broadcasts an update and short messages, and lets a tenth of the devices return. It
// then replaces that node and destroys another one, after which a further hundredth returns.
func (f *failover) measureTwoLosses(size, devices int) error {
	f.Devices = max(int(float64(devices)*f.scale), minDevices)
	if err := f.startCluster(size, 0, map[string]string{"node.event_loops": "7"}); err != nil {
		return err
	}
	if err := f.each(f.Devices, slowStepTimeout, func(i int) error {
		return createSession(f.nodes[i%size].MQTT, i, broadcastTopic, deviceTopic(i))
	}); err != nil {
		return err
	}
	if err := f.fitMemoryLimit(); err != nil {
		return err
	}
	sizes := slices.Concat(slices.Repeat(firmwareUpdate[:1], max(f.updateMessages, 0)), burstOfShortMessages[:200])
	first, count := 0, f.Devices/10
	for _, lost := range []*node{f.nodes[size-1], f.nodes[1]} {
		left := slices.DeleteFunc(slices.Clone(f.nodes), func(n *node) bool { return n == lost })
		begin := time.Now()
		if err := freeze(lost); err != nil {
			return err
		}
		if first == 0 {
			if err := publishBroadcast(left[0].MQTT, sizes); err != nil && f.countKilled() == 0 {
				return err
			}
		}
		served, err := f.fetchAtOnce(left, count, func(k int) int { return first + k }, sizes)
		f.record(fmt.Sprintf("%s: of %d devices, served in order", f.part, count), float64(served))
		f.record(fmt.Sprintf("%s: %d devices served after (s)", f.part, count), time.Since(begin).Seconds())
		if err != nil || served < count {
			f.recordSurvivors(left)
			return err
		}
		kill(lost)
		if err := errors.Join(os.RemoveAll(lost.Dir), f.awaitRetirement(lost, left[0])); err != nil {
			return err
		}
		f.record(fmt.Sprintf("%s: adoption of %s finished after (s)", f.part, lost.Name), time.Since(begin).Seconds())
		if first > 0 || f.countKilled() > 0 {
			f.recordSurvivors(left)
			return nil
		}
		if err := errors.Join(f.startLimited(lost), f.awaitCopies(f.nodes)); err != nil {
			return err
		}
		first, count = count, f.Devices/100
	}
	return nil
}
