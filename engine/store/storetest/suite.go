package storetest

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// fixture is the store of one test, across all its restarts.
type fixture struct {
	*model
	t      T
	medium *Medium
	client *Client

	staging sync.Mutex // held while staging, because the model is not safe for concurrent use
	over    bool       // the store is stopping, so nothing is rewritten anymore

	onRewrite func(before engine.Position) // if set, it replaces the rewrite of the whole model; guarded by staging
}

func newFixture(t T, medium *Medium) *fixture {
	w := &fixture{model: &model{}, t: t, medium: medium}
	w.start()
	return w
}

// start opens the store and compares its state with the model.
func (w *fixture) start() *engine.Stored {
	w.t.Helper()
	w.staging.Lock()
	defer w.staging.Unlock()
	w.over = false
	w.s = w.medium.Open()
	got, err := w.s.Load()
	if err != nil {
		w.t.Fatalf("load: %v", err)
	}
	if end := w.s.Staged(); !w.cut(end) {
		w.t.Fatalf("load: ends at %d, where no change ends", end)
	}
	w.compare(got)
	w.client = NewClient()
	w.client.OnRewrite = func(before engine.Position) bool {
		w.staging.Lock()
		defer w.staging.Unlock()
		switch {
		case w.over:
		case w.onRewrite != nil:
			w.onRewrite(before)
		default:
			w.rewrite()
		}
		return !w.over
	}
	w.s.Start(w.client)
	w.boot()
	return got
}

// quit prevents any further staging.
func (w *fixture) quit() {
	w.staging.Lock()
	w.over = true
	w.staging.Unlock()
}

// compare fails the test unless got equals the model's state.
func (w *fixture) compare(got *engine.Stored) {
	w.t.Helper()
	want := w.state(false)
	for _, s := range want.Sessions {
		if got.LastSession < s.Number {
			w.t.Fatalf("load: session %d is above LastSession, %d", s.Number, got.LastSession)
		}
	}
	want.LastSession, want.LastMessage, want.Orderly, want.Bytes = got.LastSession, got.LastMessage, got.Orderly, got.Bytes
	if w.medium.HasTornWrite != nil && w.medium.HasTornWrite() {
		want.LostRecords = got.LostRecords
	}
	if got.LostRecords != want.LostRecords {
		w.t.Fatalf("load: records are reported as lost, although no write was torn")
	}
	if len(got.Sessions) == 0 {
		got.Sessions = nil
	}
	if n := len(w.ops); got.Orderly != (n > 0 && w.ops[n-1].kind == "orderly") {
		w.t.Fatalf("load: orderly is %v", got.Orderly)
	}
	if !reflect.DeepEqual(got, want) {
		w.t.Fatalf("load:\n got %s\nwant %s", show(got), show(want))
	}
}

func show(s *engine.Stored) string {
	text := ""
	for _, x := range s.Sessions {
		text += fmt.Sprintf("\n  session %+v", *x)
		for _, d := range x.Deliveries {
			text += fmt.Sprintf("\n    delivery %d of %+v", d.Seq, d.Body)
		}
	}
	for _, m := range s.Retained {
		text += fmt.Sprintf("\n  retained %+v", *m)
	}
	for _, x := range s.Cleared {
		text += fmt.Sprintf("\n  cleared %+v", x)
	}
	for _, m := range s.Delayed {
		text += fmt.Sprintf("\n  delayed %d %+v", m.Due, *m.StoredMessage)
	}
	return text
}

// stop closes the store.
func (w *fixture) stop() {
	w.t.Helper()
	w.quit()
	if err := w.s.Close(); err != nil {
		w.t.Fatalf("close: %v", err)
	}
	w.note(op{kind: "orderly"}, w.s.Staged())
}

func (w *fixture) restart() *engine.Stored {
	w.t.Helper()
	w.stop()
	return w.start()
}

// crash ends the store. random decides how many uncommitted changes survive.
func (w *fixture) crash(random func(int) int) *engine.Stored {
	w.t.Helper()
	w.quit()
	kept := w.s.Committed()
	w.medium.Crash(w.s, random)
	got := w.start()
	if len(w.ops) < 2 && kept > 0 || len(w.ops) >= 2 && w.ops[len(w.ops)-2].at < kept {
		w.t.Fatalf("crash: committed up to %d, found less", kept)
	}
	return got
}

func (w *fixture) commit() { w.t.Helper(); w.client.Commit(w.t, w.s) }

// These choices for crash keep no uncommitted change, or as many as possible.
func nothing(int) int { return 0 }
func most(n int) int  { return n - 1 }

func text(topic, payload string) engine.Message {
	m := engine.Message{Topic: topic, QoS: 1, From: "publisher", At: time.Unix(1700000000, 5)}
	if payload != "" {
		m.Payload = []byte(payload)
	}
	return m
}

func sessionOf(clientID string) engine.StoredSession {
	return engine.StoredSession{ClientID: clientID, Zone: "external", CreatedAt: 1, Expiry: 3600, Connected: true}
}

func deliveryOf(seq, message uint64) engine.StoredDelivery {
	return engine.StoredDelivery{Seq: seq, Message: message, QoS: 2, At: int64(seq)}
}

// publish stages a message for sessions, as one publication.
func (w *fixture) publish(message uint64, seq uint64, sessions ...uint64) {
	w.putMessage(message, text("t", fmt.Sprint(message)), true)
	for _, s := range sessions {
		w.putDelivery(s, deliveryOf(seq, message))
	}
	w.endPublication(message, 0, 0, 0)
}

var clauses = []struct {
	name string
	run  func(w *fixture)
}{
	{"an empty medium loads nothing", func(w *fixture) {
		if got := w.restart(); len(got.Sessions)+len(got.Retained)+len(got.Delayed) != 0 {
			w.t.Fatalf("got %s", show(got))
		}
	}},
	{"every field is restored", everyField},
	{"positions increase with each staged change", func(w *fixture) {
		last := w.s.Staged()
		w.putSession(1, sessionOf("a"))
		for i := range 50 {
			w.putRelease(1, uint16(i+1), 1)
		}
		for _, o := range w.ops[1:] {
			if o.at <= last {
				w.t.Fatalf("%s: position %d is not after %d", o.kind, o.at, last)
			}
			last = o.at
		}
		if w.s.Staged() != last {
			w.t.Fatalf("staged: got %d, want %d", w.s.Staged(), last)
		}
	}},
	{"a put replaces the previous one", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		s := sessionOf("a")
		s.Connected, s.ExpireAt, s.Seq = false, 77, 9
		w.putSession(1, s)
		w.putSubscription(1, engine.Subscription{Filter: "x", QoS: 1})
		w.putSubscription(1, engine.Subscription{Filter: "x", QoS: 2})
		w.putSubscription(1, engine.Subscription{Filter: "x", Share: "g", QoS: 1})
		w.putMessage(1, text("r", "one"), false)
		w.putRetained(1, "r", engine.Stamp{})
		w.putMessage(2, text("r", "two"), false)
		w.putRetained(2, "r", engine.Stamp{})
		w.putRelease(1, 5, 1)
		w.putRelease(1, 5, 2)
		w.restart()
	}},
	{"removing a session removes all of its records", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.putSession(2, sessionOf("b"))
		w.putSubscription(1, engine.Subscription{Filter: "x"})
		w.putRelease(1, 5, 1)
		w.publish(1, 1, 1, 2)
		w.endSession(1)
		w.restart()
	}},
	{"each removal removes what it names", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		for i := range uint64(4) {
			w.putSubscription(1, engine.Subscription{Filter: fmt.Sprint(i), Share: "g"})
			w.putRelease(1, uint16(i), 1)
			w.publish(i+1, i+1, 1)
			w.putMessage(i+10, text(fmt.Sprint(i), ""), false)
			w.putRetained(i+10, fmt.Sprint(i), engine.Stamp{})
			w.putDelayed(i+10, 99)
		}
		w.endSubscription(1, "$share/g/2")
		w.endRelease(1, 2)
		w.endDelivery(1, 2)
		w.endRetained("2")
		w.endDelayed(11)
		w.restart()
		w.endSession(9) // an unknown session
		w.endDelivery(1, 99)
		w.endSubscription(8, "x")
		w.restart()
	}},
	{"a tombstone lasts until its topic has a message or it is removed", func(w *fixture) {
		stamp := engine.Stamp{Time: 1<<63 - 1, Node: 1<<64 - 1}
		for i := range uint64(4) {
			w.putMessage(i+1, text(fmt.Sprint(i), "x"), false)
			w.putRetained(i+1, fmt.Sprint(i), engine.Stamp{Time: i, Node: 7})
			w.clearRetained(fmt.Sprint(i), stamp)
		}
		w.clearRetained("never there", engine.Stamp{Time: 1})
		w.putMessage(11, text("1", "again"), false)
		w.putRetained(11, "1", engine.Stamp{Time: 9})
		w.endRetained("2")
		w.putMessage(12, text("3", "open"), true)
		w.putRetained(12, "3", stamp)
		w.commit()
		if got := w.crash(most); len(got.Retained) != 1 || len(got.Cleared) != 3 || got.Cleared[0].Stamp != stamp {
			w.t.Fatalf("got %s", show(got))
		}
		w.clearRetained("1", stamp)
		w.restart()
	}},
	{"a message lasts while something refers to it", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.putSession(2, sessionOf("b"))
		w.putMessage(1, text("t", "x"), true)
		w.putRetained(1, "t", engine.Stamp{})
		w.putDelayed(1, 9)
		w.putDelivery(1, deliveryOf(1, 1))
		w.endDelivery(1, 1)
		w.putDelivery(2, deliveryOf(1, 1))
		w.endPublication(1, 0, 0, 0)
		w.endRetained("t")
		w.endDelayed(1)
		w.restart()
		w.recorded(2, 1)
		w.restart()
	}},
	{"a subscription resumes its retained messages after the last stored one", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		for i := range uint64(3) {
			topic := string(rune('a' + i))
			w.putOwed(1, engine.StoredSubscription{Subscription: engine.Subscription{Filter: topic + "/#", QoS: 1}, Owed: true})
			w.putMessage(i+1, text(topic+"/b", "x"), false)
			w.putRetained(i+1, topic+"/b", engine.Stamp{})
		}
		w.putGiven(1, deliveryOf(1, 1), "a/#", false)
		w.putGiven(1, deliveryOf(2, 2), "b/#", true)
		w.putGiven(1, deliveryOf(3, 3), "d/#", true) // it has ended
		w.endDelivery(1, 1)
		w.endRetained("a/b")
		for range 2 {
			got := w.restart().Sessions[0].Subscriptions
			if got[0].Given != "a/b" || !got[0].Owed || got[1].Owed || !got[2].Owed || got[2].Given != "" {
				w.t.Fatalf("got %+v", got)
			}
		}
		w.commit()
		w.crash(nothing)
	}},
	{"PUBREC releases the message and keeps the delivery", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.publish(1, 1, 1)
		w.recorded(1, 1)
		got := w.restart()
		if d := got.Sessions[0].Deliveries[0]; !d.Recorded || d.Message != 0 || d.Body != nil {
			w.t.Fatalf("got %+v", d)
		}
	}},
	{"deliveries of one message share it", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.putSession(2, sessionOf("b"))
		w.publish(1, 1, 1, 2)
		got := w.restart()
		if a, b := got.Sessions[0].Deliveries[0].Body, got.Sessions[1].Deliveries[0].Body; a != b {
			w.t.Fatalf("got two copies of the message")
		}
	}},
	{"the highest numbers in use are restored", func(w *fixture) {
		w.putSession(7, sessionOf("a"))
		w.publish(30, 5, 7)
		w.endDelivery(7, 5)
		w.putSession(9, sessionOf("b"))
		w.endSession(9)
		got := w.restart()
		if got.LastSession != 9 || got.LastMessage != 30 || got.Sessions[0].Seq != 5 {
			w.t.Fatalf("got session %d, message %d, delivery %d", got.LastSession, got.LastMessage, got.Sessions[0].Seq)
		}
	}},
	{"an open publication is rolled back", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.putMessage(1, text("t", "before"), false)
		w.putRetained(1, "t", engine.Stamp{})
		w.putMessage(2, text("t", "open"), true)
		w.putRetained(2, "t", engine.Stamp{})
		w.putDelivery(1, deliveryOf(1, 2))
		w.putDelayed(2, 9)
		w.commit()
		got := w.crash(most)
		if len(got.Retained) != 1 || string(got.Retained[0].Message.Payload) != "before" {
			w.t.Fatalf("retained: got %s", show(got))
		}
		w.putRelease(1, 1, 1)
		w.restart() // the state survives another restart
	}},
	{"publications of one topic end in any order", func(w *fixture) {
		for i := range uint64(3) {
			w.putMessage(i+1, text("t", fmt.Sprint(i)), true)
			w.putRetained(i+1, "t", engine.Stamp{})
		}
		w.endPublication(2, 0, 0, 0)
		w.endPublication(1, 0, 0, 0)
		w.commit()
		got := w.crash(most)
		if string(got.Retained[0].Message.Payload) != "1" {
			w.t.Fatalf("got %s", show(got))
		}
	}},
	{"the end of a publication notes its identifier", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.putMessage(1, text("t", ""), true)
		w.endPublication(1, 1, 77, 5)
		got := w.restart()
		if r := got.Sessions[0].Releases; len(r) != 1 || r[0] != (engine.StoredRelease{ID: 77, At: 5}) {
			w.t.Fatalf("got %v", r)
		}
	}},
	{"what was committed survives a crash", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		for i := range uint64(20) {
			w.publish(i+1, i+1, 1)
			w.commit()
		}
		if got := w.crash(nothing); len(got.Sessions[0].Deliveries) != 20 {
			w.t.Fatalf("got %d deliveries", len(got.Sessions[0].Deliveries))
		}
	}},
	{"only Close counts as a graceful shutdown", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		if got := w.restart(); !got.Orderly {
			w.t.Fatalf("after Close: not orderly")
		}
		w.commit()
		if got := w.crash(most); got.Orderly {
			w.t.Fatalf("after a crash: orderly")
		}
	}},
	{"a change that cannot be written is rejected, and may be written later", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.commit()
		cause := errors.New("no medium")
		w.medium.Fail(w.s, cause)
		w.putRelease(1, 1, 1)
		p := w.s.Staged()
		w.s.Want(p)
		w.client.Await(w.t, "refusal", func() bool { return w.s.Err() != nil && (w.s.Refused() >= p || w.s.Committed() >= p) })
		if err := w.s.Err(); !errors.Is(err, cause) {
			w.t.Fatalf("err: got %v", err)
		}
		w.putRelease(1, 2, 1)
		w.medium.Fail(w.s, nil)
		w.commit()
		w.client.Await(w.t, "recovery", func() bool { return w.s.Err() == nil })
		if got := w.crash(nothing); len(got.Sessions[0].Releases) != 2 {
			w.t.Fatalf("got %s", show(got))
		}
		if n := w.s.Stats().Faults; n != 0 {
			w.t.Fatalf("faults of the new store: %d", n)
		}
	}},
	{"Close reports a fault that has not ended", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.commit()
		cause := errors.New("no medium")
		w.medium.Fail(w.s, cause)
		w.putRelease(1, 1, 1)
		if err := w.s.Close(); !errors.Is(err, cause) {
			w.t.Fatalf("close: got %v", err)
		}
	}},
	{"changes staged after Close are not persisted", func(w *fixture) {
		w.putSession(1, sessionOf("a"))
		w.stop()
		p := w.s.EndSession(1)
		w.s.Want(p)
		if w.s.Committed() >= p || w.s.Err() == nil {
			w.t.Fatalf("committed %d, staged %d, err %v", w.s.Committed(), p, w.s.Err())
		}
		if err := w.s.Close(); err != nil {
			w.t.Fatalf("second close: %v", err)
		}
		w.start()
	}},
	{"cleaning keeps the live data and nothing else", cleaning},
	{"a shared message survives a delivery that ends during cleaning", deliveryEndsDuringCleaning},
}

func everyField(w *fixture) {
	at := time.Unix(1700000000, 123)
	m := engine.Message{
		Topic: "topic", Payload: []byte("payload"), QoS: 2, Retain: true, Sys: true, Dup: true, Inside: true, From: "from",
		Username: "user", HasUsername: true, At: at, HasExpiry: true, Expiry: 0xFFFFFFFF, Properties: []byte{1, 2, 3},
	}
	will := m
	will.At = time.Time{}
	w.putSession(1<<40, engine.StoredSession{
		ClientID: "client", Username: "user", HasUsername: true, CleanStart: true, Zone: "zone", CreatedAt: -1, Expiry: 0xFFFFFFFF,
		ExpireAt: 1 << 60, Connected: true, Seq: 12, WillAt: 5, Begun: 11, Fence: engine.Fence{Epoch: 3, Count: 1 << 40},
		Arrival:   &engine.StoredArrival{From: "a", Token: "t", Fence: engine.Fence{Epoch: 1, Count: 2}, Nodes: []string{"a", "b"}, Self: 1, Base: 9, Sure: true, Marked: 3, Done: 1},
		Departure: &engine.StoredDeparture{To: "a", Token: "u", Nodes: []string{"a", "b"}, Self: 1, Was: 4, Passed: 2},
		Will: &engine.StoredWill{Message: will, Delay: 0xFFFFFFFF, Author: &engine.ClientInfo{
			ClientID: "client", Username: "user", HasUsername: true, CleanStart: true, Peer: netip.MustParseAddrPort("127.0.0.1:5"),
			Local: netip.MustParseAddrPort("[fe80::1%lo]:6"), ProtoName: "MQTT", ProtoVer: packet.V5, KeepAlive: 60, ConnectedAt: at,
			Zone: "zone", Listener: "listener", Protocol: "mqtt:tcp", Mountpoint: "mount", Superuser: true, Bridge: true, WillTopic: "will",
		}},
	})
	w.putSession(2, engine.StoredSession{ClientID: "plain", Will: &engine.StoredWill{Message: engine.Message{Topic: "x"}}})
	w.putSubscription(2, engine.Subscription{
		Filter: "a/+", Share: "g", QoS: 2, NoLocal: true, RetainAsPublished: true, RetainHandling: 2, ID: 268435455,
	})
	w.putSubscription(2, engine.Subscription{Filter: "#", Share: "$queue/", RetainHandling: 1})
	w.putOwed(2, engine.StoredSubscription{Subscription: engine.Subscription{Filter: "b", QoS: 1, ID: 7}, Owed: true, Given: "a"})
	w.putMessage(1, m, false)
	w.putDelivery(2, engine.StoredDelivery{
		Seq: 1 << 50, Message: 1, QoS: 2, Retain: true, IDs: []uint32{1, 268435455}, Share: "$share/g/a/+", At: -5,
	})
	w.putDelivery(2, engine.StoredDelivery{Seq: 3, QoS: 1, Recorded: true, Share: "s"})
	w.begun(2, 17)
	w.putRelease(2, 65535, 1<<62)
	w.putRetained(1, "topic", engine.Stamp{Time: 1<<63 - 1, Node: 1<<64 - 1})
	w.putDelayed(1, 99)
	w.restart()
}

func cleaning(w *fixture) {
	w.putSession(1, sessionOf("a"))
	w.putSession(2, sessionOf("b"))
	w.putSubscription(1, engine.Subscription{Filter: "x"})
	w.publish(1, 1, 1, 2)
	w.putMessage(2, text("t", "retained"), false)
	w.putRetained(2, "t", engine.Stamp{Time: 3})
	w.clearRetained("u", engine.Stamp{Time: 4})
	w.cleanAndRestart()
}

// deliveryEndsDuringCleaning stages a shared message once for two sessions, as the engine does. The first session's delivery
// ends before the second one is rewritten, so for a moment only a record that is about to be deleted refers to the message.
func deliveryEndsDuringCleaning(w *fixture) {
	w.staging.Lock()
	oldest := w.s.Staged()
	w.putSession(1, sessionOf("a"))
	w.putSession(2, sessionOf("b"))
	w.publish(1, 1, 1, 2)
	w.onRewrite = func(before engine.Position) {
		w.putSession(1, engine.StoredSession{ClientID: "a", Seq: w.state(true).Sessions[0].Seq})
		if oldest > before {
			return
		}
		oldest = w.s.Staged()
		w.putMessage(1, text("t", "1"), false)
		w.putDelivery(1, deliveryOf(1, 1))
		w.endDelivery(1, 1)
		w.putSession(2, sessionOf("b"))
		w.putDelivery(2, deliveryOf(1, 1))
	}
	w.staging.Unlock()
	w.cleanAndRestart()
}

// cleanAndRestart writes many times as much as stays live, through session 1.
func (w *fixture) cleanAndRestart() {
	w.commit()
	payload := string(make([]byte, 200))
	for i := range uint64(2000) {
		w.staging.Lock()
		n := i + 3
		w.putMessage(n, text("t", payload), true)
		w.putDelivery(1, deliveryOf(n, n))
		w.endPublication(n, 0, 0, 0)
		w.endDelivery(1, n)
		w.staging.Unlock()
		if i%20 == 0 {
			w.commit()
		}
		if w.medium.Clean != nil && i%200 == 0 {
			w.medium.Clean(w.s)
		}
	}
	w.client.Await(w.t, "cleaning", func() bool {
		w.s.Want(w.s.Staged())
		return w.s.Stats().Bytes < int64(w.s.Staged())/4
	})
	w.quit()
	if w.s.Stats().Rewrites == 0 {
		w.t.Fatalf("nothing was rewritten")
	}
	w.restart()
}

// Run runs the suite. medium returns a new Medium for each test.
func Run(t *testing.T, medium func(t testing.TB) *Medium) {
	RunIn(t, func(t *testing.T, test func(*testing.T)) { test(t) }, medium)
}

// RunIn is like Run, but has around run each test, for example on a simulated clock.
func RunIn(t *testing.T, around func(*testing.T, func(*testing.T)), medium func(t testing.TB) *Medium) {
	for _, c := range clauses {
		t.Run(c.name, func(t *testing.T) {
			around(t, func(t *testing.T) {
				w := newFixture(t, medium(t))
				t.Cleanup(func() { _ = w.s.Close() }) // in case the test has not closed it
				c.run(w)
			})
		})
	}
}
