package operations

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A node drains and leaves under load. Its online and offline clients find their sessions and messages on other nodes.
// A delayed will and a delayed message are each published once.
func TestDrainUnderLoadLosesNothing(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3, "zone.external.max_mqueue_len=0")
		old, other := cl.Nodes[0], cl.Nodes[1]

		const offline, online = 60, 20
		var all []*clustertest.Subscriber
		for i := range offline + online {
			w := old.NewSubscriber(fmt.Sprint("w", i), "way/#")
			if i < offline {
				w.Close()
			}
			all = append(all, w)
		}
		clean, err := old.Dial("clean")
		testkit.Must(t, err)
		withWill, err := old.Open("withWill", clustertest.Persistent, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/m", Payload: []byte("gone"), QoS: 2, Delay: 4}
		})
		testkit.Must(t, err)
		withWill.Close()
		const later = 12 // s: it is drained by then
		delayed := old.Connect("later", clustertest.PersistentV311)
		testkit.Must(t, delayed.Publish(fmt.Sprintf("$delayed/%d/wills/later", later), 2, false, "later"))
		delayed.Leave()
		wills := &clustertest.Inbox{}
		testkit.Must(t, wills.Collect(cl.Nodes[2].Connect("watcher", clustertest.PersistentV311)).Subscribe("wills/#", 2))

		// One client publishes on the draining node until it is disconnected, and one on another node throughout.
		var loads sync.WaitGroup
		stop := make(chan struct{})
		counts := make([]int, 2)
		loaded := make(chan struct{}, 2*50)
		for k, n := range []*clustertest.Node{cl.Nodes[2], old} {
			c := n.Connect(fmt.Sprint("p", k), clustertest.PersistentV311)
			loads.Go(func() {
				for {
					select {
					case <-stop:
						return
					case <-time.After(2 * time.Millisecond):
					}
					if err := c.Publish("way/x", 2, false, fmt.Sprint(k, ":", counts[k])); err != nil {
						if k == 0 {
							t.Errorf("message %d was not acknowledged: %v", counts[k], err)
						}
						return // the drain has disconnected it
					}
					if counts[k]++; counts[k] <= 50 {
						loaded <- struct{}{}
					}
				}
			})
		}
		for range 2 * 50 { // both have begun, and are in the middle of it
			select {
			case <-loaded:
			case <-time.After(testkit.Timeout):
				t.Fatal("messages are not acknowledged")
			}
		}

		if a, err := old.Call("POST", "/api/node/cluster/leave", nil); err != nil || a.Status != 409 || !strings.Contains(a.Body, "sessions") {
			t.Errorf("a node with sessions leaves: %v %d %s, want 409 that says so", err, a.Status, a.Body)
		}
		old.MustCall("POST", "/api/node/cluster/drain", nil)
		<-clean.Over()
		if code := clean.Reason(); code != packet.UseAnotherServer {
			t.Errorf("a connection ended with %v, want 0x9C", code)
		}
		for _, w := range all[offline:] {
			if code, err := clustertest.AwaitDisconnect(w.Conn); code != packet.UseAnotherServer {
				t.Fatalf("the connection of %s ended with %v, %v, want 0x9C", w.ID, code, err)
			}
			w.Close()
		}
		if _, err := old.Open("late"); !errors.Is(err, packet.UseAnotherServer) {
			t.Errorf("a client at the node was answered %v, want 0x9C", err)
		}
		old.AwaitDrained()
		old.MustCall("POST", "/api/node/cluster/drain", nil) // the call is idempotent
		old.MustCall("POST", "/api/node/cluster/leave", nil)
		cl.AwaitMembers(2, cl.Nodes[1:]...)
		close(stop)
		loads.Wait()
		if s, err := old.Status(); err != nil || len(s.Members) != 1 || s.Drain != nil {
			t.Errorf("the node that has left shows %+v, %v, want it alone and not draining", s, err)
		}
		wantLogin(t, old, "back", packet.ServerUnavailable)

		if counts[0] == 0 || counts[1] == 0 {
			t.Fatalf("%v messages were acknowledged: the test shows nothing", counts)
		}
		for i, w := range all {
			at := cl.Nodes[1+i%2]
			if err := w.Reconnect(at); err != nil || !w.Ack.SessionPresent {
				t.Fatalf("%s at %s: session present %v, %v", w.ID, at.Name, w.Ack.SessionPresent, err)
			}
			if i == 0 {
				c := other.Connect("last", clustertest.PersistentV311)
				testkit.Must(t, c.Publish("way/x", 2, false, "end"))
			}
			for len(w.Received) == 0 || w.Received[len(w.Received)-1] != "end" {
				if err := w.Receive(1); err != nil {
					t.Fatalf("%s after %d messages: %v", w.ID, len(w.Received), err)
				}
			}
			w.Close()
			next := map[string]int{}
			for _, text := range w.Received {
				if from, _, ok := strings.Cut(text, ":"); ok {
					if want := fmt.Sprint(from, ":", next[from]); text != want {
						t.Fatalf("%s got %s, want %s", w.ID, text, want)
					}
					next[from]++
				}
			}
			if next["0"] != counts[0] || next["1"] < counts[1] || next["1"] > counts[1]+1 {
				t.Fatalf("%s got %v, %v were acknowledged", w.ID, next, counts)
			}
		}
		testkit.Eventually(t, "the delayed will and the delayed message arrive", func() bool { return wills.Has("gone", "later") })
		if wills.Count("gone") != 1 || wills.Count("later") != 1 {
			t.Errorf("got the will %d times and the delayed message %d times, want each once", wills.Count("gone"), wills.Count("later"))
		}
		t.Logf("%v messages for each of %d sessions", counts, len(all))
	})
}

func TestCanceledDrainAcceptsClientsAgain(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		cl.Nodes[0].MustCall("POST", "/api/node/cluster/drain", nil)
		cl.Nodes[0].AwaitDrained()
		cl.Nodes[0].MustCall("DELETE", "/api/node/cluster/drain", nil)
		testkit.Eventually(t, "a client is accepted", func() bool { return cl.Nodes[0].Admits("c") })
	})
}

// A node cannot leave while it has messages for a node that is down.
func TestDrainWaitsForANodeThatIsDown(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		c := cl.Nodes[2].Connect("s", clustertest.PersistentV311)
		testkit.Must(t, c.Subscribe("way/#", 1))
		cl.Kill(cl.Nodes[2])
		p := cl.Nodes[0].Connect("p", clustertest.PersistentV311)
		testkit.Must(t, p.Publish("way/x", 1, false, "kept"))
		testkit.Eventually(t, "the node is down", func() bool {
			s, err := cl.Nodes[0].Status()
			return err == nil && strings.Contains(fmt.Sprint(s.Members), "false")
		})
		p.Leave()
		cl.Nodes[0].MustCall("POST", "/api/node/cluster/drain", nil)
		testkit.Eventually(t, "the progress names the node that is down", func() bool {
			s, err := cl.Nodes[0].Status()
			return err == nil && s.Drain != nil && !s.Drain.Done && s.Drain.Messages > 0 && s.Drain.Note != nil && strings.Contains(*s.Drain.Note, cl.Nodes[2].Name)
		})
		if a, err := cl.Nodes[0].Call("POST", "/api/node/cluster/leave", nil); err != nil || a.Status != 409 {
			t.Errorf("leave: %v %d %s, want 409", err, a.Status, a.Body)
		}
		cl.Start(cl.Nodes[2])
		cl.Nodes[0].AwaitDrained()
	})
}

// TestDrainNamesRefusingNodes drains a node while both others are draining too.
func TestDrainNamesRefusingNodes(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		last := cl.Nodes[2]
		cl.NewOfflineSessions(last, "news", 4)
		for _, n := range cl.Nodes {
			n.MustCtl("cluster", "drain", "--force")
		}
		want := regexp.MustCompile("^" + cl.Nodes[0].Name + " has not accepted .*; " + cl.Nodes[1].Name + " has not accepted .*$")
		testkit.Eventually(t, "the progress names both nodes on one line", func() bool {
			s, err := last.Status()
			return err == nil && s.Drain != nil && s.Drain.Note != nil && want.MatchString(*s.Drain.Note)
		})
	})
}

func TestImportedSessionExpiresAfterADrain(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		old := cl.Nodes[0]
		_, err := old.Machine.Engine.Load().ImportSession(t.Context(), engine.ImportedSession{ClientID: "imported", Ends: time.Now().Add(time.Minute)})
		testkit.Must(t, err)
		hasSession := func(n *clustertest.Node) bool {
			_, exists := n.Machine.Engine.Load().Session("imported")
			return exists
		}
		old.MustCtl("cluster", "drain")
		if !slices.ContainsFunc(cl.Others(old), hasSession) {
			t.Fatal("the session has not moved")
		}
		time.Sleep(time.Minute + time.Second) // simulated
		if slices.ContainsFunc(cl.Nodes, hasSession) {
			t.Error("the session has outlasted its deadline")
		}
	})
}
