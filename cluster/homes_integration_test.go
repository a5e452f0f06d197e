//go:build integration

package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestWillsOfDeadNode kills a node: the wills of its clients are published once by the others, and not again when it is back.
func TestWillsOfDeadNode(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	got := &seen{m: map[string]int{}}
	s := f.enter(f.boxes[1], "watcher", got)
	if err := s.Subscribe("wills/#", 1); err != nil {
		t.Fatal(err)
	}
	dead := f.boxes[0]
	var want []string
	for i := range 40 {
		text := fmt.Sprint("will", i)
		want = append(want, text)
		f.visitSoon(dead, text, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
			if i%2 == 0 {
				m.SessionExpiry = 3600
			}
			if i%4 == 0 {
				m.Will.Delay = 1
			}
		})
	}
	f.visitSoon(dead, "moved", func(m *packet.Connect) {
		m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("moved")}
		m.Will.Delay = 3600
		m.SessionExpiry = 7200
	})
	testkit.Eventually(f.t, "others know", func() bool { return dead.figure("lacewing_registry_outbox") == "0" })
	f.kill(dead)
	killed := time.Now()
	testkit.Eventually(f.t, "all wills", func() bool { return len(got.misses(want)) == 0 })
	t.Logf("%d wills %v after the death of their node", len(want), time.Since(killed).Round(time.Millisecond))
	f.start(dead)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	last := f.visitSoon(dead, "marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
	last.Close() // its will follows those that the node had still to publish
	testkit.Eventually(f.t, "the marker", func() bool { return len(got.misses([]string{"marker"})) == 0 })
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, text := range want {
		if n := got.m[text]; n != 1 {
			t.Errorf("%s: %d times", text, n)
		}
	}
	if n := got.m["moved"]; n != 0 {
		t.Errorf("a will before its time: %d times", n)
	}
}

// newFleetWithWills starts three nodes and connects n clients with wills to the first. Half of them have persistent
// sessions. It returns the wills that a client of the second node has seen, and those to expect.
func newFleetWithWills(t *testing.T, n int) (f *fleet, got *seen, want []string) {
	f = newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	got = &seen{m: map[string]int{}}
	testkit.Must(t, f.enter(f.boxes[1], "watcher", got).Subscribe("wills/#", 1))
	for i := range n {
		text := fmt.Sprint("will", i)
		want = append(want, text)
		f.visitSoon(f.boxes[0], text, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
			m.SessionExpiry = uint32(i%2) * 3600
		})
	}
	return f, got, want
}

// A node that shuts down gracefully publishes its wills itself, and the others do not repeat them.
func TestWillsOfStop(t *testing.T) {
	f, got, want := newFleetWithWills(t, 20)
	f.stop(f.boxes[0])
	testkit.Eventually(f.t, "the others mark it down", func() bool {
		return strings.Contains(f.boxes[1].text()+f.boxes[2].text(), "node is marked down")
	})
	f.start(f.boxes[0])
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	testkit.Eventually(f.t, "all wills, with what the node had not sent when it stopped", func() bool { return len(got.misses(want)) == 0 })
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, text := range want {
		if n := got.m[text]; n != 1 {
			t.Errorf("%s: %d times", text, n)
		}
	}
}

// TestMinorityClients leaves one node of three: clients that want a session that stays are refused, others served, and those that were there
// stay.
func TestMinorityClients(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	stays := f.visitSoon(f.boxes[0], "stays", func(m *packet.Connect) { m.SessionExpiry = 3600 })
	f.kill(f.boxes[1])
	f.kill(f.boxes[2])
	f.visitSoon(f.boxes[0], "clean")
	// While the word of the leader still holds, the node may answer for the clients of its own shards: it cannot be marked down yet.
	testkit.Eventually(f.t, "the node knows that it is alone", func() bool {
		_, err := f.boxes[0].visit("early", func(m *packet.Connect) { m.SessionExpiry = 3600 })
		return errors.Is(err, packet.ServerUnavailable)
	})
	if _, err := f.boxes[0].visit("durable", func(m *packet.Connect) { m.SessionExpiry = 3600 }); !errors.Is(err, packet.ServerUnavailable) {
		t.Errorf("a client that wants a session that stays: got %v, want 0x88", err)
	}
	if _, err := f.boxes[0].visit("resuming", func(m *packet.Connect) { m.CleanStart = false }); !errors.Is(err, packet.ServerUnavailable) {
		t.Errorf("a client that wants its session: got %v, want 0x88", err)
	}
	if code, over := over(stays); over {
		t.Errorf("the client that was there: ended with %v", code)
	}
	f.start(f.boxes[1])
	f.agreeSome(f.boxes[0], f.boxes[1])
	f.visitSoon(f.boxes[0], "durable", func(m *packet.Connect) { m.SessionExpiry = 3600 })
	if code, over := over(stays); over {
		t.Errorf("the client that was there, with the majority back: ended with %v", code)
	}
}

// TestWillsOfQuickRestart kills a node and starts it at once, before anybody calls it down: the wills of its clients are published once, also of those
// whose sessions it does not have any more.
func TestWillsOfQuickRestart(t *testing.T) {
	f, got, want := newFleetWithWills(t, 30)
	testkit.Eventually(f.t, "others know", func() bool { return f.boxes[0].figure("lacewing_registry_outbox") == "0" })
	f.kill(f.boxes[0])
	f.start(f.boxes[0])
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	testkit.Eventually(f.t, "all wills", func() bool { return len(got.misses(want)) == 0 })
	last := f.visitSoon(f.boxes[0], "marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
	last.Close() // its will follows those that the node had still to publish
	testkit.Eventually(f.t, "the marker", func() bool { return len(got.misses([]string{"marker"})) == 0 })
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, text := range want {
		if n := got.m[text]; n != 1 {
			t.Errorf("%s: %d times", text, n)
		}
	}
}

// TestPausedNode stops a node without ending it, and has its clients connect elsewhere: when it goes on, their old connections end.
func TestPausedNode(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"cluster.takeover.wait_home": "0"})
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	paused := f.boxes[2]
	var before, after []*testclient.Client
	persistent := func(m *packet.Connect) { m.SessionExpiry, m.CleanStart = 3600, false }
	for i := range 20 {
		before = append(before, f.visitSoon(paused, fmt.Sprint("c", i), persistent))
	}
	testkit.Eventually(f.t, "others know", func() bool { return paused.figure("lacewing_registry_outbox") == "0" })
	f.pause(paused)
	for i := range 20 { // first refused, until the node is marked down
		g := f.visitSoon(f.boxes[i%2], fmt.Sprint("c", i), persistent)
		if g.Ack.SessionPresent {
			t.Errorf("c%d: the session of a node that is down is there", i)
		}
		after = append(after, g)
	}
	if err := paused.Process.Resume(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(f.t, "the old connections end", func() bool {
		for _, g := range before {
			if _, over := over(g); !over {
				return false
			}
		}
		return true
	})
	for i, g := range after {
		if code, over := over(g); over {
			t.Errorf("c%d: the new connection ended with %v", i, code)
		}
	}
	f.agree(3, f.boxes...)
	testkit.Eventually(f.t, "the node has given up the sessions", func() bool {
		a, err := paused.Call("GET", "/api/v3/nodes/"+paused.Name+"/sessions", nil)
		return err == nil && a.Status == 200 && !strings.Contains(a.Body, `"c1"`)
	})
	for line := range strings.Lines(paused.Log.String()) {
		if strings.Contains(line, `"node is down"`) && strings.Contains(line, `err=""`) {
			t.Errorf("the node takes its own pause for another node's failure: %s", line)
		}
	}
}

// When a node is killed, only the clients that have a persistent session on it wait. Its clients are reported as
// disconnected: at once if they had a will, and otherwise when the node is back.
func TestClientsOfAKilledNode(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	killed, other := f.boxes[0], f.boxes[1]
	resume := func(m *packet.Connect) { m.CleanStart = false }
	persistent := func(m *packet.Connect) { m.CleanStart, m.SessionExpiry = false, 3600 }
	const each = 12 // enough for every node to own the registry shard of some
	for i := range each {
		f.visitSoon(killed, fmt.Sprint("transient", i), resume)
	}
	f.visitSoon(killed, "will", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "w"} })
	testkit.Eventually(t, "the others know", func() bool { return killed.figure("lacewing_registry_outbox") == "0" })
	for i := range each {
		f.visitSoon(killed, fmt.Sprint("persistent", i), persistent)
	}
	f.kill(killed)
	awaitEvent := func(id string) {
		testkit.Eventually(t, id+" is reported as disconnected", func() bool {
			a, err := other.Call("GET", "/api/lacewing/v1/events?client_id="+id, nil)
			return err == nil && strings.Contains(a.Body, "node went down")
		})
	}
	awaitEvent("will")
	f.registered(f.others(killed)...)
	for i := range each {
		f.visitSoon(other, fmt.Sprint("new", i), persistent)
		f.visitSoon(other, fmt.Sprint("transient", i), resume)
	}
	if n := other.figure("lacewing_sessions_home_waits_total"); n != "0" {
		t.Errorf("clients without a persistent session were asked to retry %s times", n)
	}
	for i := range each {
		if _, err := other.visit(fmt.Sprint("persistent", i), persistent); !errors.Is(err, packet.ServerUnavailable) {
			t.Errorf("persistent%d: got %v, want 0x88", i, err)
		}
	}
	f.start(killed)
	awaitEvent("persistent0")
}

func TestDrainDoesNotWaitForADeadWebHook(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"plugins.loaded": "emqx_dashboard,emqx_web_hook", "web.hook.api.url": "http://" + testkit.Address(t)})
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	b := f.boxes[0]
	f.must(b, "POST", "/api/node/cluster/drain", nil)
	testkit.Retry(t, func() error {
		s, err := b.status()
		if d := s.Drain; err != nil || d == nil || !d.Done || d.Messages == 0 || d.Note == nil {
			return fmt.Errorf("drain %+v (%v), want one that is done and reports the queued events", d, err)
		}
		return nil
	})
	if a, err := b.Call("POST", "/api/node/cluster/leave", struct{}{}); err != nil || a.Status != 409 {
		t.Errorf("leaving with queued events: got %d %s (%v), want 409", a.Status, a.Body, err)
	}
}
