//go:build !windows && (integration || !race)

package cluster_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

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
			f.t.Logf("%s at %s: %v", id, b.Name, last)
		}
	}()
	testkit.Eventually(f.t, id+" is let in", func() bool {
		g, last = b.visit(id, change...)
		return last == nil
	})
	f.t.Cleanup(func() { g.Close() })
	return g
}

// figure is one of /metrics.
func (b *box) figure(name string) string {
	a, err := b.Call("GET", "/metrics", nil)
	if err != nil {
		return err.Error()
	}
	for line := range strings.Lines(a.Body) {
		if v, is := strings.CutPrefix(line, name+" "); is {
			return strings.TrimSpace(v)
		}
	}
	return "none"
}

// registered waits until the registry of these nodes holds, with all of them up, and each knows what the others have.
func (f *fleet) registered(boxes ...*box) {
	f.t.Helper()
	testkit.Eventually(f.t, "the registry holds", func() bool {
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
		testkit.Eventually(f.t, "the first is told", func() bool { _, over := over(first); return over })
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
		testkit.Eventually(f.t, "one stays", func() bool { return left() <= 1 })
		if n := left(); n != 1 {
			t.Errorf("%s: of %d that were let in %d are left, want 1", id, len(in), n)
		}
		for _, g := range in {
			g.Close()
		}
	}
}

// text is the log so far.
func (b *box) text() string {
	return b.Log.String()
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
		testkit.Eventually(f.t, "everything that was published", func() bool { return len(got.misses(sent)) == 0 })
	}
}
