package events

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func every(*event) bool { return true }

// cameFrom is a client that comes at that second from the n-th address.
func cameFrom(second int64, id string, n int) event {
	at := second * 1e9
	return event{at: at, first: at, count: 1, kind: api.EventKindConnected, id: id,
		peer: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)}), uint16(1024+second%60000))}
}

// TestEventsRepeat: what comes again within a minute is one event with a count, at the time of the last.
func TestEventsRepeat(t *testing.T) {
	r := newRing(100, 0)
	for s := range int64(50) {
		r.add(cameFrom(10*s, "flaps", 1))
		if s == 20 {
			r.add(cameFrom(10*s, "other", 2))
		}
	}
	r.add(cameFrom(1000, "flaps", 1)) // much later
	r.add(cameFrom(1001, "flaps", 3)) // from elsewhere
	got, _ := r.list(100, every)
	var text []string
	for _, e := range got {
		text = append(text, fmt.Sprintf("%s %d×%d-%d", e.id, e.count, e.first/1e9, e.at/1e9))
	}
	if got, want := strings.Join(text, ", "), "flaps 1×1001-1001, flaps 1×1000-1000, flaps 50×0-490, other 1×200-200"; got != want {
		t.Errorf("events are %s, want %s", got, want)
	}
}

// TestEventsAreShared: a client that is something else each time does not push out what happened to others.
func TestEventsAreShared(t *testing.T) {
	r := newRing(800, 0)
	for n := range 600 {
		r.add(cameFrom(int64(n), fmt.Sprint("device", n), n))
	}
	for n := range 10000 {
		r.add(cameFrom(int64(600+n), fmt.Sprint("random", n), 1<<20))
	}
	others, _ := r.list(1000, func(e *event) bool { return strings.HasPrefix(e.id, "device") })
	latest, _ := r.list(1, every)
	if len(others) != 600 || latest[0].id != "random9999" {
		t.Errorf("%d events of the others are left, want 600; the latest is of %s", len(others), latest[0].id)
	}
	r = newRing(100, 0) // behind a proxy all have one address
	for n := range 1000 {
		r.add(cameFrom(int64(n), fmt.Sprint("device", n), 1))
	}
	if got, _ := r.list(1000, every); len(got) != 100 || got[99].id != "device900" {
		t.Errorf("%d events are left, the oldest of %s, want 100 from device900 on", len(got), got[len(got)-1].id)
	}
}

// TestEventsModel compares the ring with what it has to hold after any events and changes of its size.
func TestEventsModel(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 11))
	r := newRing(50, 0)
	now, sum := int64(0), int64(0)
	for step := range 20000 {
		now += random.Int64N(30)
		e := cameFrom(now, fmt.Sprint("c", random.IntN(200)), random.IntN(20))
		e.topic = strings.Repeat("t", random.IntN(300))
		r.add(e)
		if random.IntN(100) == 0 {
			r.resize(random.IntN(3000))
		}
		if step%50 > 0 {
			continue
		}
		got, _ := r.list(5000, every)
		text, last := int64(0), now*1e9
		for i := range got {
			text += got[i].size()
			sum += got[i].count
			if got[i].at > last {
				t.Fatalf("step %d: event %d is newer than the one before", step, i)
			}
			last = got[i].at
		}
		if len(got) != r.n || len(got) > r.maxLen || text != r.text || text > int64(r.maxLen)*textPerEvent || int(r.all.n) != r.n {
			t.Fatalf("step %d: %d events with %d bytes, the ring says %d with %d, and may have %d", step, len(got), text, r.n, r.text, r.maxLen)
		}
		owned := 0
		for _, s := range r.owners {
			owned += int(s.n)
		}
		if owned != r.n || len(r.same) > r.n {
			t.Fatalf("step %d: %d events have an owner, %d a key, of %d", step, owned, len(r.same), r.n)
		}
	}
	if sum == 0 {
		t.Error("nothing was ever kept")
	}
}

// TestEventsWhileListed: who lists events gets each of those that stay, whatever comes and goes meanwhile.
func TestEventsWhileListed(t *testing.T) {
	r := newRing(20000, 0)
	for n := range 10000 {
		r.add(cameFrom(int64(n), fmt.Sprint("stays", n), n))
	}
	stop := make(chan struct{})
	var adding sync.WaitGroup
	adding.Go(func() {
		for n := int64(0); ; n++ {
			select {
			case <-stop:
				return
			default:
				r.add(cameFrom(10000+n/3000, fmt.Sprint("comes", n%3000), 1<<20+int(n%3000)))
			}
		}
	})
	for range 20 {
		got, _ := r.list(20000, func(e *event) bool { return strings.HasPrefix(e.id, "stays") })
		seen := map[string]bool{}
		for _, e := range got {
			seen[e.id] = true
		}
		if len(got) != 10000 || len(seen) != 10000 {
			t.Errorf("%d events of %d clients, want 10000", len(got), len(seen))
		}
	}
	close(stop)
	adding.Wait()
	if len(r.iterators) != 0 {
		t.Errorf("%d walkers are left", len(r.iterators))
	}
}

// TestTallies: nothing is lost while there is room, and each comes with its number.
func TestTallies(t *testing.T) {
	tl := &tallies{seed: maphash.MakeSeed()}
	var counting sync.WaitGroup
	sums := map[string]int64{}
	emit := func(e event) { sums[e.id] += e.count }
	for range 4 {
		counting.Go(func() {
			for n := range 100000 {
				tl.count(event{kind: api.EventKindDropped, id: fmt.Sprint("c", n%10), topic: "t"}, func(*event) {})
			}
		})
	}
	counting.Wait()
	for range 3 {
		tl.flush(1, emit)
	}
	for id, n := range sums {
		if n != 40000 {
			t.Errorf("%s lost %d messages, want 40000", id, n)
		}
	}
	for i := range tl.table {
		if tl.table[i].Load() != nil {
			t.Fatal("a place is taken by who has had nothing for a while")
		}
	}
	if len(sums) != 10 {
		t.Errorf("%d clients, want 10", len(sums))
	}
}

// BenchmarkEvents is what a client costs that comes, or to which a message is lost.
func BenchmarkEvents(b *testing.B) {
	ids := make([]string, 50000)
	for i := range ids {
		ids[i] = fmt.Sprintf("device-%08d", i)
	}
	b.Run("connected", func(b *testing.B) {
		r := newRing(20000, 0)
		b.ReportAllocs()
		for i := range b.N {
			r.add(cameFrom(int64(i), ids[i%len(ids)], i%len(ids)))
		}
	})
	b.Run("lost", func(b *testing.B) {
		tl := &tallies{seed: maphash.MakeSeed()}
		b.ReportAllocs()
		for i := range b.N {
			tl.count(event{kind: api.EventKindDropped, id: ids[i%1000], topic: "a/topic", reason: "queue_full"}, func(*event) {})
		}
	})
}
