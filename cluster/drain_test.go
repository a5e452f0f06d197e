//go:build !windows && integration

package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// drained waits until a node has given everything away.
func (f *fleet) drained(b *box) {
	f.t.Helper()
	last := ""
	defer func() {
		if f.t.Failed() {
			f.t.Logf("%s: %s", b.Name, last)
		}
	}()
	testkit.Within(f.t, 3*time.Minute, b.Name+" is drained", func() bool {
		s, err := b.status()
		text, _ := json.Marshal(s.Drain)
		last = fmt.Sprintf("%s %v", text, err)
		return err == nil && s.Drain != nil && s.Drain.Done && s.Drain.Sessions+s.Drain.Messages+s.Drain.Delayed == 0
	})
}

// TestDrain has a node with sessions leave under load: their clients are sent elsewhere and find them there, with everything that was for them; so do
// clients that were not connected. A will that waits is published once, as is a delayed message, and the node is empty and alone in the end.
func TestDrain(t *testing.T) {
	f := newFleet(t, 3, map[string]string{"zone.external.max_mqueue_len": "0"})
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	old, other := f.boxes[0], f.boxes[1]

	const away, here = 60, 20
	stays := func(m *packet.Connect) { m.CleanStart, m.SessionExpiry = false, 3600 }
	var all []*wanderer
	for i := range away + here {
		w := &wanderer{id: fmt.Sprint("w", i), held: map[uint16]bool{}}
		testkit.Eventually(f.t, "a client is let in", func() bool { return w.enter(old) == nil })
		if err := w.subscribe("way/#"); err != nil {
			t.Fatal(err)
		}
		if i < away {
			w.Close()
		}
		all = append(all, w)
	}
	clean, err := old.visit("clean")
	if err != nil {
		t.Fatal(err)
	}
	mourner, err := old.knock("mourner", stays, func(m *packet.Connect) {
		m.Will = &packet.Will{Topic: "wills/m", Payload: []byte("gone"), QoS: 2, Delay: 4}
	})
	if err != nil {
		t.Fatal(err)
	}
	mourner.Close()
	const later = 12 // s: it is drained by then
	delayed := f.enter(old, "later", nil)
	if err := delayed.Publish(fmt.Sprintf("$delayed/%d/wills/later", later), 2, false, "later"); err != nil {
		t.Fatal(err)
	}
	delayed.Leave()
	heirs := &seen{m: map[string]int{}}
	if err := f.enter(f.boxes[2], "heir", heirs).Subscribe("wills/#", 2); err != nil {
		t.Fatal(err)
	}

	// One publishes there as long as it may, one elsewhere all the while.
	var loads sync.WaitGroup
	stop := make(chan struct{})
	counts := make([]int, 2)
	loaded := make(chan struct{}, 2*50)
	for k, b := range []*box{f.boxes[2], old} {
		c := f.enter(b, fmt.Sprint("p", k), nil)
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
					return // it was sent away; what was not acknowledged is its own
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
	f.must(old, "POST", "/api/node/cluster/drain", nil)
	<-clean.Over()
	if code := clean.Reason(); code != packet.UseAnotherServer {
		t.Errorf("a connection ended with %v, want 0x9C", code)
	}
	for _, w := range all[away:] {
		if code, err := ended(w.Conn); code != packet.UseAnotherServer {
			t.Fatalf("the connection of %s ended with %v, %v, want 0x9C", w.id, code, err)
		}
		w.Close()
	}
	if _, err := old.knock("late"); !errors.Is(err, packet.UseAnotherServer) {
		t.Errorf("a client at the node was answered %v, want 0x9C", err)
	}
	f.drained(old)
	f.must(old, "POST", "/api/node/cluster/drain", nil) // it may be said again
	f.must(old, "POST", "/api/node/cluster/leave", nil)
	f.agree(2, f.boxes[1:]...)
	close(stop)
	loads.Wait()
	if s, err := old.status(); err != nil || len(s.Members) != 1 || s.Drain != nil {
		t.Errorf("the node that has left shows %+v, %v, want it alone and taking clients", s, err)
	}
	if g, err := old.knock("back"); err != nil {
		t.Errorf("the node that has left lets nobody in: %v", err)
	} else {
		g.Close()
	}

	if counts[0] == 0 || counts[1] == 0 {
		t.Fatalf("%v messages were acknowledged: the test shows nothing", counts)
	}
	for i, w := range all {
		at := f.boxes[1+i%2]
		if err := w.enter(at); err != nil || !w.Ack.SessionPresent {
			t.Fatalf("%s at %s: session present %v, %v", w.id, at.Name, w.Ack.SessionPresent, err)
		}
		if i == 0 {
			c := f.enter(other, "last", nil)
			if err := c.Publish("way/x", 2, false, "end"); err != nil {
				t.Fatal(err)
			}
		}
		for len(w.got) == 0 || w.got[len(w.got)-1] != "end" {
			if err := w.take(1); err != nil {
				t.Fatalf("%s after %d messages: %v", w.id, len(w.got), err)
			}
		}
		w.Close()
		next := map[string]int{}
		for _, text := range w.got {
			if from, _, ok := strings.Cut(text, ":"); ok {
				if want := fmt.Sprint(from, ":", next[from]); text != want {
					t.Fatalf("%s got %s, want %s", w.id, text, want)
				}
				next[from]++
			}
		}
		if next["0"] != counts[0] || next["1"] < counts[1] || next["1"] > counts[1]+1 {
			t.Fatalf("%s got %v, %v were acknowledged", w.id, next, counts)
		}
	}
	testkit.Eventually(t, "the delayed will and the delayed message arrive", func() bool { return len(heirs.misses([]string{"gone", "later"})) == 0 })
	heirs.mu.Lock()
	if heirs.m["gone"] != 1 || heirs.m["later"] != 1 {
		t.Errorf("the will and the delayed message came like this: %v, want each once", heirs.m)
	}
	heirs.mu.Unlock()
	t.Logf("%v messages for each of %d sessions", counts, len(all))
}

// TestDrainStops has a node take clients again, and keeps one whose messages for a node that is down would be lost.
func TestDrainStops(t *testing.T) {
	f := newFleet(t, 3, nil)
	f.start(f.boxes...)
	f.agree(3, f.boxes...)
	f.registered(f.boxes...)
	f.must(f.boxes[0], "POST", "/api/node/cluster/drain", nil)
	f.drained(f.boxes[0])
	f.must(f.boxes[0], "DELETE", "/api/node/cluster/drain", nil)
	testkit.Eventually(f.t, "a client is let in", func() bool {
		g, err := f.boxes[0].knock("c")
		if err == nil {
			g.Close()
		}
		return err == nil
	})

	c := f.enter(f.boxes[2], "s", nil)
	if err := c.Subscribe("way/#", 1); err != nil {
		t.Fatal(err)
	}
	f.kill(f.boxes[2])
	p := f.enter(f.boxes[0], "p", nil)
	if err := p.Publish("way/x", 1, false, "kept"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(f.t, "the node is down", func() bool {
		s, err := f.boxes[0].status()
		return err == nil && strings.Contains(fmt.Sprint(s.Members), "false")
	})
	p.Leave()
	f.must(f.boxes[0], "POST", "/api/node/cluster/drain", nil)
	testkit.Eventually(f.t, "it says what hinders it", func() bool {
		s, err := f.boxes[0].status()
		return err == nil && s.Drain != nil && !s.Drain.Done && s.Drain.Messages > 0 && s.Drain.Note != nil && strings.Contains(*s.Drain.Note, f.boxes[2].Name)
	})
	if a, err := f.boxes[0].Call("POST", "/api/node/cluster/leave", nil); err != nil || a.Status != 409 {
		t.Errorf("leave: %v %d %s, want 409", err, a.Status, a.Body)
	}
	f.start(f.boxes[2])
	f.drained(f.boxes[0])
	f.kill(f.boxes[1])
	f.kill(f.boxes[2])
}
