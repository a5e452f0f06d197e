package engine_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// fiftyYears is about how far a board without a real-time clock is off when it boots.
const fiftyYears = 50 * 365 * 24 * time.Hour

var clockSteps = []time.Duration{-fiftyYears, -time.Hour, 3 * time.Hour, fiftyYears}

// newSteppableWorld returns a world whose clock has a monotonic reading, as time.Now has.
func newSteppableWorld(t *testing.T) *world {
	w := &world{t: t, m: store.NewMemory(false), clock: time.Now()}
	w.boot()
	return w
}

// step sets the wall clock, as NTP does.
func (w *world) step(d time.Duration) {
	w.stepUnnoticed(d)
	w.pass(0)
}

// stepUnnoticed is step without a tick of the engine, as before a boot.
func (w *world) stepUnnoticed(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clock = testkit.StepWall(w.clock, d)
}

// deadlines starts one of each kind of persisted period. They all end after a minute.
func (w *world) deadlines() {
	offline := w.connect(packet.V5, "offline", func(c *packet.Connect) { c.SessionExpiry = 60 })
	delayedWill := w.connect(packet.V5, "will", func(c *packet.Connect) { c.Will = &packet.Will{Topic: "t/will", Delay: 60} })
	queue := w.connect(packet.V5, "queue")
	queue.say(sub("expiring", 1))
	w.commit()
	for _, c := range []*wire{offline, delayedWill, queue} {
		c.hangUp()
	}
	expiring := pub("expiring", "x", 1, 1)
	expiring.HasExpiry, expiring.Expiry, expiring.Retain = true, 60, true
	w.connect(packet.V5, "publisher", clean).say(expiring)
	if err := w.e.Delay(&engine.Message{At: w.now().Round(0)}, "t/delayed", w.now().Round(0).Add(time.Minute)); err != nil {
		w.t.Fatal(err)
	}
	w.commit()
}

// wantDeadlines checks that the periods of deadlines end after the given time, and not before.
func (w *world) wantDeadlines(after time.Duration) {
	w.t.Helper()
	watcher := w.connect(packet.V5, "watcher", clean)
	watcher.say(sub("t/#", 0))
	watcher.all()
	state := func() string {
		_, session := w.e.Session("offline")
		queue, _ := w.e.Session("queue")
		return fmt.Sprintf("session %v, retained %v, queued %d, published %d", session, w.e.RetainedOf("expiring") != nil, queue.QueueLen, len(watcher.all()))
	}
	w.pass(after - time.Second)
	if got, want := state(), "session true, retained true, queued 1, published 0"; got != want {
		w.t.Fatalf("just before the deadline: %s, want %s", got, want)
	}
	w.pass(12 * time.Second) // expired messages leave a queue within 10 s
	if got, want := state(), "session false, retained false, queued 0, published 2"; got != want {
		w.t.Fatalf("after the deadline: %s, want %s", got, want)
	}
}

func TestClockStepMovesNoDeadline(t *testing.T) {
	for _, step := range clockSteps {
		t.Run(step.String(), func(t *testing.T) {
			w := newSteppableWorld(t)
			w.deadlines()
			silent := w.connect(packet.V5, "silent", clean, func(c *packet.Connect) { c.KeepAlive = 40 })
			w.pass(20 * time.Second)
			w.step(step)
			if silent.closed {
				t.Error("the step ended a keep-alive")
			}
			w.wantDeadlines(40 * time.Second)
			if !silent.closed {
				t.Error("the keep-alive did not expire")
			}
		})
	}
}

func TestClockStepIsShownToUsers(t *testing.T) {
	w := newSteppableWorld(t)
	var at time.Time
	w.e.AddHooks("test", engine.Hooks{Accepted: func(m *engine.Message) { at = m.At }})
	w.step(-time.Hour)
	w.connect(packet.V5, "c", clean).say(pub("t", "", 0, 0))
	client, _ := w.e.Client("c")
	if now := w.now().Round(0); !at.Equal(now) || !client.ConnectedAt.Equal(now) {
		t.Errorf("message at %v, connected at %v, want %v", at, client.ConnectedAt, now)
	}
}

// After a step, the store must have deadlines that fit the new wall time.
func TestRestartAfterClockStep(t *testing.T) {
	for _, step := range clockSteps {
		t.Run(step.String(), func(t *testing.T) {
			w := newSteppableWorld(t)
			w.deadlines()
			w.pass(20 * time.Second)
			w.step(step)
			testkit.Eventually(t, "the deadlines are persisted", func() bool {
				testkit.Must(t, w.m.CommitAll())
				stored, err := w.m.Crash(0).Load()
				testkit.Must(t, err)
				return stored.Delayed[0].Due == w.now().Add(40*time.Second).UnixNano() // they are written last
			})
			w.crash(0)
			w.wantDeadlines(40 * time.Second)
		})
	}
}

// If the clock was wrong at one of two starts, the downtime is unknown and every period starts again.
func TestBootWithUnsetClock(t *testing.T) {
	t.Run("now", func(t *testing.T) {
		w := newSteppableWorld(t)
		w.deadlines()
		w.stepUnnoticed(-fiftyYears)
		w.crash(0)
		w.pass(20 * time.Second)
		if alarms := fmt.Sprint(w.e.Alarms().List()); !strings.Contains(alarms, "clock_unset") {
			t.Errorf("the alarms are %s", alarms)
		}
		w.step(fiftyYears)
		if alarms := w.e.Alarms().List(); len(alarms) > 0 {
			t.Errorf("the alarms are still %v", alarms)
		}
		w.wantDeadlines(40 * time.Second)
	})
	t.Run("before", func(t *testing.T) {
		w := &world{t: t, m: store.NewMemory(false), clock: testkit.StepWall(time.Now(), -fiftyYears)}
		w.boot()
		w.deadlines()
		w.stepUnnoticed(fiftyYears)
		w.crash(0)
		w.wantDeadlines(time.Minute)
	})
}

type untilLogin time.Time

func (u untilLogin) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{Result: engine.Allow, Until: time.Time(u)}
}

// A token expires at a date. One that was accepted while the clock was unset must not stay valid for decades.
func TestLoginExpiresWhenTheClockIsSet(t *testing.T) {
	w := newSteppableWorld(t)
	w.e.AddAuthenticator("token", 0, untilLogin(w.now().Round(0).Add(-time.Minute)))
	w.step(-fiftyYears)
	c := w.connect(packet.V5, "c", clean)
	w.pass(time.Second)
	if c.closed {
		t.Fatal("closed before the clock was set")
	}
	w.step(fiftyYears)
	testkit.Eventually(t, "the connection is closed", func() bool {
		w.pass(100 * time.Millisecond)
		return c.closed
	})
}

// An imported session has a deadline but no expiry interval, and its creation time does not follow a step.
func TestImportedDeadlineAfterClockStep(t *testing.T) {
	for _, step := range clockSteps {
		t.Run(step.String(), func(t *testing.T) {
			w := newSteppableWorld(t)
			_, err := w.e.ImportSession(t.Context(), engine.ImportedSession{ClientID: "c", Ends: w.now().Add(time.Minute)})
			testkit.Must(t, err)
			w.step(step)
			testkit.Eventually(t, "the deadline is persisted", func() bool {
				testkit.Must(t, w.m.CommitAll())
				stored, err := w.m.Crash(0).Load()
				testkit.Must(t, err)
				return stored.Sessions[0].ExpireAt == w.now().Add(time.Minute).UnixNano()
			})
			w.crash(0)
			w.pass(59 * time.Second)
			_, before := w.e.Session("c")
			w.pass(2 * time.Second)
			if _, after := w.e.Session("c"); !before || after {
				t.Errorf("the session exists before its deadline: %v, and after it: %v", before, after)
			}
		})
	}
}

// Hooks compute wall times from Message.At, so a delayed message must have a corrected At when it is due.
func TestDelayKeepsTheAgeAcrossClockStep(t *testing.T) {
	w := newSteppableWorld(t)
	w.e.AddHooks("test", engine.Hooks{Publish: func(m *engine.Message) (bool, packet.ReasonCode) {
		rest, delayed := strings.CutPrefix(m.Topic, "later/")
		if delayed {
			testkit.Must(t, w.e.Delay(m, rest, m.At.Add(time.Duration(2-strings.Count(rest, "/"))*time.Minute)))
		}
		return delayed, packet.Success
	}})
	c := w.connect(packet.V5, "c", clean)
	c.say(sub("t", 0), pub("later/later/t", "", 0, 0))
	c.all()
	w.step(3 * time.Hour)
	w.pass(119 * time.Second)
	early := len(c.all())
	w.pass(2 * time.Second)
	if early != 0 || len(c.all()) != 1 {
		t.Errorf("the message was not published after two minutes; %d came earlier", early)
	}
}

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
