package engine_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDeadLettersAreRemovedFromPages(t *testing.T) {
	paged(t, 1, 1, "unused", func(t *testing.T, m *testCluster, _, _ *movingClient) {
		const name = engine.DeadLetterPrefix + "o"
		w := m.nodes[0]
		o := w.e.Outbox(name)
		o.AllowPaging()
		var want []string
		put := func(n int) {
			for range n {
				want = append(want, fmt.Sprint(len(want)))
				testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 2, Payload: []byte(want[len(want)-1])}, nil))
			}
			w.commit()
		}
		check := func() (seqs []uint64) {
			t.Helper()
			var got []string
			for batch, err := range o.Batches(t.Context(), 0) {
				testkit.Must(t, err)
				for _, x := range batch {
					got, seqs = append(got, string(x.Payload)), append(seqs, x.Seq)
				}
			}
			if !slices.Equal(got, want) || o.Info().Len != len(want) {
				t.Fatalf("got %q and the length %d, want %q", got, o.Info().Len, want)
			}
			return seqs
		}
		put(1200)
		engine.PageOutAll(w.e)
		w.e.Backlog().SetMemory(0) // the last ones stay in memory
		put(10)
		if w.e.Backlog().Stats().Pages < 3 {
			t.Fatalf("got %+v, want pages", w.e.Backlog().Stats())
		}
		var unwanted []uint64
		var rest []string
		for i, seq := range check() {
			if i%7 == 0 || i >= 100 && i < 200 { // parts of pages, and whole ones
				unwanted = append(unwanted, seq)
			} else {
				rest = append(rest, want[i])
			}
		}
		if n, err := o.Remove(t.Context(), unwanted...); n != len(unwanted) || err != nil {
			t.Fatalf("removed %d of %d: %v", n, len(unwanted), err)
		}
		want = rest
		check()
		w.commit()
		m.crash(0, 0)
		m.back(0)
		o = w.e.FindOutbox(name)
		if n, err := o.Remove(t.Context(), check()...); n != len(want) || err != nil {
			t.Fatalf("removed %d of %d: %v", n, len(want), err)
		}
		m.wantNoPages()
	})
}
