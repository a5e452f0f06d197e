package engine

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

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
