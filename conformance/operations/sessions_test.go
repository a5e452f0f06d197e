package operations

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A new connection on another node takes over. Of several simultaneous connections, one remains.
func TestClientIDHasOneConnection(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		for i := range 12 {
			id := fmt.Sprint("mover", i)
			first := cl.Nodes[i%3].Connect(id)
			second := cl.Nodes[(i+1)%3].Connect(id)
			testkit.Eventually(t, "the first is told", func() bool { _, ended := clustertest.DisconnectReason(first); return ended })
			if code, _ := clustertest.DisconnectReason(first); code != packet.SessionTakenOver {
				t.Errorf("%s: the first connection ended with %v, want 0x8E", id, code)
			}
			if code, ended := clustertest.DisconnectReason(second); ended {
				t.Errorf("%s: the second connection ended with %v", id, code)
			}
		}
		for round := range 5 {
			id := fmt.Sprint("many", round)
			var wg sync.WaitGroup
			var mu sync.Mutex
			var in []*testclient.Client
			for i := range 6 {
				wg.Go(func() {
					g, err := cl.Nodes[i%3].Dial(id)
					if err != nil {
						return
					}
					mu.Lock()
					defer mu.Unlock()
					in = append(in, g)
				})
			}
			wg.Wait()
			left := func() (n int) {
				for _, g := range in {
					if _, ended := clustertest.DisconnectReason(g); !ended {
						n++
					}
				}
				return n
			}
			testkit.Eventually(t, "one stays", func() bool { return left() <= 1 })
			if n := left(); n != 1 {
				t.Errorf("%s: of %d that were let in %d are left, want 1", id, len(in), n)
			}
			for _, g := range in {
				g.Close()
			}
		}
	})
}

func TestSessionFollowsItsClient(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		got := &clustertest.Inbox{}
		c := got.Collect(cl.Nodes[0].Connect("roaming", clustertest.PersistentV311))
		testkit.Must(t, c.Subscribe("way/#", 1))
		p := cl.Nodes[2].Connect("p", clustertest.PersistentV311)
		var sent []string
		for i := 1; i <= 6; i++ {
			c.Leave()
			for range 20 {
				text := fmt.Sprint(len(sent))
				sent = append(sent, text)
				testkit.Must(t, p.Publish("way/x", 1, false, text))
			}
			c = got.Collect(cl.Nodes[i%3].Connect("roaming", clustertest.PersistentV311))
			testkit.Eventually(t, "everything that was published", func() bool { return got.Has(sent...) })
		}
	})
}

// A client with 10,000 queued QoS 2 messages moves from node to node while more are published. Each arrives once and in order.
func TestBacklogFollowsItsClientInOrder(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3, "zone.external.max_mqueue_len=0")
		w := cl.Nodes[0].NewSubscriber("roaming", "way/#")
		w.Close()

		backlog, more := 10_000, 3_000
		if testing.Short() {
			backlog, more = 1000, 300
		}
		publish := func(b *clustertest.Node, name string, n int) {
			c := b.Connect(name, clustertest.PersistentV311)
			window := make(chan struct{}, 100)
			for i := range n {
				window <- struct{}{}
				acknowledged := c.Begin("way/x", 2, false, fmt.Sprint(name, ":", i))
				go func() {
					if err := acknowledged(); err != nil {
						t.Errorf("%s: message %d was not acknowledged: %v", name, i, err)
					}
					<-window
				}()
			}
			for range cap(window) {
				window <- struct{}{}
			}
		}
		publish(cl.Nodes[2], "before", backlog)
		var done atomic.Bool
		go func() {
			defer done.Store(true)
			publish(cl.Nodes[1], "meanwhile", more)
		}()
		moves := 0
		for at := 1; len(w.Received) < backlog+more; at++ {
			old := w.Conn
			if err := w.Reconnect(cl.Nodes[at%3]); err != nil {
				t.Fatalf("move %d, after %d messages: %v", moves+1, len(w.Received), err)
			}
			if !w.Ack.SessionPresent {
				t.Fatalf("move %d, after %d messages: no session", moves+1, len(w.Received))
			}
			if moves++; moves > 1 {
				if code, err := clustertest.AwaitDisconnect(old); code != packet.SessionTakenOver {
					t.Fatalf("move %d: the connection before ended with %v, %v; want 0x8E", moves, code, err)
				}
			}
			old.Close()
			if err := w.Receive(min(400, backlog+more-len(w.Received))); err != nil {
				t.Fatalf("after %d moves and %d messages: %v", moves, len(w.Received), err)
			}
		}
		testkit.Eventually(t, "all messages are acknowledged", done.Load)
		next := map[string]int{}
		for _, text := range w.Received {
			from, _, _ := strings.Cut(text, ":")
			if want := fmt.Sprint(from, ":", next[from]); text != want {
				t.Fatalf("%s came, want %s", text, want)
			}
			next[from]++
		}
		if next["before"] != backlog || next["meanwhile"] != more {
			t.Errorf("%d of %d, and %d of %d came", next["before"], backlog, next["meanwhile"], more)
		}
		t.Logf("%d moves", moves)
		// No duplicate follows.
		c := cl.Nodes[0].Connect("last", clustertest.PersistentV311)
		testkit.Must(t, c.Publish("way/x", 2, false, "end"))
		if err := w.Receive(1); err != nil || w.Received[len(w.Received)-1] != "end" {
			t.Errorf("got %q, %v; want the end", w.Received[len(w.Received)-1], err)
		}
		for _, b := range cl.Nodes {
			testkit.Eventually(t, "moves are over at "+b.Name, func() bool {
				return b.Metric("lacewing_registry_sessions_arriving") == "0" && b.Metric("lacewing_registry_sessions_leaving") == "0"
			})
		}
	})
}

// A message that one node has acknowledged reaches a session on another, whichever of them is killed meanwhile.
func TestLinkSurvivesKills(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3, "zone.external.max_mqueue_len=0")
		from, to := cl.Nodes[0], cl.Nodes[2]
		got := &clustertest.Inbox{}
		s := got.Collect(to.Connect("s", clustertest.PersistentV311))
		testkit.Must(t, s.Subscribe("k/#", 1))
		p := from.Connect("p", clustertest.PersistentV311)
		testkit.Eventually(t, "messages cross", func() bool {
			return p.Publish("k/1", 1, false, "first") == nil && got.Has("first")
		})
		var acked []string
		publish := func(n int, meanwhile func(i int)) {
			for i := range n {
				text := fmt.Sprint(len(acked))
				testkit.Must(t, p.Publish("k/2", 1, false, text))
				acked = append(acked, text)
				meanwhile(i)
			}
		}
		publish(300, func(i int) {
			switch i {
			case 100:
				cl.Kill(to)
			case 200:
				cl.Start(to)
			}
		})
		cl.Kill(from) // with what still waits for the other
		got.Collect(to.Connect("s", clustertest.PersistentV311))
		cl.Start(from)
		testkit.Eventually(t, "everything that was acknowledged has come", func() bool { return got.Has(acked...) })
		p = from.Connect("p", clustertest.PersistentV311)
		testkit.Eventually(t, "messages cross again", func() bool {
			return p.Publish("k/1", 1, false, "last") == nil && got.Has("last")
		})
		t.Logf("%d acknowledged messages have come", len(acked))
	})
}

// When a node is killed, only the clients that have a persistent session on it wait. Its clients are reported as
// disconnected: at once if they had a will, and otherwise when the node is back.
func TestClientsOfAKilledNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		killed, other := cl.Nodes[0], cl.Nodes[1]
		resume := func(m *packet.Connect) { m.CleanStart = false }
		const each = 12 // enough for every node to own the registry shard of some
		for i := range each {
			killed.Connect(fmt.Sprint("transient", i), resume)
		}
		killed.Connect("will", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "w"} })
		testkit.Eventually(t, "the others know", func() bool { return killed.Metric("lacewing_registry_outbox") == "0" })
		for i := range each {
			killed.Connect(fmt.Sprint("persistent", i), clustertest.Persistent)
		}
		cl.Kill(killed)
		awaitEvent := func(id string) {
			testkit.Eventually(t, id+" is reported as disconnected", func() bool {
				a, err := other.Call("GET", "/api/lacewing/v1/events?client_id="+id, nil)
				return err == nil && strings.Contains(a.Body, "node went down")
			})
		}
		awaitEvent("will")
		cl.AwaitRegistry(cl.Others(killed)...)
		for i := range each {
			other.Connect(fmt.Sprint("new", i), clustertest.Persistent)
			other.Connect(fmt.Sprint("transient", i), resume)
		}
		if n := other.Metric("lacewing_sessions_home_waits_total"); n != "0" {
			t.Errorf("clients without a persistent session were asked to retry %s times", n)
		}
		for i := range each {
			if _, err := other.Dial(fmt.Sprint("persistent", i), clustertest.Persistent); !errors.Is(err, packet.ServerUnavailable) {
				t.Errorf("persistent%d: got %v, want 0x88", i, err)
			}
		}
		cl.Start(killed)
		awaitEvent("persistent0")
	})
}
