package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var allNodes = []string{"n0", "n1", "n2"}

// ended is a context with which a wait only checks its condition.
func ended() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func (m *testCluster) holdAll(t *testing.T) (holds []*engine.BackupHold) {
	for _, w := range m.nodes {
		h, err := w.e.HoldForBackup()
		testkit.Must(t, err)
		t.Cleanup(h.Release)
		holds = append(holds, h)
	}
	return holds
}

// snapshots returns copies of the items of the given nodes.
func snapshots(t *testing.T, holds ...*engine.BackupHold) (items []engine.BackupItem) {
	for i, h := range holds {
		p, err := h.Snapshot()
		testkit.Must(t, err)
		for x := range p.Items(fmt.Sprint(i)) {
			testkit.Must(t, x.Validate())
			own := *x
			if x.Message != nil {
				own.Message = x.Message.Clone()
			}
			items = append(items, own)
		}
		p.Close()
	}
	return items
}

func countKind(items []engine.BackupItem, kind engine.BackupKind) (n int) {
	for _, x := range items {
		if x.Kind == kind {
			n++
		}
	}
	return n
}

// restoreOn restores the items on a new node, whose clock is ahead by the given time. It adds them one by one, and
// crashes the node afterwards.
func restoreOn(t *testing.T, later time.Duration, items []engine.BackupItem) (*testCluster, engine.BackupCounts) {
	m := newTestCluster(t, 1)
	m.pass(later)
	h := m.holdAll(t)[0]
	r := h.Restore(m.nodes[0].e.NextStamp())
	var counts engine.BackupCounts
	done := make(chan error, 1)
	go func() {
		var err error
		for i := 0; err == nil && i < len(items); i++ {
			err = r.Add(t.Context(), items[i:i+1])
		}
		if err == nil {
			counts, err = r.Finish(t.Context())
		}
		done <- err
	}()
	m.until("end of the restore", func() bool { return len(done) > 0 })
	testkit.Must(t, <-done)
	r.Close()
	m.crash(0, 0)
	m.back(0)
	return m, counts
}

// resume connects the client to a restored node, and returns it once it has received its queue.
func (m *testCluster) resume(id string) *movingClient {
	r := m.movingClient(id)
	r.enter(0)
	m.until("empty queue of "+id, func() bool {
		r.work()
		return r.isDrained()
	})
	m.quiesce()
	r.work() // messages with QoS 0 leave the queue before they arrive
	return r
}

func (r *movingClient) publishAcknowledged(n int) {
	for range n {
		r.publish()
	}
	r.m.until("acknowledgements", func() bool { r.work(); return len(r.open) == 0 })
}

func wantPeerError(t *testing.T, err error, want engine.PeerError) {
	t.Helper()
	if p, ok := errors.AsType[*engine.PeerError](err); !ok || *p != want {
		t.Fatalf("got %v, want %v", err, &want)
	}
}

func TestBackupWaitsForLinks(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	s.enter(0)
	p.enter(2)
	s.subscribe("from/p", 2)
	m.quiesce()
	m.mute[[2]int{2, 0}] = true
	p.publishAcknowledged(7)
	from := m.nodes[2].e
	wantPeerError(t, from.FlushLinks(ended(), allNodes), engine.PeerError{Peer: "n0"})
	testkit.Must(t, from.FlushLinks(ended(), allNodes[1:]))
	clear(m.mute)
	m.quiesce()
	testkit.Must(t, from.FlushLinks(ended(), allNodes))
	restored, _ := restoreOn(t, 0, snapshots(t, m.holdAll(t)...))
	restored.resume("s").all(p)
}

func TestBackupWaitsForMove(t *testing.T) {
	m := newTestCluster(t, 3)
	s, p := m.movingClient("s"), m.movingClient("p")
	s.enter(0)
	p.enter(2)
	s.subscribe("from/p", 2)
	m.quiesce()
	p.publishAcknowledged(6)
	m.mute[[2]int{2, 0}] = true // the next messages are on their way to the old home
	p.publishAcknowledged(2)
	s.ask(1)
	m.until("cut of the publisher's node", func() bool { return m.marks[[2]int{2, 1}] })
	p.publishAcknowledged(2)
	holds := m.holdAll(t)
	wantPeerError(t, holds[1].AwaitArrivals(ended(), allNodes), engine.PeerError{Peer: "n0", Move: true})
	clear(m.mute)
	m.until("end of the move", func() bool { return holds[1].AwaitArrivals(ended(), allNodes) == nil })
	restored, counts := restoreOn(t, 0, snapshots(t, holds...))
	restored.resume("s").all(p)
	if counts.Queued != 10 {
		t.Errorf("got %d queued messages, want 10", counts.Queued)
	}
}

// Until the new home has its answer, neither node would put the session into its snapshot.
func TestBackupWaitsForUnconfirmedDeparture(t *testing.T) {
	m := newTestCluster(t, 3)
	s := m.movingClient("s")
	s.enter(0)
	departed, answer := make(chan struct{}), make(chan struct{})
	m.intercept(func(_ string, call func() (engine.MoveResult, error)) (engine.MoveResult, error) {
		m.intercept(nil)
		res, err := call()
		close(departed)
		<-answer
		return res, err
	})
	s.ask(1)
	m.until("departure", func() bool {
		select {
		case <-departed:
			return true
		default:
			return false
		}
	})
	holds := m.holdAll(t)
	err := holds[0].AwaitDepartures(ended(), allNodes)
	close(answer)
	wantPeerError(t, err, engine.PeerError{Peer: "n1", Move: true})
	m.until("confirmation", func() bool { return holds[0].AwaitDepartures(ended(), allNodes) == nil })
	if n := countKind(snapshots(t, holds...), engine.BackupSession); n != 1 {
		t.Errorf("got %d sessions, want 1", n)
	}
}

func TestBackupHoldsMoves(t *testing.T) {
	m := newTestCluster(t, 2)
	s := m.movingClient("s")
	s.enter(0)
	holds := m.holdAll(t)
	items := snapshots(t, holds[1])
	s.try(1)
	if n := countKind(append(items, snapshots(t, holds[0])...), engine.BackupSession); n != 1 || s.connacked {
		t.Fatalf("got %d sessions, and the client is connected: %v; want 1, and a client that waits", n, s.connacked)
	}
	holds[0].Release()
	s.await()
	if !s.present {
		t.Error("the session has not moved after the hold")
	}
}

func TestBackupHoldsDelayedMessagesAndOutboxes(t *testing.T) {
	m := newTestCluster(t, 2)
	w := m.nodes[0]
	o := w.e.Outbox("bridge")
	o.PassOn("n1")
	testkit.Must(t, w.e.Delay(&engine.Message{QoS: 1}, "later", w.now().Add(time.Second)))
	holds := m.holdAll(t)
	items := snapshots(t, holds[1])
	testkit.Must(t, o.Put(&engine.Message{Topic: "out", QoS: 1}, nil))
	o.PassOn("n1")
	m.pass(time.Second)
	items = append(items, snapshots(t, holds[0])...)
	if delayed, outbound := countKind(items, engine.BackupDelayed), countKind(items, engine.BackupDelivery); delayed != 1 || outbound != 1 {
		t.Fatalf("got %d delayed and %d outbound messages, want one of each", delayed, outbound)
	}
	holds[0].Release()
	m.quiesce()
	if waiting, _ := w.e.Delayed(); waiting != 0 || o.PassOn("n1") != 1 {
		t.Error("the messages stay after the hold")
	}
}

func TestBackupHasMessagesThatChangeTheirMember(t *testing.T) {
	m := newTestCluster(t, 2)
	first, second, p := m.movingClient("first"), m.movingClient("second"), m.movingClient("p")
	p.enter(0)
	join := func(r *movingClient, node int) {
		r.enter(node)
		r.f.say(sub("$share/g/from/p", 1))
		m.until("subscription", func() bool { return len(r.of.SubscriptionsOf(r.id)) == 1 })
		m.quiesce()
	}
	join(first, 0)
	p.publishAcknowledged(3)
	join(second, 1)
	holds := m.holdAll(t)
	items := snapshots(t, holds[1])
	first.enter(0, func(c *packet.Connect) { c.CleanStart = true })
	m.quiesce()
	restored, _ := restoreOn(t, 0, append(items, snapshots(t, holds[0])...))
	restored.resume("second").all(p)
}

func TestRestoreKeepsRemainingLifetimes(t *testing.T) {
	m := newTestCluster(t, 1)
	e := m.nodes[0].e
	offline, online, watcher := m.movingClient("offline"), m.movingClient("online"), m.movingClient("watcher")
	will := func(c *packet.Connect) {
		c.Will = &packet.Will{Topic: "wills", Payload: []byte(c.ClientID), QoS: 1, Delay: 3300}
	}
	offline.enter(0, will)
	online.enter(0, will)
	watcher.enter(0, func(c *packet.Connect) { c.SessionExpiry = packet.SessionNeverExpires })
	watcher.subscribe("#", 1)
	offline.giveUp()
	watcher.giveUp()
	m.pass(3000 * time.Second)
	for _, x := range []*engine.Message{
		{Topic: "stale", Payload: []byte("stale"), QoS: 1, Retain: true, HasExpiry: true, Expiry: 3600},
		{Topic: "fresh", Payload: []byte("fresh"), QoS: 1, Retain: true, HasExpiry: true, Expiry: 48 * 3600},
	} {
		_, err := e.Publish(x)
		testkit.Must(t, err)
	}
	restored, counts := restoreOn(t, 24*time.Hour, snapshots(t, m.holdAll(t)...))
	if want := (engine.BackupCounts{Sessions: 3, Queued: 1, Retained: 1, Expired: 1}); counts != want {
		t.Errorf("got %+v, want %+v", counts, want)
	}
	for _, step := range []struct {
		after    time.Duration
		sessions int64
	}{{599 * time.Second, 3}, {2 * time.Second, 2}, {2998 * time.Second, 2}, {2 * time.Second, 1}} {
		restored.pass(step.after)
		if got := restored.nodes[0].e.Contents().Sessions; got != step.sessions {
			t.Fatalf("got %d sessions after another %v, want %d", got, step.after, step.sessions)
		}
	}
	if got, want := restored.resume("watcher").got, []string{"fresh", "offline", "online"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A client that has not been connected since the backup must not notice the restore.
func TestRestoreContinuesQoS2Deliveries(t *testing.T) {
	m := newTestCluster(t, 1)
	s, p := m.movingClient("s"), m.movingClient("p")
	s.enter(0)
	p.enter(0)
	s.subscribe("from/p", 2)
	p.publishAcknowledged(2)
	m.quiesce()
	s.work() // it has answered with PUBREC, and has not read the PUBREL
	p.publishAcknowledged(5)
	m.quiesce()
	s.held[3], s.got = true, append(s.got, "p:3") // this PUBREC was lost
	restored, _ := restoreOn(t, 0, snapshots(t, m.holdAll(t)...))
	s.m, s.f = restored, nil
	s.enter(0)
	restored.until("the queue", func() bool { s.work(); return len(s.got) >= 7 && len(s.held) == 0 })
	s.all(p)
}

func TestBackupStoresSharedPayloadOnce(t *testing.T) {
	m := newTestCluster(t, 1)
	p := m.movingClient("p")
	p.enter(0)
	for i := range 5 {
		s := m.movingClient(fmt.Sprint("s", i))
		s.enter(0)
		s.subscribe("from/p", 2)
		s.giveUp()
	}
	p.publishAcknowledged(3)
	items := snapshots(t, m.holdAll(t)...)
	if n := len(slices.DeleteFunc(slices.Clone(items), func(x engine.BackupItem) bool { return x.Message == nil })); n != 3 {
		t.Errorf("got %d payloads, want 3", n)
	}
	restored, _ := restoreOn(t, 0, items)
	for i := range 5 {
		restored.resume(fmt.Sprint("s", i)).all(p)
	}
}

func TestRestoreWakesOutboxReader(t *testing.T) {
	m := newTestCluster(t, 1)
	e := m.nodes[0].e
	o, waiting := e.Outbox("sink"), make(chan struct{})
	read := make(chan []engine.OutboxEntry, 1)
	go func() {
		entries, _ := o.Read(&waitingContext{Context: t.Context(), waiting: waiting}, 1, 1)
		read <- entries
	}()
	<-waiting
	r := m.holdAll(t)[0].Restore(e.NextStamp())
	added := make(chan error, 1)
	go func() {
		added <- r.Add(t.Context(), []engine.BackupItem{
			{Kind: engine.BackupOutbox, Name: "sink"}, {Kind: engine.BackupMessage, Message: &engine.Message{Topic: "t", QoS: 2}},
			{Kind: engine.BackupDelivery, Delivery: engine.StoredDelivery{QoS: 2, Message: 1}},
		})
	}()
	m.until("the restored message", func() bool { return len(read) > 0 && len(added) > 0 })
	testkit.Must(t, <-added)
	if entries := <-read; len(entries) != 1 {
		t.Errorf("got %d messages, want 1", len(entries))
	}
}

// waitingContext closes waiting when its user first waits for it.
type waitingContext struct {
	context.Context
	once    sync.Once
	waiting chan struct{}
}

func (c *waitingContext) Done() <-chan struct{} {
	c.once.Do(func() { close(c.waiting) })
	return c.Context.Done()
}

// A restore is a crash at the time of the backup.
func TestRestorePublishesTheWillsOfConnectedClients(t *testing.T) {
	m := newTestCluster(t, 1)
	watcher := m.movingClient("watcher")
	watcher.enter(0)
	watcher.subscribe("wills", 2)
	watcher.giveUp()
	m.movingClient("clean").enter(0, clean, namedWill(100))
	m.movingClient("persistent").enter(0, namedWill(0))
	m.movingClient("without a will").enter(0, clean)
	restored, counts := restoreOn(t, time.Hour, snapshots(t, m.holdAll(t)...))
	if sessions := restored.nodes[0].e.Contents().Sessions; counts.Sessions != 2 || sessions != 2 {
		t.Errorf("counted %d sessions and found %d, want only the 2 persistent ones", counts.Sessions, sessions)
	}
	restored.pass(time.Second)
	if got, want := restored.resume("watcher").got, []string{"clean", "persistent"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
