package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file tests that one full disk stops no more than the crash of its node would.

const evacuationLog = "moving persistent sessions to other nodes"

// fillStore publishes to a new offline session on the node, until its store rejects that.
func fillStore(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
	t.Helper()
	topic := "ballast-" + n.Host
	cl.NewOfflineSessions(n, topic, 1)
	publisher := n.Connect("filler-" + n.Host)
	defer publisher.Leave()
	n.Machine.Disk.Full.Store(true)
	for i := 0; publisher.Publish(topic, 1, false, strings.Repeat("x", 20<<10)) == nil; i++ {
		if i > 1000 {
			t.Fatalf("the store of %s does not fill up", n.Name)
		}
	}
}

func TestSessionsLeaveAFullDisk(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *clustertest.Cluster{
		"three servers": func(t *testing.T) *clustertest.Cluster { return clustertest.Simulated.StartReplicated(t, 3, 3) },
		"a tiebreaker":  func(t *testing.T) *clustertest.Cluster { return clustertest.Simulated.StartWithTiebreaker(t) },
		"one copy":      func(t *testing.T) *clustertest.Cluster { return clustertest.Simulated.StartUnreplicated(t, 2) },
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := start(t)
			full, healthy := cl.Nodes[0], cl.Nodes[1]
			sessions := cl.NewOfflineSessions(full, "news", 3)
			sessions.Publish(healthy, 5)
			connected := full.NewSubscriber("connected", "other")
			var inbox clustertest.Inbox
			clean := inbox.Collect(full.Connect("clean"))
			testkit.Must(t, clean.Subscribe("live", 1))
			fillStore(t, cl, full)

			if code, err := clustertest.AwaitDisconnect(connected.Conn); code != packet.UseAnotherServer {
				t.Fatalf("the persistent client got %v, %v", code, err)
			}
			full.AwaitCtl("passes its persistent sessions", "health")
			full.AwaitAlert("disk_full.*free disk space")
			time.Sleep(2 * time.Second) // simulated
			sessions.Publish(healthy, 5)

			// More than the reserve of the full store passes, and the clients of the other node meet no limit.
			publisher := healthy.Connect("sensor")
			for i := range 100 {
				testkit.Must(t, publisher.Subscribe(fmt.Sprint("commands/", i), 1))
				testkit.Must(t, publisher.Publish(fmt.Sprint("state/", i), 1, true, strings.Repeat("x", 20<<10)))
			}
			time.Sleep(30 * time.Second) // simulated
			testkit.Must(t, healthy.Connect("late").Subscribe("late", 1))
			testkit.Must(t, publisher.Publish("live", 1, false, "still served"))
			testkit.Eventually(t, "the clean client gets a message", func() bool { return inbox.Has("still served") })
			if !full.Admits("newcomer") {
				t.Error("the full node admits no clean client")
			}
			sessions.Publish(healthy, 5)
			sessions.Resume(healthy)
			if len(cl.Nodes) == 3 {
				healthy.AwaitAlert("under_replicated.*The disk of " + full.Name + " is full.*free disk space")
			}

			full.Machine.Disk.Full.Store(false)
			cl.AwaitHealthy(cl.Nodes...)
			sessions.Resume(full)
			var retained clustertest.Inbox
			testkit.Must(t, retained.Collect(full.Connect("reader")).Subscribe("state/#", 1))
			testkit.Eventually(t, "the node has the retained messages", func() bool { return retained.Count(strings.Repeat("x", 20<<10)) == 100 })
		})
	}
}

func TestSessionsStayWhereMovingDoesNotHelp(t *testing.T) {
	for name, fill := range map[string]func(*testing.T, *clustertest.Cluster){
		"all disks are full": func(t *testing.T, cl *clustertest.Cluster) {
			for _, n := range cl.Nodes {
				n.Machine.Disk.Full.Store(true)
			}
			fillStore(t, cl, cl.Nodes[0])
		},
		"the store is at its limit": func(t *testing.T, cl *clustertest.Cluster) {
			n := cl.Nodes[0]
			cl.NewOfflineSessions(n, "ballast", 1)
			publisher := n.Connect("filler")
			for range 100 {
				testkit.Must(t, publisher.Publish("ballast", 1, false, strings.Repeat("x", 200<<10)))
			}
			n.Set("store.max_bytes=16MB")
			cl.Restart(n)
			testkit.Eventually(t, "the store is full", func() bool { return n.HasLogged("store full") })
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.StartReplicated(t, 3, 3)
			n := cl.Nodes[0]
			cl.NewOfflineSessions(n, "news", 1)
			fill(t, cl)
			connected := n.Connect("news0", clustertest.Persistent)
			time.Sleep(20 * time.Second) // simulated
			if _, ended := clustertest.DisconnectReason(connected); ended || !n.IsReady() || n.HasLogged(evacuationLog) {
				t.Errorf("the node has given up its sessions: disconnected %t, ready %t", ended, n.IsReady())
			}
		})
	}
}
