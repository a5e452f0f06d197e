package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// hall is several registries over a network in memory, and the marks that all of them see.
type hall struct {
	t      testing.TB
	wills  willBook
	rows   sync.Map               // by ID: the raftstore.Home of a replicated home
	listed atomic.Pointer[string] // the only client that the copies of a home have, if they have been listed
	skew   atomic.Int64           // of all clocks, ns

	mu      sync.Mutex
	marks   raftstore.Liveness            // guarded by mu
	changed chan struct{}                 // guarded by mu
	rooms   map[string]*room              // guarded by mu
	cut     map[[2]string]bool            // guarded by mu: who does not reach whom
	frozen  map[string]raftstore.Liveness // guarded by mu: nodes that see no later marks
	boots   int
	gone    map[string]bool // guarded by mu: nodes that have left
	silent  chan string     // nil: every node answers; else who is asked for a claim says so there, and never answers
	members map[string]bool // guarded by mu: those that were ever opened

	pulled  atomic.Pointer[func(by, of string, epoch uint64)] // is called when a page is asked for, before the answer arrives
	turning atomic.Pointer[func(node string)]                 // is called between a new view and its shards
	asked   atomic.Pointer[func()]                            // is called when claims go to another node, before they arrive
}

// willBook counts wills by text.
type willBook struct {
	mu   sync.Mutex
	seen map[string]int
}

func (w *willBook) add(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen == nil {
		w.seen = map[string]int{}
	}
	w.seen[text]++
}

func (w *willBook) of(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen[text]
}

// room is a node: its registry and its sessions.
type room struct {
	h     *hall
	id    string
	reg   *Registry
	guest bool
	lease atomic.Bool
	alone atomic.Bool

	mu       sync.Mutex
	sessions map[string]*fakeSession // guarded by mu
	moved    map[string]HomeMoved    // guarded by mu: what is left of sessions that have gone elsewhere
}

type fakeSession struct {
	f       engine.Fence
	p       engine.Presence
	held    *engine.StoredWill
	durable bool
}

func newHall(t testing.TB) *hall {
	return &hall{t: t, changed: make(chan struct{}), rooms: map[string]*room{}, cut: map[[2]string]bool{}, frozen: map[string]raftstore.Liveness{}, gone: map[string]bool{}, members: map[string]bool{}}
}

// open starts a node, with the durable sessions of one before it.
func (h *hall) open(id string, before *room) *room {
	h.mu.Lock()
	h.boots++
	boot := fmt.Sprint("boot", h.boots)
	h.members[id] = true
	h.mu.Unlock()
	m := &room{h: h, id: id, sessions: map[string]*fakeSession{}}
	m.lease.Store(true)
	if before != nil {
		before.mu.Lock()
		for c, s := range before.sessions {
			if s.durable {
				m.sessions[c] = &fakeSession{f: s.f, held: s.p.Will, durable: true}
			}
		}
		before.mu.Unlock()
	}
	m.reg = NewRegistry(RegistryOptions{
		Self: id, Boot: boot, Sessions: m, Calls: wires{h, id},
		Liveness: func() raftstore.Liveness {
			h.mu.Lock()
			defer h.mu.Unlock()
			if f, is := h.frozen[id]; is {
				return f
			}
			return h.marks
		},
		Changed: func() <-chan struct{} {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.changed
		},
		HoldsLease: func(epoch uint64) bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			_, frozen := h.frozen[id]
			return m.lease.Load() && !frozen && h.marks.Epoch == epoch
		},
		QuorumLost: m.alone.Load,
		Members: func() (all []string) {
			if f := h.turning.Load(); f != nil {
				(*f)(id)
			}
			h.mu.Lock()
			defer h.mu.Unlock()
			for node := range h.members {
				if !h.gone[node] {
					all = append(all, node)
				}
			}
			return all
		},
		Level:    func() int { return connectingLevel },
		Minority: RefusePersistent,
		Home: func(id string) raftstore.Home {
			row, _ := h.rows.Load(id)
			home, _ := row.(raftstore.Home)
			return home
		},
		RulesOut: func(_, clientID string) bool {
			listed := h.listed.Load()
			return listed != nil && *listed != clientID
		},
		Now: func() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) },
	})
	h.mu.Lock()
	h.rooms[id] = m
	h.mu.Unlock()
	h.t.Cleanup(m.reg.Close)
	return m
}

// mark marks exactly these nodes up.
func (h *hall) mark(up ...*room) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := raftstore.Liveness{Epoch: h.marks.Epoch + 1, Up: map[string]raftstore.Incarnation{}}
	for _, m := range up {
		l, was := h.marks.Up[m.id]
		if !was || l.Boot != m.reg.o.Boot {
			l = raftstore.Incarnation{Since: next.Epoch, Boot: m.reg.o.Boot, Guest: m.guest}
		}
		next.Up[m.id] = l
	}
	h.marks = next
	close(h.changed)
	h.changed = make(chan struct{})
}

// kill ends a node.
func (h *hall) kill(m *room) {
	h.mu.Lock()
	if h.rooms[m.id] == m {
		delete(h.rooms, m.id)
	}
	h.mu.Unlock()
	m.reg.Close()
}

// sever cuts a node off, or lets it back.
func (h *hall) sever(id string, off bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for o := range h.rooms {
		h.cut[[2]string{id, o}], h.cut[[2]string{o, id}] = off, off
	}
	if off {
		h.frozen[id] = h.marks
		return
	}
	delete(h.frozen, id)
	close(h.changed)
	h.changed = make(chan struct{})
}

var errCut = errors.New("no way")

// wires are the calls of a node.
type wires struct {
	h    *hall
	from string
}

func (w wires) to(node string) (*Registry, error) {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	m := w.h.rooms[node]
	if m == nil || w.h.cut[[2]string{w.from, node}] {
		return nil, errCut
	}
	return m.reg, nil
}

func (w wires) Claim(_ context.Context, node string, epoch uint64, claims []HomeClaim) ([]HomeGrant, error) {
	if f := w.h.asked.Load(); f != nil {
		(*f)()
	}
	r, err := w.to(node)
	if err != nil {
		return nil, err
	}
	if w.h.silent != nil {
		w.h.silent <- node
		<-r.ctx.Done()
		return nil, errCut
	}
	return r.ServeClaims(w.from, epoch, claims)
}

func (w wires) Report(_ context.Context, node string, epoch uint64, again bool, reports []HomeReport) error {
	r, err := w.to(node)
	if err != nil {
		return err
	}
	return r.ServeReports(w.from, epoch, again, reports)
}

func (w wires) Pull(_ context.Context, node string, epoch uint64, shards ShardSet, from string) (HomePage, error) {
	if f := w.h.pulled.Load(); f != nil {
		defer (*f)(w.from, node, epoch)
	}
	r, err := w.to(node)
	if err != nil {
		return HomePage{}, err
	}
	return r.ServePull(w.from, epoch, shards, from)
}

func (w wires) BeginMove(context.Context, string, engine.MoveRequest) (engine.MoveState, error) {
	return engine.MoveState{}, errCut
}

func (w wires) CommitMove(context.Context, string, engine.MoveCommit) (engine.MoveResult, error) {
	return engine.MoveResult{}, errCut
}

// ClaimsFrom implements Sessions.
func (m *room) ClaimsFrom(from string, yield func(string, engine.Fence, engine.Presence, bool) bool) {
	m.mu.Lock()
	all := maps.Clone(m.sessions)
	m.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		m.mu.Lock()
		s := m.sessions[id]
		var row fakeSession
		if s != nil {
			row = *s
		}
		m.mu.Unlock()
		if id >= from && s != nil && !yield(id, row.f, row.p, row.held != nil) {
			return
		}
	}
}

// MovedFrom implements Sessions.
func (m *room) MovedFrom(from string, yield func(string, engine.Fence, string) bool) {
	m.mu.Lock()
	all := maps.Clone(m.moved)
	m.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if id >= from && !yield(id, all[id].Fence, all[id].To) {
			return
		}
	}
}

// Discard implements Sessions.
func (m *room) Discard(id string, f engine.Fence) bool {
	m.mu.Lock()
	s := m.sessions[id]
	if s == nil || !s.f.Before(f) {
		m.mu.Unlock()
		return false
	}
	delete(m.sessions, id)
	m.mu.Unlock()
	m.reg.Forget(id, s.f)
	return true
}

// PublishWill implements Sessions.
func (m *room) PublishWill(_ string, w engine.StoredWill) { m.h.wills.add(string(w.Message.Payload)) }

// IsForwardingFor implements Sessions.
func (m *room) PostponeDiscard(string, engine.Fence) bool { return false }

func (m *room) IsForwardingFor(string) bool { return false }

// ReportDisconnected implements Sessions.
func (m *room) ReportDisconnected(id string, _ engine.Fence, _ engine.StoredWill) {
	m.h.wills.add("disconnected " + id)
}

// ReleaseWill implements Sessions.
func (m *room) ReleaseWill(id string, f engine.Fence, publish bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[id]
	if s == nil || s.f != f || s.held == nil {
		return
	}
	if publish {
		m.h.wills.add(string(s.held.Message.Payload))
	}
	s.held = nil
}

var errElsewhere = errors.New("another node has the session")

// connect does what the engine does with a client: a session that another node has is moved, which is to say that it ends there.
func (m *room) connect(ctx context.Context, id string, durable bool, w *engine.StoredWill) (engine.Claim, error) {
	c, err := m.reg.Claim(ctx, id, durable)
	if err != nil {
		return c, err
	}
	if c.Holder != "" && !c.Lost {
		m.h.mu.Lock()
		o := m.h.rooms[c.Holder]
		cut := m.h.cut[[2]string{m.id, c.Holder}]
		m.h.mu.Unlock()
		if o == nil || cut {
			m.reg.Settle(id, c.Fence, false, engine.Presence{})
			return c, errElsewhere
		}
		o.Discard(id, c.Fence)
	}
	m.mu.Lock()
	p := engine.Presence{Will: w}
	m.sessions[id] = &fakeSession{f: c.Fence, p: p, durable: durable}
	m.mu.Unlock()
	if c.Fence != (engine.Fence{}) {
		m.reg.Settle(id, c.Fence, true, p)
		m.mu.Lock()
		s := m.sessions[id]
		m.mu.Unlock()
		if s == nil || s.f != c.Fence { // it has ended before the registry knew of it
			m.reg.Forget(id, c.Fence)
		}
	}
	return c, nil
}

func (m *room) has(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sessions[id] != nil
}

// end ends a session as a client does.
func (m *room) end(id string) {
	m.mu.Lock()
	s := m.sessions[id]
	delete(m.sessions, id)
	m.mu.Unlock()
	if s != nil {
		m.reg.Forget(id, s.f)
	}
}

func will(text string, delay uint32) *engine.StoredWill {
	return &engine.StoredWill{Message: engine.Message{Topic: "w", Payload: []byte(text)}, Delay: delay}
}

// poll is testkit.Eventually with a dump of all registries on failure.
func (h *hall) poll(what string, ok func() bool) {
	h.t.Helper()
	if testkit.Poll(context.Background(), testkit.Timeout, testkit.Check(ok)) != nil {
		for id, m := range h.rooms {
			h.t.Logf("%s: %+v", id, m.reg.Stats())
			m.mu.Lock()
			for c, s := range m.sessions {
				h.t.Logf("%s has %s %v", id, c, s.f)
			}
			m.mu.Unlock()
			for n := range m.reg.shards {
				sh := &m.reg.shards[n]
				sh.mu.Lock()
				for c, e := range sh.entries {
					h.t.Logf("%s knows %s at %v with %v", id, c, e.home.Value(), e.fence)
				}
				sh.mu.Unlock()
			}
		}
		h.t.Fatalf("not in time: %s", what)
	}
}

// settled waits until these nodes know everything of each other.
func (h *hall) settled(up ...*room) {
	h.t.Helper()
	h.poll("the registries are ready", func() bool {
		for _, m := range up {
			h.mu.Lock()
			epoch := h.marks.Epoch
			h.mu.Unlock()
			if s := m.reg.Stats(); s.Epoch != epoch || s.Unready > 0 || s.Outbox > 0 || s.Unsettled > 0 {
				return false
			}
		}
		return true
	})
}

// decided waits until it is known what becomes of the wills of a node that is back.
func (h *hall) decided(back *room) {
	h.t.Helper()
	h.poll("decision about the wills", func() bool {
		back.mu.Lock()
		defer back.mu.Unlock()
		for _, s := range back.sessions {
			if s.held != nil {
				return false
			}
		}
		return true
	})
}

func three(t testing.TB) (*hall, []*room) {
	h := newHall(t)
	rooms := []*room{h.open("a", nil), h.open("b", nil), h.open("c", nil)}
	h.mark(rooms...)
	h.settled(rooms...)
	return h, rooms
}

// startedWithoutLast ends all three nodes, and starts the first two again: what is known is what those have.
func (h *hall) startedWithoutLast(n []*room) (a, b *room) {
	for _, m := range n {
		h.kill(m)
	}
	a, b = h.open("a", n[0]), h.open("b", n[1])
	h.mark(a, b)
	h.settled(a, b)
	return a, b
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// ownedBy finds a client identifier of a shard of one node, which another would get.
func ownedBy(r *Registry, owner, next string) string {
	for i := 0; ; i++ {
		id := fmt.Sprint("client", i)
		if v := r.view.Load(); v.owner(shardOf(id)) == owner && (next == "" || v.backupOwner(shardOf(id), owner) == next) {
			return id
		}
	}
}

// TestOnePlace has a client go from node to node: each is told who has it, and one has it in the end.
func TestOnePlace(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	for _, owner := range n {
		id := ownedBy(n[0].reg, owner.id, "")
		last := engine.Fence{}
		for i := range 12 {
			at, before := n[i%3], n[(i+2)%3]
			c, err := at.connect(ctx, id, i%2 == 0, nil)
			if err != nil {
				t.Fatal(err)
			}
			want := before.id
			if i == 0 {
				want = ""
			}
			if c.Holder != want || c.Lost || i > 0 && c.Held != last || !last.Before(c.Fence) {
				t.Fatalf("claim %d of a shard of %s: got %+v, want holder %q with fence %v", i, owner.id, c, want, last)
			}
			last = c.Fence
		}
		if c, err := n[2].connect(ctx, id, false, nil); err != nil || c.Holder != "" {
			t.Errorf("a claim by the node that has the client: got %+v, %v", c, err)
		}
		n[2].end(id)
		h.settled(n...)
		if c, err := n[0].connect(ctx, id, false, nil); err != nil || c.Holder != "" {
			t.Errorf("a claim after the session has ended: got %+v, %v", c, err)
		}
		h.settled(n...)
		// The owner and, where it is the home, the keeper know it: nobody else.
		known := 0
		for _, m := range n {
			sh := &m.reg.shards[shardOf(id)]
			sh.mu.Lock()
			known += len(sh.entries)
			sh.mu.Unlock()
		}
		if want := 1 + len("x")*map[bool]int{true: 1, false: 0}[owner == n[0]]; known != want {
			t.Errorf("shard of %s, home %s: %d entries, want %d", owner.id, n[0].id, known, want)
		}
	}
}

// TestClaimsSerialised has clients connect everywhere at a time: between a claim and its end nobody else gets one.
func TestClaimsSerialised(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	var inside [5]atomic.Int32
	var wg sync.WaitGroup
	for w := range 24 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			for range 30 {
				k, m := rng.IntN(len(inside)), n[rng.IntN(3)]
				id := fmt.Sprint("c", k)
				c, err := m.reg.Claim(ctx, id, true)
				if err != nil {
					t.Error(err)
					return
				}
				if inside[k].Add(1) != 1 {
					t.Error("two claims at a time")
				}
				inside[k].Add(-1)
				m.reg.Settle(id, c.Fence, rng.IntN(2) == 0, engine.Presence{})
			}
		})
	}
	wg.Wait()
	h.settled(n...)
}

// TestLapse lets a claim go unsettled: after its time the next one is granted, and the late end of the first changes nothing.
func TestLapse(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	id := ownedBy(n[0].reg, "c", "")
	first, err := n[0].reg.Claim(ctx, id, true)
	if err != nil {
		t.Fatal(err)
	}
	// The caller gives up while its second question is on the way: the error names what the first was answered.
	short, giveUp := context.WithCancel(ctx)
	defer giveUp()
	var questions atomic.Int32
	returned := make(chan struct{})
	h.asked.Store(new(func() {
		if questions.Add(1) == 2 {
			giveUp()
			<-returned
		}
	}))
	c, err := n[1].reg.Claim(short, id, true)
	close(returned)
	if !errors.Is(err, errBusy) {
		t.Fatalf("a claim while another is not settled: got %+v, %v", c, err)
	}
	h.skew.Store(int64(claimExpiry))
	second, err := n[1].connect(ctx, id, true, nil)
	if err != nil || !first.Fence.Before(second.Fence) {
		t.Fatalf("after the lapse: got %+v, %v", second, err)
	}
	n[0].mu.Lock()
	n[0].sessions[id] = &fakeSession{f: first.Fence}
	n[0].mu.Unlock()
	n[0].reg.Settle(id, first.Fence, true, engine.Presence{})
	h.poll("the late one is told to give it up", func() bool { return !n[0].has(id) })
	if !n[1].has(id) {
		t.Error("the later claim has lost its session")
	}
}

// TestOwnerDies kills owners: what the others have is pulled before anybody is let in.
func TestOwnerDies(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	ids := map[string]engine.Fence{}
	for i := range 300 {
		id := fmt.Sprint("x", i)
		c, err := n[i%2].connect(ctx, id, true, nil)
		if err != nil {
			t.Fatal(err)
		}
		ids[id] = c.Fence
	}
	h.kill(n[2])
	h.mark(n[0], n[1])
	for id, f := range ids {
		at := n[0]
		if n[0].has(id) {
			at = n[1]
		}
		c, err := at.reg.Claim(ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		if c.Holder == "" || c.Holder == at.id || c.Lost || c.Held != f || !f.Before(c.Fence) {
			t.Fatalf("%s: got %+v, want the other node with %v", id, c, f)
		}
		at.reg.Settle(id, c.Fence, false, engine.Presence{})
	}
	// The third node is back, and owns a part of the shards again.
	n[2] = h.open("c", nil)
	h.mark(n...)
	for id, f := range ids {
		c, err := n[2].reg.Claim(ctx, id, true)
		if err != nil || c.Held != f {
			t.Fatalf("%s, after the node is back: got %+v, %v, want %v", id, c, err, f)
		}
		n[2].reg.Settle(id, c.Fence, false, engine.Presence{})
	}
	h.settled(n...)
}

// Claims in a newly owned shard wait for a node that is cut off until it is marked down, and not for a fixed time.
func TestShardWait(t *testing.T) { testkit.Bubble(t, testShardWait) }

func testShardWait(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	id := ownedBy(n[0].reg, "c", "a")
	if _, err := n[1].connect(ctx, id, true, nil); err != nil {
		t.Fatal(err)
	}
	h.settled(n...)
	h.kill(n[2])
	h.mu.Lock()
	h.cut[[2]string{"a", "b"}] = true
	h.mu.Unlock()
	h.mark(n[0], n[1])
	short, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if c, err := n[0].reg.Claim(short, id, true); err == nil {
		t.Fatalf("a claim was granted before the other node was asked: %+v", c)
	}
	h.mark(n[0])
	c, err := n[0].reg.Claim(ctx, id, true)
	if err != nil || c.Holder != "b" || !c.Lost || c.Held != (engine.Fence{}) {
		t.Fatalf("a claim after the wait: got %+v, %v, want b, lost, without a fence: nobody knows what it has", c, err)
	}
	n[0].reg.Settle(id, c.Fence, true, engine.Presence{})
	h.mu.Lock()
	h.cut[[2]string{"a", "b"}] = false
	h.mu.Unlock()
	h.mark(n[0], n[1])
	h.poll("the session that was not known is discarded", func() bool { return !n[1].has(id) })
}

// TestLost kills a home: who connects elsewhere is told that it is lost, and when the node is back its session is discarded.
func TestLost(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	ids := []string{ownedBy(n[0].reg, "a", ""), ownedBy(n[0].reg, "b", ""), ownedBy(n[0].reg, "c", "a"), ownedBy(n[0].reg, "c", "b")}
	for _, id := range ids {
		if _, err := n[2].connect(ctx, id, true, nil); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	h.kill(n[2])
	h.mark(n[0], n[1])
	for _, id := range ids {
		c, err := n[0].connect(ctx, id, true, nil)
		if err != nil || c.Holder != "c" || !c.Lost {
			t.Fatalf("%s: got %+v, %v, want c, lost", id, c, err)
		}
	}
	back := h.open("c", n[2])
	h.mark(n[0], n[1], back)
	for _, id := range ids {
		h.poll("the orphan is discarded", func() bool { return !back.has(id) })
		if !n[0].has(id) {
			t.Errorf("%s: the new session is gone", id)
		}
	}
	h.settled(n[0], n[1], back)
}

// TestUnsure starts a cluster again without one of its nodes: nobody knows what that has, and who claims is told so until it has said it.
func TestUnsure(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	away, here := ownedBy(n[0].reg, "a", "b"), ownedBy(n[0].reg, "b", "a")
	for i, id := range []string{away, here} {
		if _, err := n[2-i].connect(ctx, id, true, nil); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	a, b := h.startedWithoutLast(n)
	cl, err := a.reg.Claim(ctx, here, true)
	if err != nil || cl.Holder != "b" || cl.Lost {
		t.Fatalf("a client of a node that is back: got %+v, %v, want b", cl, err)
	}
	a.reg.Settle(here, cl.Fence, false, engine.Presence{})
	for _, m := range []*room{a, b} {
		c, err := m.reg.Claim(ctx, away, true)
		if err != nil || c.Holder != "c" || !c.Lost || c.Held != (engine.Fence{}) {
			t.Fatalf("a client of a node that is not: got %+v, %v, want c, lost, without a fence", c, err)
		}
		m.reg.Settle(away, c.Fence, false, engine.Presence{})
	}
	if s := a.reg.Stats(); s.Unsure == 0 {
		t.Error("no shard is unsure although a node has not told what it has")
	}
	c := h.open("c", n[2])
	h.mark(a, b, c)
	h.settled(a, b, c)
	cl, err = a.reg.Claim(ctx, away, true)
	if err != nil || cl.Holder != "c" || cl.Lost || !c.has(away) {
		t.Fatalf("when it is back: got %+v, %v, want c", cl, err)
	}
	for _, m := range []*room{a, b, c} {
		if s := m.reg.Stats(); s.Unsure > 0 {
			t.Errorf("%s: %d shards are unsure although all nodes have told what they have", m.id, s.Unsure)
		}
	}
}

// TestUnsureLeaves takes a node out that has not told what it has: its clients are nobody's from then on.
func TestUnsureLeaves(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	h.kill(n[2])
	h.kill(n[0])
	a := h.open("a", n[0])
	h.mark(a, n[1])
	h.settled(a, n[1])
	id := ownedBy(a.reg, "a", "")
	if c, err := a.reg.Claim(ctx, id, true); err != nil || c.Holder != "c" || !c.Lost {
		t.Fatalf("got %+v, %v, want c, lost", c, err)
	}
	h.mu.Lock()
	h.gone["c"] = true
	h.mu.Unlock()
	a.reg.forgetRemovedNodes()
	h.poll("no shard is unsure", func() bool { return a.reg.Stats().Unsure == 0 })
}

// TestClaimerDies has a node and its client's claim end at once: the session that it may have made is lost, not unknown.
func TestClaimerDies(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	id := ownedBy(n[0].reg, "a", "")
	f, err := n[2].reg.Claim(ctx, id, true)
	if err != nil {
		t.Fatal(err)
	}
	h.kill(n[2])
	h.mark(n[0], n[1])
	h.settled(n[0], n[1])
	f.Fence.Epoch = 0 // the entry is only presumed
	if c, err := n[1].reg.Claim(ctx, id, true); err != nil || c.Holder != "c" || !c.Lost || c.Held != f.Fence {
		t.Fatalf("got %+v, %v, want c, lost, with fence %v", c, err, f.Fence)
	}
}

// TestMovedAndDead moves clients to a node that dies before it has said so: who had them has said where they went. When the new home is back it may not
// know itself whether it was given the sessions, and names who does.
func TestMovedAndDead(t *testing.T) {
	for _, unsure := range []bool{false, true} {
		t.Run(fmt.Sprint("unsure=", unsure), func(t *testing.T) {
			h, n := three(t)
			ctx := within(t)
			var ids []string
			for _, owner := range []string{"a", "b", "c"} {
				ids = append(ids, ownedBy(n[0].reg, owner, ""))
				if _, err := n[0].connect(ctx, ids[len(ids)-1], true, nil); err != nil {
					t.Fatal(err)
				}
			}
			h.settled(n...)
			moved, known := map[string]HomeMoved{}, map[string]HomeMoved{}
			for _, id := range ids {
				c, err := n[2].reg.Claim(ctx, id, true)
				if err != nil || c.Holder != "a" {
					t.Fatalf("got %+v, %v", c, err)
				}
				n[0].Discard(id, c.Fence)
				n[0].reg.Moved(id, c.Fence, "c")
				moved[id] = HomeMoved{id, c.Fence, "c"}
				if unsure {
					known[id] = HomeMoved{id, c.Fence, "a"}
					continue
				}
				n[2].mu.Lock()
				n[2].sessions[id] = &fakeSession{f: c.Fence, durable: true}
				n[2].mu.Unlock()
			}
			h.kill(n[2])
			back := h.open("c", n[2]) // at once: it was never marked down
			back.mu.Lock()
			back.moved = known
			back.mu.Unlock()
			h.mark(n[0], n[1], back)
			want := "c"
			if unsure {
				want = "a"
			}
			for id, m := range moved {
				c, err := n[1].reg.Claim(ctx, id, true)
				if unsure {
					m.Fence.Epoch = 0 // the entry is only presumed
				}
				if err != nil || c.Holder != want || c.Lost || c.Held != m.Fence {
					t.Errorf("%s, owner %s: got %+v, %v, want %s with fence %v", id, n[1].reg.view.Load().owner(shardOf(id)), c, err, want, m.Fence)
				}
			}
		})
	}
}

// TestMovedBefore has a node be back that has given sessions up in a life before, and nobody has heard of it: it says where they have gone,
// whether their new home is up, is up and does not know yet, or is down.
func TestMovedBefore(t *testing.T) {
	for _, down := range []bool{false, true} {
		t.Run(fmt.Sprint("down=", down), func(t *testing.T) {
			h, n := three(t)
			ctx := within(t)
			for _, owner := range []string{"a", "b", "c"} {
				if _, err := n[0].connect(ctx, ownedBy(n[0].reg, owner, ""), true, nil); err != nil {
					t.Fatal(err)
				}
			}
			h.settled(n...)
			ids := map[string]engine.Fence{}
			n[0].moved = map[string]HomeMoved{}
			for id, s := range n[0].sessions {
				to := engine.Fence{Epoch: s.f.Epoch, Count: s.f.Count + 1}
				ids[id], n[0].moved[id] = to, HomeMoved{id, to, "c"}
			}
			clear(n[0].sessions)
			left := n[0].moved
			h.kill(n[0])
			rest := n[1:]
			if down {
				h.kill(n[2])
				rest = n[1:2]
			}
			h.mark(rest...)
			h.settled(rest...)
			back := h.open("a", n[0])
			back.mu.Lock()
			back.moved = left
			back.mu.Unlock()
			h.mark(append([]*room{back}, rest...)...)
			h.settled(append([]*room{back}, rest...)...)
			for id, f := range ids {
				c, err := n[1].reg.Claim(ctx, id, true)
				f.Epoch = 0 // the entry is only presumed
				if err != nil || c.Holder != "c" || c.Held != f || c.Lost != down {
					t.Errorf("%s, owner %s: got %+v, %v, want c with fence %v, lost: %v", id, n[1].reg.view.Load().owner(shardOf(id)), c, err, f, down)
				}
			}
		})
	}
}

// TestPullPages has a node with more clients, here and moved away, than a page holds: each is told once, in order.
func TestPullPages(t *testing.T) {
	h := newHall(t)
	a, b := h.open("a", nil), h.open("b", nil)
	a.mu.Lock()
	a.moved = map[string]HomeMoved{}
	for i := range 2*rowsPerPage + 10 {
		id := fmt.Sprintf("p%05d", i)
		if i%3 > 0 || i < rowsPerPage+100 {
			a.moved[id] = HomeMoved{id, engine.Fence{Epoch: 1, Count: uint64(i)}, "b"}
		}
		if i%2 > 0 {
			a.sessions[id] = &fakeSession{f: engine.Fence{Epoch: 1, Count: uint64(i)}}
		}
	}
	a.mu.Unlock()
	h.mark(a, b)
	h.settled(a, b)
	var all ShardSet
	for n := range shardCount {
		all.add(n)
	}
	var rows, moved []string
	pages := 0
	for from := ""; ; pages++ {
		p, err := a.reg.ServePull("b", h.marks.Epoch, all, from)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range p.Rows {
			rows = append(rows, r.ClientID)
		}
		for _, m := range p.Moved {
			moved = append(moved, m.ClientID)
		}
		if from = p.Next; from == "" {
			break
		}
	}
	if want := slices.Sorted(maps.Keys(a.sessions)); !slices.Equal(rows, want) {
		t.Errorf("%d clients were told, want %d, each once and in order", len(rows), len(want))
	}
	if want := slices.Sorted(maps.Keys(a.moved)); !slices.Equal(moved, want) {
		t.Errorf("%d that have moved were told, want %d, each once and in order", len(moved), len(want))
	}
	if pages == 0 {
		t.Error("one page had all of it: the test shows nothing")
	}
}

// TestLostAcrossOwners has a shard go to a node that has never heard of a home that is down.
func TestLostAcrossOwners(t *testing.T) {
	h := newHall(t)
	a, b, c := h.open("a", nil), h.open("b", nil), h.open("c", nil)
	h.mark(a, b)
	h.settled(a, b)
	ctx := within(t)
	ids := map[string]bool{}
	for i := range 200 {
		id := fmt.Sprint("l", i)
		ids[id] = true
		if _, err := b.connect(ctx, id, true, will(id, 3600)); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(a, b)
	h.kill(b)
	h.mark(a)
	h.settled(a)
	h.mark(a, c)
	h.settled(a, c)
	h.poll("both have the wills of their shards", func() bool {
		return a.reg.Stats().Waiting+c.reg.Stats().Waiting == 200 && c.reg.Stats().Waiting > 0
	})
	for id := range ids {
		if cl, err := c.connect(ctx, id, true, nil); err != nil || !cl.Lost {
			t.Fatalf("%s: got %+v, %v", id, cl, err)
		}
	}
	h.settled(a, c)
	if s := a.reg.Stats().Waiting + c.reg.Stats().Waiting; s != 0 {
		t.Errorf("%d wills wait although their clients are back", s)
	}
}

// TestSplit cuts a node off, with clients that come to both sides, and heals it: the later one stays.
func TestSplit(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	for i := range 60 {
		if _, err := n[2].connect(ctx, fmt.Sprint("s", i), true, nil); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	h.sever("c", true)
	n[2].alone.Store(true)
	h.mark(n[0], n[1])
	if _, err := n[2].connect(ctx, "s-new", true, nil); !errors.Is(err, errMinority) {
		t.Errorf("a client with a session that stays, without a majority: got %v", err)
	}
	if c, err := n[2].connect(ctx, "s-clean", false, nil); err != nil || c != (engine.Claim{}) {
		t.Errorf("a clean client without a majority: got %+v, %v", c, err)
	}
	for i := range 30 {
		if c, err := n[i%2].connect(ctx, fmt.Sprint("s", i), true, nil); err != nil || !c.Lost {
			t.Fatalf("s%d: got %+v, %v", i, c, err)
		}
	}
	if _, err := n[0].connect(ctx, "s-clean", false, nil); err != nil {
		t.Fatal(err)
	}
	n[2].alone.Store(false)
	h.sever("c", false)
	h.mark(n...)
	h.poll("clients that went to the other side are gone here", func() bool {
		for i := range 30 {
			if n[2].has(fmt.Sprint("s", i)) {
				return false
			}
		}
		return !n[2].has("s-clean")
	})
	for i := range 60 {
		count := 0
		for _, m := range n {
			if m.has(fmt.Sprint("s", i)) {
				count++
			}
		}
		if count != 1 {
			t.Errorf("s%d: %d sessions", i, count)
		}
	}
	if !n[0].has("s-clean") {
		t.Error("the clean client of the majority is gone")
	}
	h.settled(n...)
}

// TestStaleOwner has an owner that is cut off: it grants nothing, whatever its marks say.
func TestStaleOwner(t *testing.T) {
	h, n := three(t)
	id := ownedBy(n[0].reg, "c", "")
	h.sever("c", true)
	h.mark(n[0], n[1])
	short, cancel := context.WithTimeout(within(t), 200*time.Millisecond)
	defer cancel()
	if c, err := n[2].reg.Claim(short, id, true); !errors.Is(err, errNoLease) {
		t.Errorf("got %+v, %v, want %v", c, err, errNoLease)
	}
	if _, err := n[2].reg.ServeClaims("a", 1, []HomeClaim{{id, "t"}}); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v, want %v", err, ErrUnavailable)
	}
	if _, err := n[0].reg.ServeClaims("c", 2, []HomeClaim{{id, "t"}}); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a node that is marked down: got %v, want %v", err, ErrUnavailable)
	}
}

// TestRepeatedClaim repeats a claim whose answer was lost: it is granted once.
func TestRepeatedClaim(t *testing.T) {
	_, n := three(t)
	id := ownedBy(n[0].reg, "c", "")
	var got [2]HomeGrant
	for i := range got {
		g, err := n[2].reg.ServeClaims("a", 1, []HomeClaim{{id, "t"}})
		if err != nil {
			t.Fatal(err)
		}
		got[i] = g[0]
	}
	if got[0] != got[1] || got[0].State != Granted {
		t.Errorf("got %+v and %+v", got[0], got[1])
	}
	g, err := n[2].reg.ServeClaims("a", 1, []HomeClaim{{id, "another"}})
	if err != nil || g[0].State != Busy {
		t.Errorf("another claim: got %+v, %v", g, err)
	}
}

// TestWillsOnce kills nodes with wills, also together with the owner of their clients, and brings them back: each will is published once.
func TestWillsOnce(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	texts := []string{}
	enter := func(m *room, durable bool, delay uint32) {
		for i := range 100 {
			text := fmt.Sprint(m.id, durable, delay, "-", i)
			texts = append(texts, text)
			if _, err := m.connect(ctx, text, durable, will(text, delay)); err != nil {
				t.Fatal(err)
			}
		}
	}
	enter(n[2], true, 0)
	enter(n[2], false, 0)
	enter(n[2], true, 1)
	moved, ended := "moved", "ended"
	for _, id := range []string{moved, ended} {
		if _, err := n[2].connect(ctx, id, true, will(id, 0)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := n[0].connect(ctx, moved, true, will(moved+"-a", 0)); err != nil {
		t.Fatal(err)
	}
	n[2].end(ended)
	h.settled(n...)
	h.kill(n[2])
	h.mark(n[0], n[1])
	h.settled(n[0], n[1])
	back := h.open("c", n[2]) // before the delay of some is over
	h.mark(n[0], n[1], back)
	all := func(want int) func() bool {
		return func() bool {
			for _, text := range texts {
				if h.wills.of(text) < want {
					return false
				}
			}
			return true
		}
	}
	h.poll("all wills", all(1))
	h.settled(n[0], n[1], back)
	h.decided(back)
	for _, text := range texts {
		if got := h.wills.of(text); got != 1 {
			t.Fatalf("%s: %d times", text, got)
		}
	}
	for _, text := range []string{moved, moved + "-a", ended} {
		if got := h.wills.of(text); got != 0 {
			t.Errorf("%s: %d times", text, got)
		}
	}
}

// TestComing has a node die between the CONNACK of a client and its report: the will that it was announced with is published once, also if the session
// comes back with it, or the node is back before anybody calls it down. That of a client that was not let in is not.
func TestComing(t *testing.T) {
	for _, down := range []bool{true, false} {
		t.Run(fmt.Sprint("marked down=", down), func(t *testing.T) { testComing(t, down) })
	}
}

func testComing(t *testing.T, down bool) {
	h, n := three(t)
	ctx := within(t)
	want := map[string]int{}
	dead := &room{sessions: map[string]*fakeSession{}}
	for _, owner := range []string{"a", "b", "c"} {
		for i, kind := range []string{"announced", "stored", "let in", "gone", "left"} {
			id := ""
			for j := 0; id == "" || n[0].reg.view.Load().owner(shardOf(id)) != owner; j++ {
				id = fmt.Sprint(kind, i, j)
			}
			c, err := n[0].reg.Claim(ctx, id, true)
			if err != nil {
				t.Fatal(err)
			}
			w := will(id, 0)
			p := engine.Presence{Will: w}
			n[0].reg.Announce(ctx, id, c.Fence, p)
			want[id] = 1
			switch kind {
			case "stored":
				dead.sessions[id] = &fakeSession{f: c.Fence, p: p, durable: true}
			case "let in":
				n[0].reg.Settle(id, c.Fence, true, p)
			case "gone":
				n[0].reg.Settle(id, c.Fence, true, p)
				n[0].reg.Forget(id, c.Fence)
				want[id] = 0
			case "left":
				n[0].reg.Settle(id, c.Fence, false, engine.Presence{})
				want[id] = 0
			}
		}
	}
	n[0].reg.Flush(ctx)
	if ctx.Err() != nil {
		t.Fatal("the others were not told")
	}
	h.kill(n[0])
	published := func() bool {
		for id, count := range want {
			if h.wills.of(id) < count {
				return false
			}
		}
		return true
	}
	if down {
		h.mark(n[1:]...)
		h.settled(n[1:]...)
		h.poll("the wills", published)
	}
	back := h.open("a", dead)
	h.mark(n[1], n[2], back)
	h.settled(n[1], n[2], back)
	h.poll("the wills", published)
	back.mu.Lock()
	for id, s := range back.sessions {
		if s.held != nil {
			t.Errorf("the will of %s is held for ever", id)
		}
	}
	back.mu.Unlock()
	for id, count := range want {
		if got := h.wills.of(id); got != count {
			t.Errorf("the will of %s was published %d times, want %d", id, got, count)
		}
	}
}

// TestLeft has a node leave: it goes on with its clients, and what the others have known of them is gone. The node forgets the others.
func TestLeft(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	for i := range 60 {
		id := fmt.Sprint("l", i)
		if _, err := n[i%3].connect(ctx, id, true, will(id, 0)); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	h.mu.Lock()
	h.gone["c"] = true
	h.frozen["c"] = raftstore.Liveness{}
	h.mu.Unlock()
	h.mark(n[0], n[1])
	h.settled(n[0], n[1])
	h.poll("the node knows nobody", func() bool { s := n[2].reg.Stats(); return s.Epoch == 0 && s.Entries == 0 && s.Outbox == 0 })
	if c, err := n[2].reg.Claim(ctx, "l0", true); err != nil || c != (engine.Claim{}) {
		t.Errorf("a claim of a node that is alone: got %+v, %v", c, err)
	}
	for i := range 60 {
		c, err := n[0].reg.Claim(ctx, fmt.Sprint("l", i), true)
		if err != nil || c.Lost || (c.Holder == "") != (i%3 != 1) {
			t.Fatalf("l%d: got %+v, %v", i, c, err)
		}
		n[0].reg.Settle(fmt.Sprint("l", i), c.Fence, false, engine.Presence{})
		if got := h.wills.of(fmt.Sprint("l", i)); got != 0 {
			t.Errorf("l%d: will %d times", i, got)
		}
	}
}

// TestWillsOfAll restarts all nodes: nobody knows of the wills of the others any more, and each node publishes its own.
func TestWillsOfAll(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	for i := range 90 {
		text := fmt.Sprint("w", i)
		if _, err := n[i%3].connect(ctx, text, true, will(text, 0)); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	a, b := h.startedWithoutLast(n)
	c := h.open("c", n[2])
	h.mark(a, b, c)
	h.poll("all wills", func() bool {
		for i := range 90 {
			if h.wills.of(fmt.Sprint("w", i)) == 0 {
				return false
			}
		}
		return true
	})
	h.settled(a, b, c)
	for i := range 90 {
		if got := h.wills.of(fmt.Sprint("w", i)); got != 1 {
			t.Fatalf("w%d: %d times", i, got)
		}
	}
}

// TestQuickRestart has a node restart before anybody calls it down: its sessions that do not stay are gone, and their wills are published.
func TestQuickRestart(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	for i := range 60 {
		text := fmt.Sprint("q", i)
		if _, err := n[2].connect(ctx, text, i%2 == 0, will(text, 0)); err != nil {
			t.Fatal(err)
		}
	}
	h.settled(n...)
	h.kill(n[2])
	back := h.open("c", n[2])
	h.mark(n[0], n[1], back)
	h.settled(n[0], n[1], back)
	for i := range 60 {
		h.poll("the will", func() bool { return h.wills.of(fmt.Sprint("q", i)) > 0 })
		c, err := n[0].reg.Claim(ctx, fmt.Sprint("q", i), true)
		if err != nil {
			t.Fatal(err)
		}
		want := ""
		if i%2 == 0 {
			want = "c"
		}
		if c.Holder != want || c.Lost {
			t.Errorf("q%d: got %+v, want holder %q", i, c, want)
		}
		n[0].reg.Settle(fmt.Sprint("q", i), c.Fence, false, engine.Presence{})
		if got := h.wills.of(fmt.Sprint("q", i)); got != 1 {
			t.Errorf("q%d: will %d times", i, got)
		}
	}
}

// TestBackWithSessionBefore has a node die before it has stored that its clients have connected again: it is back with the sessions of the
// connections before, and still is their home. The wills of those connections are nobody's.
func TestBackWithSessionBefore(t *testing.T) {
	for _, down := range []bool{true, false} {
		t.Run(fmt.Sprint("marked down=", down), func(t *testing.T) {
			h, n := three(t)
			ctx := within(t)
			before := map[string]*fakeSession{}
			for i := range 60 {
				id := fmt.Sprint("s", i)
				if _, err := n[2].connect(ctx, id, true, will(id+" before", 0)); err != nil {
					t.Fatal(err)
				}
				before[id] = n[2].sessions[id]
				if _, err := n[2].connect(ctx, id, true, will(id, 0)); err != nil {
					t.Fatal(err)
				}
			}
			h.settled(n...)
			h.kill(n[2])
			n[2].sessions = before
			if down {
				h.mark(n[0], n[1])
				h.settled(n[0], n[1])
			}
			back := h.open("c", n[2])
			h.mark(n[0], n[1], back)
			h.settled(n[0], n[1], back)
			for id, s := range before {
				c, err := n[0].reg.Claim(ctx, id, true)
				if err != nil {
					t.Fatal(err)
				}
				if c.Holder != "c" || c.Lost || c.Held != s.f {
					t.Errorf("%s: got %+v, want holder \"c\" with fence %v", id, c, s.f)
				}
				n[0].reg.Settle(id, c.Fence, false, engine.Presence{})
				h.poll("the will of "+id, func() bool { return h.wills.of(id) > 0 })
			}
			h.decided(back)
			for id := range before {
				if last, first := h.wills.of(id), h.wills.of(id+" before"); last != 1 || first != 0 {
					t.Errorf("%s: its will came %d times and that of the connection before %d times", id, last, first)
				}
			}
		})
	}
}

// TestOverflow gives an outbox up: the node asks for everything instead.
func TestOverflow(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	id := ownedBy(n[0].reg, "c", "")
	h.mu.Lock()
	h.cut[[2]string{"a", "c"}] = true
	h.mu.Unlock()
	b := n[0].reg.outboxFor("c")
	n[0].mu.Lock()
	n[0].sessions[id] = &fakeSession{f: engine.Fence{Epoch: 1, Count: 5}}
	n[0].mu.Unlock()
	n[0].reg.Renew(id, engine.Fence{Epoch: 1, Count: 5}, engine.Presence{})
	b.mu.Lock()
	clear(b.reports)
	b.resync = true
	b.mu.Unlock()
	h.mu.Lock()
	h.cut[[2]string{"a", "c"}] = false
	h.mu.Unlock()
	wake(b.wakeReports)
	h.poll("the owner knows the client", func() bool {
		c, err := n[1].reg.Claim(ctx, id, true)
		if err != nil {
			t.Fatal(err)
		}
		n[1].reg.Settle(id, c.Fence, false, engine.Presence{})
		return c.Holder == "a"
	})
}

// TestRegistryModel has clients connect and end anywhere while nodes are killed, cut off and brought back at random. When everything is
// quiet again each client has one session, and the registry knows it.
func TestRegistryModel(t *testing.T) {
	rounds := 6
	if testing.Short() {
		rounds = 2
	}
	for round := range rounds {
		seed := rand.Uint64()
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			t.Logf("seed %d", seed)
			model(t, rand.New(rand.NewPCG(seed, 7)))
		})
	}
}

func model(t *testing.T, rng *rand.Rand) {
	h := newHall(t)
	names := []string{"a", "b", "c", "d"}
	rooms := map[string]*room{}
	for _, id := range names {
		rooms[id] = h.open(id, nil)
	}
	living := map[string]bool{"a": true, "b": true, "c": true, "d": true}
	mark := func() {
		var up []*room
		for _, id := range names {
			if living[id] {
				up = append(up, rooms[id])
			}
		}
		h.mark(up...)
	}
	mark()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // rooms
	at := func(i int) *room {
		mu.Lock()
		defer mu.Unlock()
		return rooms[names[i]]
	}
	var connects atomic.Int64
	for w := range 8 {
		src := rand.New(rand.NewPCG(rng.Uint64(), uint64(w)))
		wg.Go(func() {
			for ctx.Err() == nil {
				m := at(src.IntN(len(names)))
				id := fmt.Sprint("c", src.IntN(60))
				if src.IntN(6) == 0 {
					m.end(id)
					continue
				}
				part, stop := context.WithTimeout(ctx, 300*time.Millisecond)
				if _, err := m.connect(part, id, src.IntN(2) == 0, nil); err == nil {
					connects.Add(1)
				}
				stop()
			}
		})
	}
	severed := ""
	for range 12 {
		time.Sleep(time.Duration(20+rng.IntN(80)) * time.Millisecond) // the clients go on meanwhile
		id := names[rng.IntN(len(names))]
		switch {
		case severed != "":
			h.sever(severed, false)
			living[severed] = true
			severed = ""
		case !living[id]:
			m := h.open(id, rooms[id])
			mu.Lock()
			rooms[id] = m
			mu.Unlock()
			living[id] = true
		case rng.IntN(3) == 0:
			h.sever(id, true)
			severed, living[id] = id, false
		default:
			h.kill(rooms[id])
			if rng.IntN(2) == 0 {
				living[id] = false
			} else {
				m := h.open(id, rooms[id])
				mu.Lock()
				rooms[id] = m
				mu.Unlock()
			}
		}
		mark()
	}
	if severed != "" {
		h.sever(severed, false)
		living[severed] = true
	}
	for _, id := range names {
		if !living[id] {
			m := h.open(id, rooms[id])
			mu.Lock()
			rooms[id] = m
			mu.Unlock()
			living[id] = true
		}
	}
	mark()
	time.Sleep(50 * time.Millisecond) // some more clients
	cancel()
	wg.Wait()
	var all []*room
	for _, id := range names {
		all = append(all, rooms[id])
	}
	// Claims whose client has given up lapse; time goes on for everybody.
	for _, m := range all {
		for n := range m.reg.shards {
			sh := &m.reg.shards[n]
			sh.mu.Lock()
			clear(sh.claims)
			sh.mu.Unlock()
		}
	}
	h.settled(all...)
	wrong := func() string {
		for i := range 60 {
			id := fmt.Sprint("c", i)
			var homes []string
			var fence engine.Fence
			for _, m := range all {
				m.mu.Lock()
				if s := m.sessions[id]; s != nil {
					homes, fence = append(homes, m.id), s.f
				}
				m.mu.Unlock()
			}
			if len(homes) > 1 {
				text := fmt.Sprintf("%s is at %v", id, homes)
				for _, m := range all {
					m.mu.Lock()
					if s := m.sessions[id]; s != nil {
						text += fmt.Sprintf(", %s has %v", m.id, s.f)
					}
					m.mu.Unlock()
					sh := &m.reg.shards[shardOf(id)]
					sh.mu.Lock()
					if e, known := sh.entries[id]; known {
						text += fmt.Sprintf(", %s knows %v with %v", m.id, e.home.Value(), e.fence)
					}
					sh.mu.Unlock()
				}
				return text
			}
			v := all[0].reg.view.Load()
			n := shardOf(id)
			sh := &rooms[v.owner(n)].reg.shards[n]
			sh.mu.Lock()
			e, known := sh.entries[id]
			sh.mu.Unlock()
			switch {
			case len(homes) == 0 && known:
				return fmt.Sprintf("%s has ended and is known at %v", id, e.home.Value())
			case len(homes) == 1 && (!known || e.home.Value().node != homes[0] || e.fence != fence):
				return fmt.Sprintf("%s is at %v with %v; the owner knows %v %v", id, homes, fence, known, e)
			}
		}
		return ""
	}
	last := ""
	defer func() {
		if t.Failed() {
			t.Log(last)
		}
	}()
	h.poll("one place for each client", func() bool {
		last = wrong()
		return last == ""
	})
	t.Logf("%d connects", connects.Load())
}

// TestMinorityPolicies has clients connect to a node without a majority under each policy.
func TestMinorityPolicies(t *testing.T) {
	h, n := three(t)
	h.sever("c", true)
	n[2].alone.Store(true)
	for _, tc := range []struct {
		policy         string
		durable, clean error
	}{
		{RefusePersistent, errMinority, nil},
		{RefuseAll, errMinority, errMinority},
		{AllowAll, nil, nil},
	} {
		n[2].reg.o.Minority = tc.policy
		for durable, want := range map[bool]error{true: tc.durable, false: tc.clean} {
			c, err := n[2].reg.Claim(within(t), "client", durable)
			if !errors.Is(err, want) || (want == nil) != (err == nil) || c != (engine.Claim{}) {
				t.Errorf("%s, durable %v: got %+v, %v, want %v", tc.policy, durable, c, err, want)
			}
		}
	}
	if s := n[2].reg.Stats(); s.Alone != 3 || s.Refused != 3 {
		t.Errorf("counted: %d served, %d refused, want 3 each", s.Alone, s.Refused)
	}
}

// A claim does not wait for the answer of an owner that is marked down meanwhile: who has the shard since is asked at once.
func TestClaimLeavesOwner(t *testing.T) {
	h := newHall(t)
	h.silent = make(chan string, 1)
	a, b := h.open("a", nil), h.open("b", nil)
	h.mark(a, b)
	h.settled(a, b)
	id := ownedBy(a.reg, "b", "")
	claimed := make(chan error, 1)
	go func() {
		_, err := a.reg.Claim(t.Context(), id, true)
		claimed <- err
	}()
	if got := <-h.silent; got != "b" {
		t.Fatalf("%s was asked, want b", got)
	}
	h.mark(a)
	select {
	case err := <-claimed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testkit.Timeout):
		t.Error("it waits for the node that is down")
	}
	h.kill(b) // its last call ends
}

// The backup owner knows all clients of the owner, so a client without a session does not wait for a dead owner. A
// persistent session that was announced is known even if its node dies before it reports anything else.
func TestBackupOwnerKnowsTheClientsOfADeadOwner(t *testing.T) {
	h, n := three(t)
	ctx := within(t)
	announced, unknown, transient := ownedBy(n[0].reg, "c", "a"), ownedBy(n[0].reg, "c", "b"), ownedBy(n[0].reg, "a", "b")
	claim, err := n[2].reg.Claim(ctx, transient, true)
	testkit.Must(t, err)
	n[2].reg.Settle(transient, claim.Fence, true, engine.Presence{Transient: true})
	n[2].reg.Flush(ctx)
	claim, err = n[2].reg.Claim(ctx, announced, true)
	testkit.Must(t, err)
	n[2].reg.Announce(ctx, announced, claim.Fence, engine.Presence{})
	h.kill(n[2])
	h.mark(n[0], n[1])
	for id, waits := range map[string]bool{announced: true, unknown: false, transient: false} {
		var got engine.Claim
		testkit.Eventually(t, "the node is marked down", func() bool { return n[0].reg.Stats().Epoch > claim.Fence.Epoch })
		if got, err = n[0].reg.Claim(ctx, id, true); err != nil || got.Lost != waits {
			t.Errorf("%s: got %+v (%v), want Lost to be %v", id, got, err, waits)
		}
	}
}

// A claim waits for the clients of a node that has just come up, instead of naming that node as a lost home.
func TestClaimWaitsForAnUnsureNodeThatIsUp(t *testing.T) {
	h, n := three(t)
	a, b := h.startedWithoutLast(n)
	c := h.open("c", n[2])
	release := make(chan struct{})
	defer close(release)
	h.pulled.Store(new(func(by, of string, _ uint64) {
		if by == "a" && of == "c" {
			<-release
		}
	}))
	h.skew.Store(int64(time.Hour))
	before := a.reg.Stats().Epoch
	h.mark(a, b, c)
	testkit.Eventually(t, "the node is marked up", func() bool { return a.reg.Stats().Epoch > before })
	v := a.reg.appliedView()
	h.skew.Store(0) // so that the wait cannot expire on a slow machine
	if g := a.reg.grant(v, "b", HomeClaim{ClientID: ownedBy(a.reg, "a", "b"), Token: "t"}); g.State != Busy {
		t.Errorf("got %+v, want a busy shard", g)
	}
}
