//go:build linux && integration

package processes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const (
	updateTopic     = "firmware"
	failoverTimeout = 30 * time.Minute // of one step
)

// updateSizes are the payload sizes of the broadcast: an update, and then a burst of short messages.
var updateSizes = slices.Concat(slices.Repeat([]int{32_000}, 60), slices.Repeat([]int{100}, 200))

// TestFailoverFitsTheMemoryLimit checks the estimates behind the cluster's answer to whether it can lose a node. The large fleet
// tests the cost of each subscriber, and the small one the fixed cost of a burst.
func TestFailoverFitsTheMemoryLimit(t *testing.T) {
	value := os.Getenv("LACEWING_FAILOVER_DEVICES")
	if value == "" {
		t.Skip(`too slow for CI; "conformance/soak.sh failover" runs it`)
	}
	devices, err := strconv.Atoi(value)
	testkit.Must(t, err)
	t.Run("three nodes", func(t *testing.T) { loseTwoNodes(t, 3, devices) })
	t.Run("five nodes", func(t *testing.T) { loseTwoNodes(t, 5, devices/5) })
}

// loseTwoNodes freezes a node, broadcasts to all devices, and lets a tenth of them return at once. It then replaces that node and loses
// another one, after which a further hundredth returns. As in a container, a node that exceeds its limit is killed.
func loseTwoNodes(t *testing.T, size, devices int) {
	cl := clustertest.Processes.New(t, size, "cluster.start_wait=10s", "node.event_loops=7", "mqtt.allow_anonymous=true",
		fmt.Sprint("cluster.replication.copies=", size))
	for _, n := range cl.Nodes {
		n.Env = []string{testkit.DefaultGC}
	}
	cl.Start(cl.Nodes...)
	cl.AwaitCopies(size, cl.Nodes...)
	testkit.Must(t, visitDevices(t.Context(), cl.Nodes, 0, devices, 64, func(c *testclient.Client, i int) error {
		return errors.Join(c.Subscribe(updateTopic, 1), c.Subscribe(fmt.Sprint("commands/", i), 1))
	}))
	limit := fitMemoryLimit(t, cl)

	ctx, abort := context.WithCancelCause(t.Context())
	defer abort(nil)
	watches := map[*clustertest.Node]*testkit.MemoryWatch{}
	watch := func(n *clustertest.Node) {
		w := n.Process.WatchMemory(limit)
		watches[n] = w
		go func() {
			if testkit.Poll(ctx, 24*time.Hour, testkit.Check(w.Killed)) == nil {
				abort(fmt.Errorf("%s has exceeded its limit of %d MB", n.Name, limit>>20))
			}
		}()
	}
	for _, n := range cl.Nodes {
		watch(n)
	}
	lose := func(lost *clustertest.Node, first, count int) {
		left := cl.Others(lost)
		testkit.Must(t, lost.Process.Pause())
		if first == 0 {
			testkit.Must(t, errors.Join(publishUpdate(left[0]), context.Cause(ctx)))
		}
		received := make([]int, count)
		testkit.Must(t, visitDevices(ctx, left, first, count, count, func(c *testclient.Client, i int) error {
			return receiveUpdate(c, &received[i-first])
		}))
		cl.Destroy(lost)
		testkit.Must(t, testkit.Poll(ctx, failoverTimeout, func() error {
			s, err := left[0].Status()
			if err == nil && (s.Replication == nil || slices.ContainsFunc(s.Replication.Homes, func(h api.Home) bool { return h.Owner == lost.Name })) {
				return fmt.Errorf("the sessions of %s are not adopted", lost.Name)
			}
			return err
		}))
		for _, n := range left {
			t.Logf("without %s, %s has used at most %d of %d MB", lost.Name, n.Name, watches[n].Peak()>>20, limit>>20)
		}
		testkit.Must(t, context.Cause(ctx))
	}
	last := cl.Nodes[size-1]
	lose(last, 0, max(devices/10, 1))
	cl.Start(last)
	watch(last)
	cl.AwaitCopies(size, cl.Nodes...)
	lose(cl.Nodes[1], max(devices/10, 1), max(devices/100, 1))
}

// fitMemoryLimit restarts the nodes with rising memory limits until the cluster reports no shortage. It returns that limit in bytes.
func fitMemoryLimit(t *testing.T, cl *clustertest.Cluster) int64 {
	t.Helper()
	var vm api.VM
	cl.Nodes[0].MustCall("POST", "/api/node/vm/gc", nil)
	testkit.Must(t, cl.Nodes[0].Get("/api/node/vm", &vm))
	for megabytes := 2 * int64(vm.Memory.Used) >> 20; ; {
		cl.Terminate(cl.Nodes...)
		for _, n := range cl.Nodes {
			cl.AwaitExit(n)
			n.Set(fmt.Sprintf("node.memory_limit=%dMB", megabytes))
		}
		cl.Start(cl.Nodes...)
		cl.AwaitCopies(len(cl.Nodes), cl.Nodes...)
		for _, n := range cl.Nodes {
			n.AwaitStarted()
			n.MustCall("POST", "/api/node/vm/gc", nil)
		}
		var missing int64
		for _, n := range cl.Nodes {
			awaitNewHeartbeat(t, n, cl.Others(n)[0]) // heartbeats carry the free memory
			for _, s := range *n.AwaitReplication("it knows its shortages", func(r api.Replication) bool { return r.Shortages != nil }).Shortages {
				missing = max(missing, s.Missing)
			}
		}
		if missing == 0 {
			return megabytes << 20
		}
		megabytes += missing>>20 + 4
	}
}

// visitDevices connects count devices, atOnce at a time, and calls visit for each. After an error that is not final, a device tries the next node.
func visitDevices(ctx context.Context, nodes []*clustertest.Node, first, count, atOnce int, visit func(c *testclient.Client, i int) error) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	var workers sync.WaitGroup
	for w := range atOnce {
		workers.Go(func() {
			for i := first + w; i < first+count && ctx.Err() == nil; i += atOnce {
				turn := i
				if err := testkit.Poll(ctx, failoverTimeout, func() error {
					turn++
					c, err := connectDevice(nodes[turn%len(nodes)], i)
					if err != nil {
						return err
					}
					defer c.Leave()
					return visit(c, i)
				}); err != nil {
					abort(fmt.Errorf("device %d: %w", i, err))
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}

// connectDevice uses many source addresses, because a closed connection keeps its port for a minute.
func connectDevice(n *clustertest.Node, i int) (*testclient.Client, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%250))}, Timeout: testkit.Timeout}
	socket, err := dialer.Dial("tcp", n.MQTT)
	if err != nil {
		return nil, err
	}
	conn, err := testclient.Over(socket, packet.Connect{Version: packet.V311, ClientID: fmt.Sprint("device-", i)})
	if err != nil {
		return nil, err
	}
	return testclient.Run(conn, 0), nil
}

// publishUpdate sends numbered messages at once, and waits until they are acknowledged.
func publishUpdate(n *clustertest.Node) (err error) {
	c := n.Connect("broadcaster")
	defer c.Leave()
	var waits []func() error
	for i, size := range updateSizes {
		waits = append(waits, c.Begin(updateTopic, 1, false, fmt.Sprintf("%-*d", size, i)))
	}
	for i := 0; i < len(waits) && err == nil; i++ {
		err = waits[i]()
	}
	return err
}

// receiveUpdate expects the rest of the messages in order, and counts them in next. QoS 1 allows duplicates.
func receiveUpdate(c *testclient.Client, next *int) error {
	if !c.Ack.SessionPresent {
		return testkit.Final(errors.New("the session is lost"))
	}
	for *next < len(updateSizes) {
		var m testclient.Message
		select {
		case m = <-c.Messages():
		case <-c.Over():
			if len(c.Messages()) == 0 { // the client has acknowledged the unread messages too
				return errors.New("the connection has ended")
			}
			continue
		case <-time.After(failoverTimeout):
			return testkit.Final(fmt.Errorf("message %d has not arrived", *next))
		}
		switch number, err := strconv.Atoi(strings.TrimSpace(m.Payload)); {
		case err != nil || number > *next || len(m.Payload) != updateSizes[number]:
			return testkit.Final(fmt.Errorf("got %.10q with %d bytes, want message %d", m.Payload, len(m.Payload), *next))
		case number == *next:
			*next++
		}
	}
	return nil
}
