package sink

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// harness runs one sink, named "s", on an engine with a store in memory.
type harness struct {
	t        testing.TB
	env      plugins.Env
	set      *Set
	settings Settings
	letters  *deadletter.Store
	log      *testkit.Log
}

func start(t testing.TB, s Settings) *harness {
	t.Helper()
	lines := new(testkit.Log)
	log := slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), lines), &slog.HandlerOptions{Level: slog.LevelError}))
	meta, err := raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	e, err := engine.New(engine.Options{Node: "n", Store: store.NewMemory(true), Logger: log})
	testkit.Must(t, err)
	stop := outbox.Go(func(ctx context.Context) { _ = e.Run(ctx) }) // it ends with the context
	h := &harness{t: t, env: plugins.Env{Engine: e, Store: meta, Config: standalone(), Logger: log}, settings: s, log: lines}
	h.set, h.letters = Open(h.env), deadletter.NewStore(e, FormatDeadLetter, log)
	t.Cleanup(func() {
		h.set.Close()
		testkit.Must(t, e.Close(context.Background()))
		stop()
		testkit.Must(t, meta.Close())
	})
	h.change(nil)
	return h
}

func (h *harness) change(more Settings) {
	h.t.Helper()
	maps.Copy(h.settings, more)
	testkit.Must(h.t, h.set.Apply(map[string]Settings{"s": h.settings}, h.set.env.Store.View()))
}

func (h *harness) steer(verb string) {
	h.t.Helper()
	testkit.Must(h.t, h.set.Steer(h.t.Context(), "s", plugins.Action{Verb: verb}))
}

func rowOf(t testing.TB, text string) Row {
	t.Helper()
	v, err := rulesql.ParseJSON(text)
	testkit.Must(t, err)
	return Row{Value: v, Rule: "r", ClientID: "pump", Topic: "t/1", Input: []byte(text), Time: time.Unix(1_700_000_000, 0)}
}

func (h *harness) putRow(r Row) (err error) {
	h.env.Engine.Derive(func(d *engine.Derivation) { err = h.set.Get("s").Put(r, d) })
	return err
}

// put queues rows that are given as JSON.
func (h *harness) put(rows ...string) {
	h.t.Helper()
	for _, text := range rows {
		testkit.Must(h.t, h.putRow(rowOf(h.t, text)))
	}
}

// putNumbers queues rows whose field n counts from first up to end.
func (h *harness) putNumbers(first, end int) {
	h.t.Helper()
	for n := first; n < end; n++ {
		h.put(fmt.Sprintf(`{"n":%d}`, n))
	}
}

func (h *harness) state() plugins.Connector { return h.set.Get("s").describe() }

func (h *harness) awaitEmpty() {
	h.t.Helper()
	testkit.Retry(h.t, func() error {
		if c := h.state(); c.Queue > 0 {
			return fmt.Errorf("the queue is not empty: %+v", c)
		}
		return nil
	})
}

func (h *harness) awaitOutage(words string) {
	h.t.Helper()
	testkit.Retry(h.t, func() error {
		if c := h.state(); c.State != plugins.StateAway || !strings.Contains(c.Error, words) || len(h.set.Health()) == 0 {
			return fmt.Errorf("got %+v, want an outage with %q", c, words)
		}
		return nil
	})
}

// wantDeadLetters waits until the queue is empty, and checks that the reasons of the dead letters contain these words.
func (h *harness) wantDeadLetters(reasons ...string) []deadletter.Letter {
	h.t.Helper()
	h.awaitEmpty()
	page, err := h.letters.List(h.t.Context(), plugins.KindSink, "s", "", 100)
	testkit.Must(h.t, err)
	if len(page.Items) != len(reasons) {
		h.t.Fatalf("got %.2000s, want %q", fmt.Sprintf("%+v", page.Items), reasons)
	}
	for i, d := range page.Items {
		if !strings.Contains(d.Reason, reasons[i]) {
			h.t.Errorf("dead letter %d has the reason %q, want %q in it", i, d.Reason, reasons[i])
		}
	}
	return page.Items
}

func (h *harness) retryDeadLetters() {
	h.t.Helper()
	_, err := h.letters.Retry(h.t.Context(), plugins.KindSink, "s", nil, false)
	testkit.Must(h.t, err)
}

func (h *harness) probe() error {
	_, err := h.set.Probe(h.t.Context(), "s", h.settings)
	return err
}
