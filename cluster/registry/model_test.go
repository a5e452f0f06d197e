package registry

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestRegistryModel has clients connect and end anywhere while nodes are killed, cut off and brought back at random. When everything is
// quiet again each client has one session, and the registry knows it.
func TestRegistryModel(t *testing.T) {
	rounds := 6
	if testing.Short() {
		rounds = 2
	}
	seed := testkit.RandomSeed(t)
	for round := range rounds {
		testkit.RunBubble(t, fmt.Sprint(round), func(t *testing.T) {
			checkModel(t, rand.New(rand.NewPCG(seed, uint64(round))))
		})
	}
}

func checkModel(t *testing.T, rng *rand.Rand) {
	h := newFakeCluster(t)
	names := []string{"a", "b", "c", "d"}
	nodes := map[string]*fakeNode{}
	for _, id := range names {
		nodes[id] = h.open(id, nil)
	}
	living := map[string]bool{"a": true, "b": true, "c": true, "d": true}
	mark := func() {
		var up []*fakeNode
		for _, id := range names {
			if living[id] {
				up = append(up, nodes[id])
			}
		}
		h.mark(up...)
	}
	mark()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // nodes
	at := func(i int) *fakeNode {
		mu.Lock()
		defer mu.Unlock()
		return nodes[names[i]]
	}
	var connects atomic.Int64
	for w := range 8 {
		src := rand.New(rand.NewPCG(rng.Uint64(), uint64(w)))
		wg.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(time.Duration(src.IntN(2)) * time.Millisecond) // lets the clock advance, and makes clients act at the same instant
				m := at(src.IntN(len(names)))
				id := fmt.Sprint("c", src.IntN(60))
				if src.IntN(6) == 0 {
					m.end(id)
					continue
				}
				part, stop := context.WithTimeout(ctx, 300*time.Millisecond)
				if _, err := m.connect(part, id, src.IntN(2) == 0, nil); err == nil {
					connects.Add(1)
				}
				stop()
			}
		})
	}
	severed := ""
	for range 12 {
		time.Sleep(time.Duration(20+rng.IntN(80)) * time.Millisecond) // the clients go on meanwhile
		id := names[rng.IntN(len(names))]
		switch {
		case severed != "":
			h.isolate(severed, false)
			living[severed] = true
			severed = ""
		case !living[id]:
			m := h.open(id, nodes[id])
			mu.Lock()
			nodes[id] = m
			mu.Unlock()
			living[id] = true
		case rng.IntN(3) == 0:
			h.isolate(id, true)
			severed, living[id] = id, false
		default:
			h.kill(nodes[id])
			if rng.IntN(2) == 0 {
				living[id] = false
			} else {
				m := h.open(id, nodes[id])
				mu.Lock()
				nodes[id] = m
				mu.Unlock()
			}
		}
		mark()
	}
	if severed != "" {
		h.isolate(severed, false)
		living[severed] = true
	}
	for _, id := range names {
		if !living[id] {
			m := h.open(id, nodes[id])
			mu.Lock()
			nodes[id] = m
			mu.Unlock()
			living[id] = true
		}
	}
	mark()
	time.Sleep(50 * time.Millisecond) // some more clients
	cancel()
	wg.Wait()
	var all []*fakeNode
	for _, id := range names {
		all = append(all, nodes[id])
	}
	// Claims whose client has given up lapse; time goes on for everybody.
	for _, m := range all {
		for n := range m.reg.shards {
			sh := &m.reg.shards[n]
			sh.mu.Lock()
			clear(sh.claims)
			sh.mu.Unlock()
		}
	}
	h.awaitSettled(all...)
	wrong := func() string {
		for i := range 60 {
			id := fmt.Sprint("c", i)
			var homes []string
			var fence engine.Fence
			for _, m := range all {
				m.mu.Lock()
				if s := m.sessions[id]; s != nil {
					homes, fence = append(homes, m.id), s.f
				}
				m.mu.Unlock()
			}
			if len(homes) > 1 {
				text := fmt.Sprintf("%s is at %v", id, homes)
				for _, m := range all {
					m.mu.Lock()
					if s := m.sessions[id]; s != nil {
						text += fmt.Sprintf(", %s has %v", m.id, s.f)
					}
					m.mu.Unlock()
					sh := &m.reg.shards[shardOf(id)]
					sh.mu.Lock()
					if e, known := sh.entries[id]; known {
						text += fmt.Sprintf(", %s knows %v with %v", m.id, e.home.Value(), e.fence)
					}
					sh.mu.Unlock()
				}
				return text
			}
			v := all[0].reg.view.Load()
			n := shardOf(id)
			sh := &nodes[v.owner(n)].reg.shards[n]
			sh.mu.Lock()
			e, known := sh.entries[id]
			sh.mu.Unlock()
			switch {
			case len(homes) == 0 && known:
				return fmt.Sprintf("%s has ended and is known at %v", id, e.home.Value())
			case len(homes) == 1 && (!known || e.home.Value().node != homes[0] || e.fence != fence):
				return fmt.Sprintf("%s is at %v with %v; the owner knows %v %v", id, homes, fence, known, e)
			}
		}
		return ""
	}
	last := ""
	defer func() {
		if t.Failed() {
			t.Log(last)
		}
	}()
	h.poll("one place for each client", func() bool {
		last = wrong()
		return last == ""
	})
	t.Logf("%d connects", connects.Load())
}
