package engine_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// stepAndPersist sets the clock, and waits until the engine has applied that to all deadlines.
func (w *world) stepAndPersist(t *testing.T, d time.Duration) {
	const delay = 1000 * time.Hour
	testkit.Must(t, w.e.Delay(&engine.Message{}, "marker", w.now().Add(delay)))
	w.step(d)
	testkit.Eventually(t, "the step is persisted", func() bool {
		testkit.Must(t, w.m.CommitAll())
		stored, err := w.m.Crash(0).Load()
		testkit.Must(t, err)
		for _, x := range stored.Delayed { // they are written last
			if x.Due == w.now().Add(delay).UnixNano() {
				return true
			}
		}
		return false
	})
}

// A board boots with the time of its shutdown, or in 1970.
var bootOffsets = []time.Duration{0, -fiftyYears}

func TestDowntimeCountsOnceTheClockIsSet(t *testing.T) {
	for _, offset := range bootOffsets {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(offset, ", restart ", restart), func(t *testing.T) {
				w := newSteppableWorld(t)
				w.deadlines()
				w.stepUnnoticed(offset)
				w.crash(0)
				w.pass(5 * time.Second)
				w.stepAndPersist(t, 30*time.Second-offset)
				if restart {
					w.crash(0)
				}
				w.wantDeadlines(25 * time.Second)
			})
		}
	}
}

func TestDowntimeSparesWhatBeganAfterTheStart(t *testing.T) {
	w := newSteppableWorld(t)
	visit := func() {
		c := w.connect(packet.V5, "c", func(c *packet.Connect) { c.SessionExpiry = 60 })
		c.hangUp()
		w.commit()
	}
	visit()
	w.crash(0)
	visit()
	w.stepAndPersist(t, 48*time.Hour)
	w.pass(time.Second)
	if _, exists := w.e.Session("c"); !exists {
		t.Error("the session has expired")
	}
}

func TestDowntimeCountsInPages(t *testing.T) {
	for _, offset := range bootOffsets {
		for _, paged := range []string{"never", "before the boot", "before the step", "after the step"} {
			t.Run(fmt.Sprint(offset, ", paged ", paged), func(t *testing.T) {
				w := newPagedClock(t)
				reach := func(point string) {
					if point == paged {
						engine.PageOutAll(w.e)
						w.wantOnDisk("c", 10)
					}
				}
				w.publish()
				reach("before the boot")
				w.stepUnnoticed(offset)
				w.restart()
				reach("before the step")
				w.pass(time.Minute)
				w.stepAndPersist(t, 10*time.Minute-offset)
				reach("after the step")
				w.want(10, 11*time.Minute)
			})
		}
	}
}

// Long after the start, a step is as likely to be an error as a correction.
func TestLateStepKeepsRestoredData(t *testing.T) {
	w := newPagedClock(t)
	recorded := w.now().Round(0)
	for _, m := range []engine.Message{{Topic: "t"}, {Topic: "r", Retain: true, HasExpiry: true, Expiry: 3 * 3600}} {
		m.QoS, m.Payload = 1, []byte("x")
		_, err := w.e.Publish(&m)
		testkit.Must(t, err)
	}
	w.restart()
	w.pass(2 * time.Hour)
	w.stepAndPersist(t, 48*time.Hour)
	w.pass(time.Second)
	if w.e.RetainedOf("r") == nil {
		t.Error("the retained message has expired")
	}
	var batch engine.StreamBatch
	w.call(func(ctx context.Context) (err error) {
		batch, err = w.e.Streams().Read(ctx, "s", engine.StreamQuery{})
		return err
	})
	if len(batch.Messages) != 1 || !batch.Messages[0].At.Equal(recorded) {
		t.Errorf("the stream has %+v, want a message of %v", batch.Messages, recorded)
	}
}

func TestStepOfASetClockIsNoDowntime(t *testing.T) {
	w := newSteppableWorld(t)
	w.deadlines()
	w.clockIsSet = true
	w.crash(0)
	w.stepAndPersist(t, 48*time.Hour)
	w.wantDeadlines(time.Minute)
}
