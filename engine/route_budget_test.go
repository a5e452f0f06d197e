package engine

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// addFleet gives the topic "fleet" that many subscribers, and returns the last one. Only that one is connected.
func (w *world) addFleet(size int) (last *client) {
	for i := range size {
		last = w.connect(packet.V311, fmt.Sprint("device", i), persistent)
		last.subscribe("fleet", 1)
		if i < size-1 {
			last.hangUp()
		}
	}
	return last
}

// testLoop drives clients as one event loop does.
type testLoop struct{ *Batch }

func (w *world) newLoop() testLoop {
	l := testLoop{w.e.NewBatch()}
	l.FlushRound()
	return l
}

func (l testLoop) feed(p *client, list ...packet.Packet) {
	var input []byte
	for _, m := range list {
		input = m.Append(input, p.v)
	}
	p.ledger.NoteSent(input)
	p.c.Feed(l.Batch, input)
}

func TestRoundHasBudgetOfDeliveries(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	const devices, messages = 2048, 300
	w := newWorld(t)
	device, l := w.addFleet(devices), w.newLoop()
	publisher, bystander := w.connect(packet.V311, "publisher"), w.connect(packet.V311, "bystander")
	var burst []packet.Packet
	var sent []string
	for i := range messages {
		sent = append(sent, strconv.Itoa(i))
		burst = append(burst, pub("fleet", sent[i], 2, uint16(i+1)))
	}
	l.feed(publisher, burst...)
	acknowledged := 0
	for more := true; more; {
		l.feed(bystander, pub("other", "", 1, 1))
		more = l.FlushRound()
		bystander.fetch(packet.TypePuback)
		before := acknowledged
		for m := publisher.next(); m != nil; m = publisher.next() {
			if acknowledged++; int(m.(*packet.Ack).PacketID) != acknowledged {
				t.Fatalf("got %s, want PUBREC %d", show(m), acknowledged)
			}
		}
		if n := acknowledged - before; n == 0 || n > 128 {
			t.Fatalf("a round has published %d messages, want 1 to 128", n)
		}
	}
	if got := payloads(device.take(-1), "fleet"); !slices.Equal(got, sent) || acknowledged != messages {
		t.Errorf("%d messages were acknowledged, and the device got %q", acknowledged, got)
	}
}

// fleetRule republishes the messages of "source" to "fleet".
type fleetRule struct{}

func (fleetRule) Match(name string) any {
	if name == "source" {
		return true
	}
	return nil
}

func (fleetRule) Derive(d *Derivation, m *Message, _ any) error {
	if d.CanOffload() && d.HasBroadcasts() && d.IsBroadcast("fleet") {
		return ErrOffload
	}
	return d.Publish(&Message{Topic: "fleet", Payload: m.Payload, QoS: 1, Retain: true}, true)
}

// The test stops a broadcast at its last receiver. It would deadlock if the loop or the timers ran that broadcast, or waited for it.
func TestBroadcastStallsNobody(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	message := func() *Message { return &Message{Topic: "fleet", Payload: []byte("1"), QoS: 1, Retain: true} }
	retained := func(name, payload string) *packet.Publish {
		m := pub(name, payload, 1, 1)
		m.Retain = true
		return m
	}
	withWill := func(c *packet.Connect) {
		c.KeepAlive = 1
		c.Will = &packet.Will{Topic: "fleet", Payload: []byte("1"), QoS: 1, Retain: true}
	}
	for name, publish := range map[string]func(*world, testLoop){
		"client":             func(w *world, l testLoop) { l.feed(w.connect(packet.V5, "p"), retained("fleet", "1")) },
		"will after a close": func(w *world, l testLoop) { w.connect(packet.V5, "p", withWill).c.Closed(l.Batch, nil) },
		"will after a timeout": func(w *world, _ testLoop) {
			w.connect(packet.V5, "p", withWill)
			w.pass(3 * time.Second)
		},
		"rule": func(w *world, l testLoop) {
			w.e.SetDeriver(fleetRule{})
			l.feed(w.connect(packet.V5, "p"), pub("source", "1", 1, 1))
		},
		"bridge": func(w *world, _ testLoop) {
			bridge := *w
			bridge.l = w.e.Outbox("bridge").Listener()
			p := bridge.connect(packet.V311, w.e.Outbox("bridge").s.clientID, persistent)
			p.c.Do(func(b *Batch) { testLoop{b}.feed(p, retained("fleet", "1")) })
		},
		"delayed message": func(w *world, _ testLoop) {
			testkit.Must(w.t, w.e.EnableDelayed(DelayedOptions{}))
			testkit.Must(w.t, w.e.Delay(message(), "fleet", w.Now().Add(time.Second)))
			w.pass(2 * time.Second)
		},
		"API": func(w *world, _ testLoop) {
			w.e.workers.start(func() { w.e.PublishAll(w.e.ctx, []*Message{message()}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.e.moves.on.Store(true)
			device, l := w.addFleet(maxLoopFanOut+1), w.newLoop()
			bystander, rival := w.connect(packet.V5, "bystander"), w.connect(packet.V5, "rival")
			device.c.session.mu.Lock()
			publish(w, l)
			l.FlushRound()
			testkit.Eventually(t, "the broadcast to begin", func() bool { return w.e.sessionOf("device0").status().queued == 1 })
			w.e.workers.start(w.e.moves.awaitPublications)
			testkit.Eventually(t, "the move to wait", func() bool {
				isFree := w.e.moves.broadcasts.TryRLock()
				if isFree {
					w.e.moves.broadcasts.RUnlock()
				}
				return !isFree
			})

			l.feed(rival, retained("fleet", "2"))
			l.feed(bystander, retained("other", "x"))
			l.FlushRound()
			bystander.fetch(packet.TypePuback)
			rival.silent()

			device.c.session.mu.Unlock()
			w.e.workers.wg.Wait()
			rival.fetch(packet.TypePuback)
			device.expect("fleet", "1", 1)
			device.expect("fleet", "2", 1)
			device.silent()
		})
	}
}

// A hook runs outside the turn of its topic.
func TestHookMayRetainOnItsOwnTopic(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		w.e.AddHooks("echo", Hooks{DroppedFor: func(_ ClientName, m *Message, _ string) {
			if string(m.Payload) == "1" {
				_, err := w.e.Publish(&Message{Topic: "t", Payload: []byte("2"), Retain: true})
				testkit.Must(t, err)
			}
		}})
		w.connect(packet.V5, "p").say(&packet.Publish{Topic: []byte("t"), Payload: []byte("1"), Retain: true})
		synctest.Wait()
		if got := string(w.e.RetainedOf("t").Payload); got != "2" {
			t.Errorf("retained %q, want the value of the hook", got)
		}
	})
}

// busyDeriver takes a millisecond for each message, either in its validation or in its rule.
type busyDeriver struct {
	w           *world
	isHook      bool
	isValidator bool
	invalid     *InvalidPayload
	calls       int
}

func (*busyDeriver) Match(name string) any {
	if name == "checked" {
		return true
	}
	return nil
}

func (d *busyDeriver) work(isDue bool) {
	if isDue {
		d.calls++
		d.w.Clock.now.Add(int64(time.Millisecond))
	}
}

func (d *busyDeriver) Derive(*Derivation, *Message, any) error {
	d.work(!d.isValidator)
	return nil
}

func (d *busyDeriver) Validate(m *Message, _ bool) (*InvalidPayload, bool) {
	if m.Topic != "checked" {
		return nil, false
	}
	d.work(d.isValidator)
	return d.invalid, false
}

func TestRoundHasBudgetOfTimeForRules(t *testing.T) {
	const publishers, messages = 100, 20
	for name, d := range map[string]*busyDeriver{"rule": {}, "hook": {isHook: true}, "valid": {isValidator: true}, "invalid": {isValidator: true, invalid: &InvalidPayload{}}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			d.w = w
			if d.isHook {
				w.e.AddHooks("script", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
					d.work(m.Topic == "checked")
					return false, packet.Success
				}})
			} else {
				w.e.SetDeriver(d)
			}
			l, bystander := w.newLoop(), w.connect(packet.V311, "bystander")
			var all []*client
			var burst []packet.Packet
			for i := range publishers {
				all = append(all, w.connect(packet.V311, fmt.Sprint("publisher", i)))
			}
			for i := range messages {
				burst = append(burst, pub("checked", "x", 1, uint16(i+1)))
			}
			for _, p := range all {
				l.feed(p, burst...)
			}
			for more, before := true, 0; more; before = d.calls {
				if d.isHook { // a hook sees every message, so each publisher waits for its turn
					l.feed(bystander, &packet.Unsubscribe{PacketID: 1, Filters: []string{"other"}})
					more = l.FlushRound()
					want[*packet.Unsuback](bystander)
				} else {
					l.feed(bystander, pub("other", "", 1, 1))
					more = l.FlushRound()
					bystander.fetch(packet.TypePuback)
				}
				if n := d.calls - before; n > 40 {
					t.Fatalf("a round has taken %d ms", n)
				}
			}
			for _, p := range all {
				for i := range messages {
					if m := p.fetch(packet.TypePuback); int(m.PacketID) != i+1 {
						t.Fatalf("got %s, want PUBACK %d", show(m), i+1)
					}
				}
			}
			if d.calls != publishers*messages {
				t.Errorf("got %d calls, want one for each of %d messages", d.calls, publishers*messages)
			}
		})
	}
}

// entryOf returns a current match result with that many local receivers.
func (w *world) entryOf(receivers int) *topicEntry {
	return &topicEntry{topic: "t", matched: true, generation: w.e.router.generation.Load(), deliveries: make([]delivery, receivers)}
}

func TestPlacement(t *testing.T) {
	const broadcast = maxLoopFanOut + 1
	for _, tt := range []struct {
		role                     batchRole
		spent, receivers, remote int
		hasRule, peersAreBehind  bool
		want                     placement
	}{
		{role: eventLoop, receivers: maxLoopFanOut, want: publishNow},
		{role: eventLoop, receivers: broadcast, want: inLane},
		{role: eventLoop, spent: roundBudget, receivers: countedFanOut - 1, want: publishNow},
		{role: eventLoop, spent: roundBudget, receivers: countedFanOut, want: inNextRound},
		{role: eventLoop, spent: roundBudget, hasRule: true, want: inNextRound},
		{role: sharedGoroutine, spent: roundBudget, receivers: countedFanOut, want: inLane},
		{role: broadcastLane, spent: roundBudget, receivers: broadcast, want: publishNow},
		{role: broadcastLane, spent: laneBudget, receivers: broadcast, want: inLane},
		{role: ownGoroutine, spent: laneBudget, receivers: broadcast, want: publishNow},
		{role: synchronousCaller, spent: laneBudget, receivers: broadcast, want: publishNow},
		{role: eventLoop, peersAreBehind: true, want: publishNow},
		{role: eventLoop, peersAreBehind: true, remote: minAudience, want: afterPeers},
		{role: synchronousCaller, peersAreBehind: true, remote: minAudience, want: publishNow},
	} {
		w := newWorld(t)
		if tt.hasRule {
			w.e.SetDeriver(fleetRule{})
		}
		if tt.peersAreBehind {
			w.e.links.pace.owed.Store(maxOwed)
		}
		b, en := w.e.NewBatch(), w.entryOf(tt.receivers)
		b.role, b.spent, en.remote = tt.role, tt.spent, tt.remote
		en.topic = "source" // which the rule matches
		if got := b.place(en, nil); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}

// Subscriptions that are newer than the cached match count too.
func TestPlacementIgnoresAnOutdatedMatch(t *testing.T) {
	w := newWorld(t)
	b, en := w.e.NewBatch(), w.entryOf(0)
	for i := range countedFanOut {
		w.connect(packet.V311, fmt.Sprint("device", i)).subscribe("#", 0)
	}
	if b.isSmall(en) {
		t.Error("the topic still counts as small")
	}
	b.role, b.spent = eventLoop, roundBudget
	if got := b.place(en, nil); got != inNextRound {
		t.Errorf("got the placement %d, want the next round", got)
	}
}

func TestCharge(t *testing.T) {
	w := newWorld(t)
	for _, receivers := range []int{minAudience - 1, minAudience} {
		b := w.e.NewBatch()
		b.peerLoad, b.reply.awaitsRound = &peerLoad{}, true
		b.charge(&fanout{stored: true}, w.entryOf(0), receivers)
		if b.spent != receivers*costStored {
			t.Errorf("%d stored deliveries cost %d", receivers, b.spent)
		}
		if isBusy := b.peerLoad.awaitedRound.Load() > 0; isBusy != (receivers == minAudience) {
			t.Errorf("after %d deliveries, the peer is told that this node is busy: %t", receivers, isBusy)
		}
	}
}

func TestOutputDoesNotWaitForABroadcast(t *testing.T) {
	w := newWorld(t)
	p, l := w.connect(packet.V311, "p"), w.newLoop()
	l.feed(p, pub("t", "", 1, 1))
	l.beginBroadcast()
	p.fetch(packet.TypePuback)
	l.FlushRound()
}

// A lane has one goroutine, which writes its output whenever its budget is used up.
func TestLaneWorksInRounds(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		var l lane
		release, hasRun := make(chan struct{}), false
		l.add(w.e, func(b *Batch) {
			<-release
			b.spent = laneBudget
		})
		l.add(w.e, func(b *Batch) {
			if hasRun = true; b.spent >= laneBudget {
				t.Error("the round has continued beyond its budget")
			}
		})
		synctest.Wait()
		if hasRun {
			t.Error("a job has overtaken the one before it")
		}
		close(release)
		synctest.Wait()
		if !hasRun {
			t.Error("the second job has not run")
		}
	})
}

func TestPublisherResumesAfterARoundOfThePager(t *testing.T) {
	bubble(t, func(t *testing.T, w *world, _ *bytes.Buffer) {
		p := w.connectSocket(0)
		p.b.begin()
		p.c.yieldToPager(p.b)
		p.c.startBlocking(p.b)
		p.b.Flush()
		w.e.pager.rounds.Add(1)
		time.Sleep(time.Second)
		if !p.c.isIdle() {
			t.Error("the publisher is still paused")
		}
	})
}

// wantRecorder is a store that has committed nothing.
type wantRecorder struct {
	Store
	wanted Position
}

func (s *wantRecorder) Want(p Position)     { s.wanted = p }
func (s *wantRecorder) Committed() Position { return 0 }

// The acknowledgments of a long read would otherwise wait for its end.
func TestRenewedBudgetRequestsTheCommit(t *testing.T) {
	w := newWorld(t)
	p, store := w.connect(packet.V311, "p"), &wantRecorder{}
	w.e.durable.store, p.b.wanted = store, 7
	p.c.renewBudget(p.b)
	if store.wanted != 7 {
		t.Errorf("the store was asked for the position %d, want 7", store.wanted)
	}
}

// The match of a broadcast stops early, so its entry can have any number of receivers.
func TestUnlistedBroadcastNeedsTheBudgetOfTheLane(t *testing.T) {
	w := newWorld(t)
	w.addFleet(maxLoopFanOut + 1)
	b := w.e.NewBatch()
	b.role, b.spent = broadcastLane, laneBudget
	if got := b.placeTopic("fleet", nil); got != inLane {
		t.Errorf("got the placement %d, want the lane's next round", got)
	}
}

// An unlisted broadcast has a current entry without receivers, which must not let the next message skip its placement.
func TestUnlistedBroadcastIsNotSmall(t *testing.T) {
	w := newWorld(t)
	w.addFleet(maxLoopFanOut + 1)
	b := w.e.NewBatch()
	en := b.lookupString("fleet")
	if !b.isBroadcast(en) || b.isSmall(en) {
		t.Errorf("got a broadcast: %t, and a small topic: %t, want only a broadcast", b.isBroadcast(en), b.isSmall(en))
	}
}

// The broadcast of a local client has no peer to report to.
func TestChargeWithoutAPeer(t *testing.T) {
	w := newWorld(t)
	b := w.e.NewBatch()
	b.reply.awaitsRound = true
	b.charge(&fanout{}, w.entryOf(0), minAudience)
	if want := minAudience * costWritten; b.spent != want {
		t.Errorf("got the cost %d, want %d", b.spent, want)
	}
}
