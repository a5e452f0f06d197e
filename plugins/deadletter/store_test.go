package deadletter

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Dead letters of a drained node arrive behind newer ones.
func TestDeadLettersAreListedByTime(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	e, err := engine.New(engine.Options{Node: "n", Store: store.NewMemory(true), Logger: log})
	testkit.Must(t, err)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { _ = e.Run(ctx) }) // Close reports a failure
	defer func() { testkit.Must(t, e.Close(context.Background())) }()
	s, dead := NewStore(e, func(string, *engine.Message) {}, log), e.Outbox(QueueOf("bridge/b"))
	var letters []*engine.Message
	for i := range 3000 {
		letters = append(letters, New(engine.Message{Topic: "t", Payload: fmt.Append(nil, i)}, "why", Destination{}, nil))
	}
	random := rand.New(rand.NewPCG(1, 2))
	list := func() (ids []string) {
		for after, more := "", true; more; {
			page, err := s.List(t.Context(), plugins.KindBridge, "b", after, 100+random.IntN(400))
			testkit.Must(t, err)
			for _, d := range page.Items {
				if d.Key() <= after {
					t.Fatalf("%s follows %s", d.Key(), after)
				}
				after, ids = d.Key(), append(ids, d.ID)
			}
			more = page.More
		}
		if len(ids) != dead.Info().Len {
			t.Fatalf("listed %d of %d dead letters", len(ids), dead.Info().Len)
		}
		return ids
	}
	for _, part := range []int{2, 0, 4, 1, 3} {
		for _, m := range letters[600*part:][:600] {
			testkit.Must(t, dead.Transfer(m))
		}
		list()
	}
	ids := list()
	if n, err := s.Delete(t.Context(), plugins.KindBridge, "b", ids[500:2000]); n != 1500 || err != nil {
		t.Fatalf("deleted %d: %v", n, err)
	}
	if !slices.Equal(list(), slices.Delete(ids, 500, 2000)) {
		t.Error("other dead letters remain")
	}
}
