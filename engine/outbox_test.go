package engine_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOutboxOldestAfterClockStep(t *testing.T) {
	for _, step := range clockSteps {
		w := newSteppableWorld(t)
		o := w.e.Outbox("o")
		testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 1}, nil))
		w.pass(10 * time.Second)
		w.step(step)
		if age := w.now().Round(0).Sub(o.Info().Oldest); (age - 10*time.Second).Abs() > time.Second {
			t.Errorf("step of %v: the oldest message is %v old, want 10s", step, age)
		}
	}
}

func TestOutboxReadAndDelete(t *testing.T) {
	w := newSteppableWorld(t)
	o := w.e.Outbox("o")
	for _, payload := range []string{"a", "b", "c", "d"} {
		testkit.Must(t, o.Put(&engine.Message{Topic: "t", QoS: 2, Payload: []byte(payload)}, nil))
	}
	o.SetNote("remember")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := o.Read(ended, 10, 100); len(got) > 0 || !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, %v before the commit", got, err)
	}
	read := func(limit, maxBytes int, want ...string) []engine.OutboxEntry {
		t.Helper()
		got, err := o.Read(ended, limit, maxBytes)
		if err != nil || !slices.EqualFunc(got, want, func(x engine.OutboxEntry, p string) bool { return string(x.Payload) == p }) {
			t.Fatalf("got %v, %v; want %q", got, err, want)
		}
		return got
	}
	w.commit()
	read(10, 2, "a", "b")
	got := read(3, 100, "a", "b", "c")
	if n := o.Delete(got[0].Seq, got[2].Seq, 99); n != 2 {
		t.Errorf("deleted %d entries, want 2", n)
	}
	w.commit()
	w.crash(0)
	o = w.e.FindOutbox("o")
	read(10, 100, "b", "d")
	if o.Note() != "remember" {
		t.Errorf("got the note %q after a crash", o.Note())
	}
}
