package diagnosis

import (
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestMessageWatch(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		e, err := engine.New(engine.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close(t.Context())
		all := messageWatches{of: map[string]*messageWatch{}}
		w, err := all.renew(e, "plant/#")
		if err != nil {
			t.Fatal(err)
		}
		publish := func(topic string, n, size int) {
			for range n {
				if _, err := e.Publish(&engine.Message{Topic: topic, Payload: make([]byte, size)}); err != nil {
					t.Fatal(err)
				}
			}
		}

		publish("other", 1, 1)
		publish("plant/7", 1, 2*watchedPayload)
		first := w.since(watchPosition{})
		if len(first.Items) != 1 || first.Missed != 0 || len(first.Items[0].Payload) != watchedPayload || first.Items[0].Size != 2*watchedPayload {
			t.Fatalf("got %d messages and %d missed, want one truncated message", len(first.Items), first.Missed)
		}

		for range 3 { // a flood is sampled, overflows the ring, and is counted exactly
			time.Sleep(time.Second)
			publish("plant/7", 499, 1)
			publish("plant/newest", 1, 1)
		}
		flood := w.since(first.At)
		if len(flood.Items) != watchedMessages || flood.Missed != 1500-watchedMessages || flood.At.Kept != 2+3*watchedPerSecond {
			t.Errorf("after a flood: got %d messages, %d missed, %d captured", len(flood.Items), flood.Missed, flood.At.Kept)
		}
		if last := flood.Items[len(flood.Items)-1]; last.Topic != "plant/newest" {
			t.Errorf("the sample of a flood ends with %s, want the newest message", last.Topic)
		}
		if again := w.since(flood.At); len(again.Items) != 0 || again.Missed != 0 {
			t.Errorf("without new messages: got %+v", again)
		}

		for i := 1; i < maxMessageWatches; i++ {
			if _, err := all.renew(e, fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := all.renew(e, "one more"); admin.KindOf(err) != admin.Conflict {
			t.Errorf("beyond the limit: %v", err)
		}

		time.Sleep(watchTime + time.Second)
		publish("plant/7", 1, 1)
		if seen := w.seen.Load(); seen != 1501 {
			t.Errorf("an expired watch has seen %d messages, want 1501", seen)
		}
		if w, err = all.renew(e, "plant/#"); err != nil {
			t.Fatal(err)
		}
		publish("plant/7", 1, 1)
		if got := w.since(flood.At); len(got.Items) != 1 {
			t.Errorf("with the cursor of an expired watch: got %d messages, want 1", len(got.Items))
		}
	})
}

func FuzzWatchCursor(f *testing.F) {
	f.Add("eyJuIjp7IklEIjoxLCJTZWVuIjotNSwiS2VwdCI6LTF9fQ")
	f.Add("bnVsbA")
	f.Fuzz(func(t *testing.T, cursor string) {
		after, err := parseWatchCursor(cursor)
		if err != nil && admin.KindOf(err) != admin.BadParam {
			t.Fatalf("got %v, want a bad parameter", err)
		}
		w := &messageWatch{id: 1, kept: 3}
		for _, at := range after {
			if got := w.since(at); len(got.Items) > 3 || got.Missed < 0 {
				t.Errorf("position %+v: got %d messages and %d missed", at, len(got.Items), got.Missed)
			}
		}
	})
}
