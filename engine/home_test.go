package engine_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// books is a registry in memory for one node or more.
type books struct {
	mu     sync.Mutex
	count  uint64
	rows   map[string]entry
	held   map[string]claimed // claims that are not settled
	lost   map[string]bool    // nodes
	moved  []string           // what Moved was told
	coming map[string]entry   // what Announce was told
	// unsure is a node of which nobody knows what it has, or "".
	unsure string
	fail   error
	zero   bool
	// overtake, unless nil, happens once while a node is about to say that it has a session.
	overtake atomic.Pointer[func()]
	late     atomic.Bool // the report that it has overtaken is written
}

// have writes a report that a node has a session.
func (d *books) have(id string, e entry) {
	if f := d.overtake.Swap(nil); f != nil {
		(*f)()
		defer d.late.Store(true)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !e.f.Before(d.rows[id].f) {
		d.rows[id] = e
	}
}

// claimed is a claim; done is closed at its end.
type claimed struct {
	f    engine.Fence
	done chan struct{}
}

// entry is the home of a client.
type entry struct {
	node string
	f    engine.Fence
	p    engine.Presence
}

func newBooks() *books {
	return &books{rows: map[string]entry{}, held: map[string]claimed{}, lost: map[string]bool{}}
}

// desk is the registry as a node sees it.
type desk struct {
	*books
	node string
}

func (d desk) Claim(ctx context.Context, id string, durable bool) (engine.Claim, error) {
	for {
		d.mu.Lock()
		held, ok := d.held[id]
		if !ok {
			break
		}
		d.mu.Unlock()
		select {
		case <-held.done:
		case <-ctx.Done():
			return engine.Claim{}, ctx.Err()
		}
	}
	defer d.mu.Unlock()
	if d.fail != nil || d.zero {
		return engine.Claim{}, d.fail
	}
	d.count++
	c := engine.Claim{Fence: engine.Fence{Epoch: 1, Count: d.count}}
	d.held[id] = claimed{c.Fence, make(chan struct{})}
	if r, ok := d.rows[id]; ok && r.node != d.node {
		c.Holder, c.Held, c.Lost = r.node, r.f, d.lost[r.node]
	} else if ok {
		c.Held = r.f
	} else if d.unsure != "" {
		c.Holder, c.Lost = d.unsure, true
	}
	return c, nil
}

func (d desk) Settle(id string, f engine.Fence, taken bool, p engine.Presence) {
	if taken {
		d.have(id, entry{d.node, f, p})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.held[id]; c.f == f && c.done != nil {
		close(c.done)
		delete(d.held, id)
	}
}

func (d desk) Announce(_ context.Context, id string, f engine.Fence, p engine.Presence) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.coming == nil {
		d.coming = map[string]entry{}
	}
	d.coming[id] = entry{d.node, f, p}
}

func (d desk) Renew(id string, f engine.Fence, p engine.Presence) {
	d.have(id, entry{d.node, f, p})
}

func (d desk) Moved(id string, f engine.Fence, to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.moved = append(d.moved, fmt.Sprint(id, " to ", to, " with ", f))
}

func (d desk) Forget(id string, f engine.Fence) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.rows[id].f == f {
		delete(d.rows, id)
	}
}

func (d desk) Self() string { return d.node }

func (d desk) BeginMove(context.Context, string, engine.MoveRequest) (engine.MoveState, error) {
	return engine.MoveState{}, errors.New("no node")
}

func (d desk) CommitMove(context.Context, string, engine.MoveCommit) (engine.MoveResult, error) {
	return engine.MoveResult{}, errors.New("no node")
}

func (d *books) row(id string) (entry, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	r, ok := d.rows[id]
	_, held := d.held[id]
	return r, ok && !held
}

// far is the other end of a connection that is served on goroutines of the engine.
type far struct {
	w    *world
	c    *engine.Conn
	mu   sync.Mutex
	in   []byte
	gone bool
	deaf bool
}

func (f *far) Write(bufs [][]byte) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range bufs {
		if !f.deaf {
			f.in = append(f.in, b...)
		}
		n += len(b)
	}
	return n, nil
}

func (f *far) Resume() {}

func (f *far) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gone = true
}

// deafen has nothing more come: the other side is dead.
func (f *far) deafen() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deaf = true
}

func (f *far) say(p packet.Packet) {
	b := f.w.e.NewBatch()
	f.c.Feed(b, p.Append(nil, packet.V5))
	b.Flush()
}

// isHandled reports whether the engine has finished with the input of f. A commit can release the CONNACK while the login's goroutine still
// sends deliveries, or has yet to read the answers to them. A real driver would report the end of the stream only after that.
func (f *far) isHandled() bool { return !f.c.HasHandler() }

func (f *far) closed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gone
}

// claimant opens a connection, says CONNECT and gives the CONNACK.
func (w *world) claimant(t *testing.T, change ...func(*packet.Connect)) (*far, packet.Connack) {
	t.Helper()
	f := &far{w: w}
	var err error
	if f.c, err = w.l.Accept(engine.ConnInfo{}, f); err != nil {
		t.Fatal(err)
	}
	m := &packet.Connect{Version: packet.V5, ClientID: "c", ReceiveMaximum: packet.DefaultReceiveMaximum, SessionExpiry: 3600}
	for _, x := range change {
		x(m)
	}
	f.say(m)
	var ack packet.Connack
	testkit.Eventually(t, "CONNACK", func() bool {
		w.commit()
		f.mu.Lock()
		defer f.mu.Unlock()
		h, n, err := packet.ParseHeader(packet.V5, f.in)
		if err != nil || len(f.in) < n+h.Remaining {
			return false
		}
		if h.Type != packet.TypeConnack || ack.Decode(packet.V5, h.Flags, f.in[n:n+h.Remaining]) != nil {
			t.Fatalf("got % x, want CONNACK", f.in)
		}
		f.in = f.in[n+h.Remaining:]
		return true
	})
	testkit.Eventually(t, "the end of the login", f.isHandled)
	return f, ack
}

func (w *world) claims() (all []entry) {
	w.e.ClaimsFrom("", func(id string, f engine.Fence, p engine.Presence, _ bool) bool {
		all = append(all, entry{id, f, p})
		return true
	})
	return all
}

// Who publishes the will of a client if its node dies knows it before the CONNACK, with who leaves it if there are
// rules to ask.
func TestWillIsAnnounced(t *testing.T) {
	for _, rules := range []bool{false, true} {
		w, d := newWorld(t), newBooks()
		if rules {
			s := w.e.Settings()
			s.ACLNoMatch = engine.Deny
			if err := w.e.Configure(s); err != nil {
				t.Fatal(err)
			}
		}
		w.e.SetHomes(desk{d, "a"})
		_, ack := w.claimant(t, func(m *packet.Connect) {
			m.Will = &packet.Will{Topic: "w/c", Payload: []byte("gone"), QoS: 1, Delay: 7}
		})
		r, ok := d.row("c")
		got := d.coming["c"]
		if ack.Code != packet.Success || !ok || got.f != r.f || got.p.Will == nil {
			t.Fatalf("CONNACK %v, entry %+v %v, announced %+v", ack.Code, r, ok, got)
		}
		will := got.p.Will
		if will.Message.Topic != "w/c" || string(will.Message.Payload) != "gone" || will.Delay != 7 || (will.Author != nil) != rules {
			t.Errorf("announced %+v by %+v, rules %v", will, will.Author, rules)
		}
		if rules && (will.Author.ClientID != "c" || will.Author.WillTopic != "w/c") {
			t.Errorf("announced as that of %+v", will.Author)
		}
		delete(d.coming, "c")
		w.e.Discard("c", engine.Fence{Epoch: 1 << 40})
		if _, ack = w.claimant(t); ack.Code != packet.Success || d.coming["c"].p.Will != nil {
			t.Errorf("CONNACK %v, announced %+v for a client without a will", ack.Code, d.coming)
		}
	}
}

// A client is claimed before it has a session, the fence survives a crash, and the registry is told of the end.
func TestClaim(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	_, ack := w.claimant(t)
	r, ok := d.row("c")
	if ack.Code != packet.Success || !ok || r.node != "a" {
		t.Fatalf("CONNACK %v, entry %+v %v, want the client to be at home", ack.Code, r, ok)
	}
	w.crash(0)
	if got := w.claims(); len(got) != 1 || got[0].f != r.f {
		t.Fatalf("claims after a crash are %+v, want fence %v", got, r.f)
	}
	w.e.SetHomes(desk{d, "a"})
	if _, ack = w.claimant(t); !ack.SessionPresent {
		t.Error("the session is not there after a crash")
	}
	later, ok := d.row("c")
	if !ok || !r.f.Before(later.f) {
		t.Errorf("fence %v, want one after %v", later.f, r.f)
	}
	if err := w.e.DropSession("c"); err != nil {
		t.Fatal(err)
	}
	w.pass(1100 * time.Millisecond) // the lost connection has left a trail
	if r, ok := d.row("c"); ok {
		t.Errorf("entry %+v after the end of the session, want none", r)
	}
}

// A registry that fails refuses clients; one that has nothing to say does not.
func TestClaimRefused(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	d.fail = errors.New("no majority")
	f, ack := w.claimant(t)
	if ack.Code != packet.ServerUnavailable {
		t.Errorf("CONNACK %v, want 0x88", ack.Code)
	}
	testkit.Eventually(t, "end of the connection", f.closed)
	d.fail, d.zero = nil, true
	if _, ack = w.claimant(t); ack.Code != packet.Success {
		t.Errorf("CONNACK %v without the registry, want success", ack.Code)
	}
	if got := w.claims(); len(got) != 1 || got[0].f != (engine.Fence{}) {
		t.Errorf("claims %+v, want one with fence 0", got)
	}
}

// A client that is refused after its claim leaves nothing in the registry, and the next claim does not wait for it.
func TestClaimIsSettled(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	w.m.Fail(errors.New("disk"))
	b := w.e.NewBatch()
	f := &far{w: w}
	f.c, _ = w.l.Accept(engine.ConnInfo{}, f)
	f.c.Feed(b, (&packet.Connect{Version: packet.V5, ClientID: "c", SessionExpiry: 60}).Append(nil, packet.V5))
	b.Flush()
	testkit.Eventually(t, "end of the connection", f.closed)
	if r, _ := d.row("c"); r.node != "" {
		t.Errorf("entry %+v, want none", r)
	}
	w.m.Fail(nil)
	if _, ack := w.claimant(t); ack.Code != packet.Success {
		t.Errorf("CONNACK %v, want success", ack.Code)
	}
}

// What others need to publish the will is told when it changes.
func TestPresence(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	will := func(m *packet.Connect) { m.Will = &packet.Will{Topic: "will", Payload: []byte("w"), QoS: 1, Delay: 60} }
	f, _ := w.claimant(t, will)
	r, _ := d.row("c")
	if r.p.Will == nil || r.p.Will.Message.Topic != "will" || r.p.Will.Delay != 60 || r.p.WillAt != 0 {
		t.Fatalf("presence %+v of a connected client, want its will", r.p)
	}
	b := w.e.NewBatch()
	f.c.Closed(b, nil)
	b.Flush()
	at := w.now().Add(time.Minute).UnixNano()
	if r, _ := d.row("c"); r.p.Will == nil || r.p.WillAt != at {
		t.Fatalf("presence %+v of a client that is away, want its will at %d", r.p, at)
	}
	w.pass(time.Minute)
	if r, _ := d.row("c"); r.p.Will != nil {
		t.Errorf("presence %+v, want none: the will is published", r.p)
	}
	f, _ = w.claimant(t, will)
	f.say(&packet.Disconnect{}) // the goroutine that has let the client in may be the one that reads it
	testkit.Eventually(t, "entry without the will that was taken back", func() bool { r, ok := d.row("c"); return ok && r.p.Will == nil })
}

// A session ends while the registry is told of its will. What stayed there would be published when the node dies.
func TestEndOvertakesPresence(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	f, _ := w.claimant(t, func(m *packet.Connect) { m.Will = &packet.Will{Topic: "will", Payload: []byte("w"), Delay: 60} })
	testkit.Eventually(t, "entry", func() bool { _, ok := d.row("c"); return ok })
	d.overtake.Store(new(func() {
		if err := w.e.DropSession("c"); err != nil {
			t.Error(err)
		}
	}))
	b := w.e.NewBatch()
	f.c.Closed(b, nil)
	b.Flush()
	testkit.Eventually(t, "late report", d.late.Load)
	testkit.Eventually(t, "end of the entry", func() bool { _, ok := d.row("c"); return !ok })
}

// A session that lives elsewhere since is ended without a will, and one that is newer is not.
func TestDiscard(t *testing.T) {
	w, d := newWorld(t), newBooks()
	watch := w.connect(packet.V5, "watch", clean)
	watch.say(sub("will", 0))
	watch.all()
	w.e.SetHomes(desk{d, "a"})
	f, _ := w.claimant(t, func(m *packet.Connect) { m.Will = &packet.Will{Topic: "will", Payload: []byte("w")} })
	r, _ := d.row("c")
	if w.e.Discard("c", r.f) || f.closed() {
		t.Fatal("the session of that fence itself was discarded")
	}
	if !w.e.Discard("c", engine.Fence{Epoch: r.f.Epoch, Count: r.f.Count + 1}) {
		t.Fatal("nothing was discarded")
	}
	testkit.Eventually(t, "end of the connection", f.closed)
	var p packet.Disconnect
	h, n, err := packet.ParseHeader(packet.V5, f.in)
	if err != nil || h.Type != packet.TypeDisconnect || p.Decode(packet.V5, h.Flags, f.in[n:n+h.Remaining]) != nil || p.Code != packet.SessionTakenOver {
		t.Errorf("got % x, want DISCONNECT 0x8e", f.in)
	}
	watch.want()
	w.commit()
	w.crash(0)
	if got := w.claims(); slices.ContainsFunc(got, func(e entry) bool { return e.node == "c" }) {
		t.Errorf("claims %+v after a crash, want none", got)
	}
}

// Who publishes the will of another node's client asks the access rules.
func TestWillOfAnotherNode(t *testing.T) {
	w := newWorld(t)
	watch := w.connect(packet.V5, "watch", clean)
	watch.say(sub("#", 0))
	watch.all()
	w.e.AddAuthorizer("rules", 0, rules{})
	for _, topic := range []string{"good", "bad"} {
		w.e.PublishWill("c", engine.StoredWill{
			Message: engine.Message{Topic: topic, Payload: []byte("w"), From: "c"}, Author: &engine.ClientInfo{ClientID: "c"},
		})
	}
	watch.want("PUBLISH good=w q0 #0")
}

// A client whose home is down waits for it as long as is set, and gets a new session then; what is left of it here is
// from before.
func TestHomeIsLost(t *testing.T) {
	d := newBooks()
	a, b := newWorld(t), newWorld(t)
	a.e.SetHomes(desk{d, "a"})
	b.e.SetHomes(desk{d, "b"})
	b.e.SetWaitHome(time.Minute)
	old := b.connect(packet.V5, "other", clean)
	old.w.commit()
	if _, ack := a.claimant(t); ack.Code != packet.Success {
		t.Fatalf("CONNACK %v, want success", ack.Code)
	}
	if _, ack := b.claimant(t); ack.Code != packet.ServerUnavailable {
		t.Errorf("CONNACK %v while another node has the session, want 0x88", ack.Code)
	}
	d.lost["a"] = true
	if _, ack := b.claimant(t); ack.Code != packet.ServerUnavailable {
		t.Errorf("CONNACK %v while the home is waited for, want 0x88", ack.Code)
	}
	b.pass(time.Minute)
	if _, ack := b.claimant(t); ack.Code != packet.Success || ack.SessionPresent {
		t.Errorf("CONNACK %v, session present %v, want a new session", ack.Code, ack.SessionPresent)
	}
	if n := b.e.LostHomes(); n != 1 {
		t.Errorf("%d lost homes are counted, want 1", n)
	}
	if r, _ := d.row("c"); r.node != "b" {
		t.Errorf("entry %+v, want node b", r)
	}
}

// While nobody knows whether a node that is down has a session, who asks for one waits as for a home that is lost, if
// that is set; who wants a new one does not, and no node is said to be lost.
func TestHomeIsUnsure(t *testing.T) {
	d := newBooks()
	d.unsure = "a"
	b := newWorld(t)
	b.e.SetHomes(desk{d, "b"})
	come := func(wait time.Duration, clean bool) packet.ReasonCode {
		b.e.SetWaitHome(wait)
		_, ack := b.claimant(t, func(m *packet.Connect) { m.CleanStart = clean })
		return ack.Code
	}
	if code := come(time.Minute, false); code != packet.ServerUnavailable {
		t.Errorf("CONNACK %v while the home may be away, want 0x88", code)
	}
	if code := come(time.Minute, true); code != packet.Success {
		t.Errorf("CONNACK %v for a client that wants a new session, want success", code)
	}
	b.e.Discard("c", engine.Fence{Epoch: 1 << 40})
	delete(d.rows, "c")
	if code := come(0, false); code != packet.Success {
		t.Errorf("CONNACK %v where no home is waited for, want success", code)
	}
	b.e.Discard("c", engine.Fence{Epoch: 1 << 40})
	delete(d.rows, "c")
	b.pass(time.Minute)
	if code := come(time.Minute, false); code != packet.Success {
		t.Errorf("CONNACK %v after the wait, want success", code)
	}
	if n := b.e.LostHomes(); n != 0 {
		t.Errorf("%d lost homes are counted, want none", n)
	}
}

// Simultaneous connections leave one session and one connection.
func TestClaimsAtOnce(t *testing.T) {
	w, d := newWorld(t), newBooks()
	w.e.SetHomes(desk{d, "a"})
	var all []*far
	for range 20 {
		f := &far{w: w}
		f.c, _ = w.l.Accept(engine.ConnInfo{}, f)
		f.say(&packet.Connect{Version: packet.V5, ClientID: "c", SessionExpiry: 60})
		all = append(all, f)
	}
	testkit.Eventually(t, "single connection", func() bool {
		w.commit()
		n := 0
		for _, f := range all {
			if !f.closed() {
				n++
			}
		}
		return n == 1
	})
	if got := w.claims(); len(got) != 1 {
		t.Errorf("%d sessions, want 1", len(got))
	} else if r, ok := d.row("c"); !ok || r.f != got[0].f {
		t.Errorf("entry %+v, session %v: want one fence", r, got[0].f)
	}
}

// rules allow everything but the topic "bad".
type rules struct{}

func (rules) Authorize(_ *engine.ClientInfo, _ engine.Action, topic string) engine.Verdict {
	if topic == "bad" {
		return engine.Deny
	}
	return engine.Allow
}

// forgetfulRegistry loses one claim after that has passed a number of checks.
type forgetfulRegistry struct {
	desk
	lost   engine.Fence
	passes atomic.Int32
	lostAt atomic.Pointer[time.Time] // when a check first failed
	hasty  atomic.Bool               // a claim has followed that check without a pause
}

func (r *forgetfulRegistry) IsClaimValid(_ string, f engine.Fence) bool {
	valid := f != r.lost || r.passes.Add(-1) >= 0
	if !valid {
		r.lostAt.CompareAndSwap(nil, new(time.Now()))
	}
	return valid
}

func (r *forgetfulRegistry) Claim(ctx context.Context, id string, durable bool) (engine.Claim, error) {
	if at := r.lostAt.Load(); at != nil && time.Since(*at) < 10*time.Millisecond {
		r.hasty.Store(true)
	}
	return r.desk.Claim(ctx, id, durable)
}

// committing commits the store until a blocking call has returned, which must succeed.
func (w *world) committing(t *testing.T, call func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- call() }()
	testkit.Eventually(t, "the call returns", func() bool { w.commit(); return len(done) > 0 })
	testkit.Must(t, <-done)
}

func TestNewSessionNeedsAValidClaim(t *testing.T) {
	connect := func(t *testing.T, w *world) {
		if _, ack := w.claimant(t); ack.Code != packet.Success || ack.SessionPresent {
			t.Fatalf("got %+v, want a new session", ack)
		}
	}
	for _, c := range []struct {
		name     string
		sessions int   // the claim of the last one is lost
		passes   int32 // checks before the one at the creation
		create   func(*testing.T, *world)
	}{
		{"connect", 1, 1, connect},
		{"connect, during the search", 1, 0, connect},
		{"handover", 1, 1, func(t *testing.T, w *world) {
			w.e.SetPredecessor(&engine.Predecessor{Take: func(ctx context.Context, h *engine.Handover) error {
				_, err := h.Begin(ctx)
				if got := w.claims(); len(got) != 1 || got[0].f.Count == 1 { // the connection claims once more afterward
					t.Errorf("got the sessions %+v, want one with a second claim", got)
				}
				return err
			}})
			connect(t, w)
		}},
		{"import", 1, 0, func(t *testing.T, w *world) {
			_, err := w.e.ImportSession(t.Context(), engine.ImportedSession{ClientID: "c"})
			testkit.Must(t, err)
		}},
		{"restore", 3, 0, func(t *testing.T, w *world) {
			var items []engine.BackupItem
			for _, id := range []string{"a", "b", "c"} {
				items = append(items, engine.BackupItem{Kind: engine.BackupSession, Session: &engine.StoredSession{ClientID: id, Expiry: 60}})
			}
			h, err := w.e.HoldForBackup()
			testkit.Must(t, err)
			defer h.Release()
			r := h.Restore(w.e.NextStamp())
			defer r.Close()
			w.committing(t, func() error { return r.Add(t.Context(), items) })
		}},
		{"stream", 1, 0, func(t *testing.T, w *world) {
			testkit.Must(t, w.e.Streams().Define([]engine.StreamDefinition{defaultStream}))
			w.committing(t, func() error { _, err := w.e.Streams().Ensure(t.Context(), defaultStream.Name); return err })
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, r := newWorld(t), &forgetfulRegistry{desk: desk{newBooks(), "a"}, lost: engine.Fence{Epoch: 1, Count: uint64(c.sessions)}}
			r.passes.Store(c.passes)
			w.e.SetHomes(r)
			c.create(t, w)
			if r.hasty.Load() && c.name != "stream" { // Ensure and the background check claim a stream independently
				t.Error("the lost claim was made again without a pause")
			}
			got := w.claims()
			if len(got) != c.sessions {
				t.Errorf("got the sessions %+v, want %d", got, c.sessions)
			}
			if !slices.ContainsFunc(got, func(s entry) bool { return r.lost.Before(s.f) }) {
				t.Errorf("got the sessions %+v, want one with a fence after %v", got, r.lost)
			}
			for _, s := range got {
				if s.f == r.lost {
					t.Errorf("session %s was created under the lost claim", s.node)
				}
				testkit.Eventually(t, "the claim is settled", func() bool { row, settled := r.row(s.node); return settled && row.f == s.f })
			}
		})
	}
}
