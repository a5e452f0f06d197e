package queue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/internal/message"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// The queue must behave like a plain list, whatever is taken from its middle.
func TestQueueEqualsList(t *testing.T) {
	type entry struct {
		Slot
		priority int
	}
	r := rand.New(rand.NewPCG(5, 6))
	m := &message.Ref{Topic: "t", Payload: []byte("ab")}
	groups := []*Group{nil, {}, {}}
	for _, priorities := range []int{1, 4} {
		var q Queue
		var list []entry
		for i := range 20_000 {
			priority, qos, g := r.IntN(priorities), packet.QoS(r.IntN(2)), groups[1+r.IntN(2)]
			var got Slot
			at := -1
			switch op := r.IntN(7); {
			case op < 4 && len(list) < 80:
				x := entry{Slot{Msg: m, ID: uint16(i), QoS: qos, Group: groups[r.IntN(3)]}, priority}
				q.Push(priority, x.Slot)
				list = append(list, x)
				slices.SortStableFunc(list, func(a, b entry) int { return b.priority - a.priority })
			case len(list) == 0:
			case op == 4:
				got, at = q.Pop(), 0
			case op == 5:
				at = slices.IndexFunc(list, func(x entry) bool { return x.Group == g })
				if q.FirstOf(g) != nil {
					got = q.PopOf(g)
				}
			default:
				lowest := list[len(list)-1].priority
				at = slices.IndexFunc(list, func(x entry) bool { return x.priority == lowest && x.QoS == 0 })
				if at < 0 && (qos > 0 || lowest < priority) {
					at = slices.IndexFunc(list, func(x entry) bool { return x.priority == lowest })
				}
				if lowest > priority {
					at = -1
				}
				got, _, _ = q.Evict(priority, qos, false)
			}
			if (at >= 0) != (got.Msg != nil) || at >= 0 && got != list[at].Slot {
				t.Fatalf("step %d: got %+v, want entry %d of %+v", i, got, at, list)
			}
			if at >= 0 {
				list = slices.Delete(list, at, at+1)
			}
			same := slices.EqualFunc(slices.Collect(q.All()), list, func(p *Slot, x entry) bool { return *p == x.Slot })
			if !same || q.n != len(list) || q.bytes != int64(3*len(list)) {
				t.Fatalf("step %d: the queue of %d messages and %d bytes differs from %+v", i, q.n, q.bytes, list)
			}
		}
	}
}

// The window against a plain list, with identifiers going round, deliveries that stay open for long, and numbers as
// they come when sessions move.
func TestWindow(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for k := range 4 {
		stuck, numbered := k&1 != 0, k&2 != 0
		var w Window
		seq := uint64(0)
		push := func() *Slot {
			if !numbered {
				return w.Push(&Slot{State: WaitAck})
			}
			if r.IntN(500) == 0 {
				seq += 32768
			}
			for {
				seq++
				if old := w.Find(Identifier(seq)); old == nil || old.State == Free {
					return w.PushNumbered(&Slot{State: WaitAck, Seq: seq})
				}
			}
		}
		var model []uint16 // open identifiers in order
		for i := range 400_000 {
			if len(model) < 1+r.IntN(40) {
				p := push()
				if p.ID == 0 || slices.Contains(model, p.ID) {
					t.Fatalf("identifier %d is 0 or in use", p.ID)
				}
				model = append(model, p.ID)
			} else {
				j := r.IntN(min(len(model), 1+r.IntN(4)))
				if stuck && j == 0 && len(model) > 1 {
					j = 1 // the first delivery stays open
				}
				id := model[j]
				p := w.Find(id)
				if p == nil || p.ID != id || p.State != WaitAck {
					t.Fatalf("identifier %d: got %+v", id, p)
				}
				w.Free(p)
				model = slices.Delete(model, j, j+1)
				if p := w.Find(id); p != nil && p.State != Free {
					t.Fatalf("identifier %d is open after free", id)
				}
			}
			if w.live != len(model) {
				t.Fatalf("live: got %d, want %d", w.live, len(model))
			}
			if w.n > 1000 {
				t.Fatalf("%d slots for %d deliveries", w.n, w.live)
			}
			if i%1000 == 0 {
				var got []uint16
				for k := range w.n {
					if p := w.At(k); p.State != Free {
						got = append(got, p.ID)
					}
				}
				if !slices.Equal(got, model) {
					t.Fatalf("order: got %v, want %v", got, model)
				}
			}
		}
	}
}

func TestTrimTailsShrinksTheBuffer(t *testing.T) {
	var q Queue
	last := &Page{Count: 1}
	q.PushPage(last)
	tail := q.Lane(0).tail()
	for i := range 40 {
		tail.slots.push(&Slot{ID: uint16(i)})
	}
	for range 37 {
		tail.slots.pop()
	}
	for _, step := range []struct {
		shrink bool
		size   int
	}{{false, 64}, {true, 4}} {
		q.TrimTails(step.shrink)
		if r := &last.next.slots; len(r.buf) != step.size || r.n != 3 || r.At(0).ID != 37 || r.At(2).ID != 39 {
			t.Errorf("with shrink = %v, got %d slots from %d in a buffer of %d, want 3 from 37 in %d", step.shrink, r.n, r.At(0).ID, len(r.buf), step.size)
		}
	}
}
