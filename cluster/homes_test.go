//go:build !windows

package cluster_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// visitSoon is visit for a node that may not be ready yet.
func (f *fleet) visitSoon(b *box, id string, change ...func(*packet.Connect)) *testclient.Client {
	f.t.Helper()
	var g *testclient.Client
	last := error(nil)
	defer func() {
		if f.t.Failed() {
			f.t.Logf("%s at %s: %v", id, b.name, last)
		}
	}()
	testkit.Within(f.t, 40*time.Second, id+" is let in", func() bool {
		g, last = b.visit(id, change...)
		return last == nil
	})
	f.t.Cleanup(func() { g.Close() })
	return g
}

// figure is one of /metrics.
func (b *box) figure(name string) string {
	a, err := b.call("GET", "/metrics", nil)
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(a.body) {
		if v, is := strings.CutPrefix(line, name+" "); is {
			return strings.TrimSpace(v)
		}
	}
	return "none"
}

// registered waits until the registry of these nodes holds, with all of them up, and each knows what the others have.
func (f *fleet) registered(boxes ...*box) {
	f.t.Helper()
	testkit.Within(f.t, 40*time.Second, "the registry holds", func() bool {
		epoch := boxes[0].figure("lacewing_registry_epoch")
		for i, b := range boxes {
			if epoch == "0" || b.figure("lacewing_registry_epoch") != epoch || b.figure("lacewing_registry_unready_shards") != "0" {
				return false
			}
			id := fmt.Sprint("probe", i)
			g, err := b.visit(id)
			if err != nil {
				return false
			}
			g.Close()
			if b.figure("lacewing_registry_claims_total") == "0" {
				return false
			}
		}
		return true
	})
}

// TestOneConnection connects a client here and there: the older connection is told, and of many at a time one stays.
func TestOneConnection(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	for i := range 12 {
		id := fmt.Sprint("mover", i)
		first := f.visitSoon(f.boxes[i%3], id)
		second := f.visitSoon(f.boxes[(i+1)%3], id)
		testkit.Within(f.t, 30*time.Second, "the first is told", func() bool { _, over := over(first); return over })
		if code, _ := over(first); code != packet.SessionTakenOver {
			t.Errorf("%s: the first connection ended with %v, want 0x8E", id, code)
		}
		if code, over := over(second); over {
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
				g, err := f.boxes[i%3].visit(id)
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
				if _, over := over(g); !over {
					n++
				}
			}
			return n
		}
		testkit.Within(f.t, 30*time.Second, "one stays", func() bool { return left() <= 1 })
		if n := left(); n != 1 {
			t.Errorf("%s: of %d that were let in %d are left, want 1", id, len(in), n)
		}
		for _, g := range in {
			g.Close()
		}
	}
}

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
	testkit.Within(f.t, 30*time.Second, "others know", func() bool { return dead.figure("lacewing_registry_outbox") == "0" })
	f.kill(dead)
	killed := time.Now()
	testkit.Within(f.t, 30*time.Second, "all wills", func() bool { return len(got.misses(want)) == 0 })
	t.Logf("%d wills %v after the death of their node", len(want), time.Since(killed).Round(time.Millisecond))
	f.start(dead)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	last := f.visitSoon(dead, "marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
	last.Close() // its will follows those that the node had still to publish
	testkit.Within(f.t, 20*time.Second, "the marker", func() bool { return len(got.misses([]string{"marker"})) == 0 })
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

// TestWillsOfStop stops a node in order: it publishes its wills itself, and the others do not.
func TestWillsOfStop(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	got := &seen{m: map[string]int{}}
	s := f.enter(f.boxes[1], "watcher", got)
	if err := s.Subscribe("wills/#", 1); err != nil {
		t.Fatal(err)
	}
	var want []string
	for i := range 20 {
		text := fmt.Sprint("will", i)
		want = append(want, text)
		f.visitSoon(f.boxes[0], text, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
			m.SessionExpiry = uint32(i%2) * 3600
		})
	}
	f.stop(f.boxes[0])
	testkit.Within(f.t, 30*time.Second, "the others mark it down", func() bool {
		return strings.Contains(f.boxes[1].text()+f.boxes[2].text(), "node is marked down")
	})
	f.start(f.boxes[0])
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	testkit.Within(f.t, 20*time.Second, "all wills, with what the node had not sent when it stopped", func() bool { return len(got.misses(want)) == 0 })
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, text := range want {
		if n := got.m[text]; n != 1 {
			t.Errorf("%s: %d times", text, n)
		}
	}
}

// text is the log so far.
func (b *box) text() string {
	return b.log.String()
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
	testkit.Within(f.t, 30*time.Second, "the node knows that it is alone", func() bool {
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

// agreeSome waits until these nodes, which are not all, have a leader.
func (f *fleet) agreeSome(boxes ...*box) {
	f.t.Helper()
	for _, b := range boxes {
		f.leader(b)
	}
}

// TestSessionFollows has a client with a session go from node to node: it finds what was published meanwhile, and its subscriptions.
func TestSessionFollows(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	got := &seen{m: map[string]int{}}
	c := f.enter(f.boxes[0], "wanderer", got)
	if err := c.Subscribe("way/#", 1); err != nil {
		t.Fatal(err)
	}
	p := f.enter(f.boxes[2], "p", nil)
	var sent []string
	for i := 1; i <= 6; i++ {
		c.Leave()
		for range 20 {
			text := fmt.Sprint(len(sent))
			sent = append(sent, text)
			if err := p.Publish("way/x", 1, false, text); err != nil {
				t.Fatal(err)
			}
		}
		c = f.enter(f.boxes[i%3], "wanderer", got)
		testkit.Within(f.t, 20*time.Second, "everything that was published", func() bool { return len(got.misses(sent)) == 0 })
	}
}

// TestWillsOfQuickRestart kills a node and starts it at once, before anybody calls it down: the wills of its clients are published once, also of those
// whose sessions it does not have any more.
func TestWillsOfQuickRestart(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	got := &seen{m: map[string]int{}}
	s := f.enter(f.boxes[1], "watcher", got)
	if err := s.Subscribe("wills/#", 1); err != nil {
		t.Fatal(err)
	}
	var want []string
	for i := range 30 {
		text := fmt.Sprint("will", i)
		want = append(want, text)
		f.visitSoon(f.boxes[0], text, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "wills/x", Payload: []byte(text), QoS: 1}
			m.SessionExpiry = uint32(i%2) * 3600
		})
	}
	testkit.Within(f.t, 30*time.Second, "others know", func() bool { return f.boxes[0].figure("lacewing_registry_outbox") == "0" })
	f.kill(f.boxes[0])
	f.start(f.boxes[0])
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	testkit.Within(f.t, 20*time.Second, "all wills", func() bool { return len(got.misses(want)) == 0 })
	last := f.visitSoon(f.boxes[0], "marker", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "wills/x", Payload: []byte("marker"), QoS: 1} })
	last.Close() // its will follows those that the node had still to publish
	testkit.Within(f.t, 20*time.Second, "the marker", func() bool { return len(got.misses([]string{"marker"})) == 0 })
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
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	paused := f.boxes[2]
	var before, after []*testclient.Client
	persistent := func(m *packet.Connect) { m.SessionExpiry, m.CleanStart = 3600, false }
	for i := range 20 {
		before = append(before, f.visitSoon(paused, fmt.Sprint("c", i), persistent))
	}
	testkit.Within(f.t, 30*time.Second, "others know", func() bool { return paused.figure("lacewing_registry_outbox") == "0" })
	f.pause(paused)
	for i := range 20 { // first refused, until the node is marked down
		g := f.visitSoon(f.boxes[i%2], fmt.Sprint("c", i), persistent)
		if g.Ack.SessionPresent {
			t.Errorf("c%d: the session of a node that is down is there", i)
		}
		after = append(after, g)
	}
	if err := paused.process.Resume(); err != nil {
		t.Fatal(err)
	}
	testkit.Within(f.t, 20*time.Second, "the old connections end", func() bool {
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
	testkit.Within(f.t, 20*time.Second, "the node has given up the sessions", func() bool {
		a, err := paused.call("GET", "/api/v3/nodes/"+paused.name+"/sessions", nil)
		return err == nil && a.status == 200 && !strings.Contains(a.body, `"c1"`)
	})
}
