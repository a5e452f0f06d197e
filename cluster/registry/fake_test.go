package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// fakeCluster is several registries over a network in memory, and the liveness table that all of them see.
type fakeCluster struct {
	tiebreaker string // for the next call of mark

	t      testing.TB
	wills  willCounts
	rows   sync.Map               // by ID: the raftstore.Home of a replicated home
	listed atomic.Pointer[string] // the only client that the copies of a home have, if they have been listed
	skew   atomic.Int64           // of all clocks, ns

	mu       sync.Mutex
	liveness raftstore.Liveness            // guarded by mu
	changed  chan struct{}                 // guarded by mu
	nodes    map[string]*fakeNode          // guarded by mu
	cut      map[[2]string]bool            // guarded by mu: the broken paths, by caller and callee
	frozen   map[string]raftstore.Liveness // guarded by mu: nodes that see no later liveness table
	boots    int
	gone     map[string]bool // guarded by mu: nodes that have left
	silent   chan string     // if set, a node that gets a claim sends its ID here, and never answers
	members  map[string]bool // guarded by mu: those that were ever opened

	onPull    atomic.Pointer[func(by, of string, epoch uint64)] // is called when a page is asked for, before the answer arrives
	onNewView atomic.Pointer[func(node string)]                 // is called between a new view and its shards
	onClaim   atomic.Pointer[func()]                            // is called when claims go to another node, before they arrive
}

// willCounts counts wills by text.
type willCounts struct {
	mu   sync.Mutex
	seen map[string]int
}

func (w *willCounts) add(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen == nil {
		w.seen = map[string]int{}
	}
	w.seen[text]++
}

func (w *willCounts) of(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen[text]
}

// fakeNode is a node: its registry and its sessions.
type fakeNode struct {
	h     *fakeCluster
	id    string
	reg   *Registry
	guest bool
	lease atomic.Bool
	alone atomic.Bool

	mu       sync.Mutex
	sessions map[string]*fakeSession // guarded by mu
	moved    map[string]Move         // guarded by mu: what is left of sessions that have gone elsewhere
}

type fakeSession struct {
	f       engine.Fence
	p       engine.Presence
	held    *engine.StoredWill
	durable bool
}

func newFakeCluster(t testing.TB) *fakeCluster {
	return &fakeCluster{t: t, changed: make(chan struct{}), nodes: map[string]*fakeNode{}, cut: map[[2]string]bool{}, frozen: map[string]raftstore.Liveness{}, gone: map[string]bool{}, members: map[string]bool{}}
}

// open starts a node, with the persistent sessions of an earlier run.
func (h *fakeCluster) open(id string, before *fakeNode) *fakeNode {
	h.mu.Lock()
	h.boots++
	boot := fmt.Sprint("boot", h.boots)
	h.members[id] = true
	h.mu.Unlock()
	m := &fakeNode{h: h, id: id, sessions: map[string]*fakeSession{}}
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
	m.reg = New(Options{
		Self: id, Boot: boot, Sessions: m, Calls: fakeCalls{h, id},
		Liveness: func() raftstore.Liveness {
			h.mu.Lock()
			defer h.mu.Unlock()
			if f, is := h.frozen[id]; is {
				return f
			}
			return h.liveness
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
			return m.lease.Load() && !frozen && h.liveness.Epoch == epoch
		},
		QuorumLost: m.alone.Load,
		Members: func() (all []string) {
			if f := h.onNewView.Load(); f != nil {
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
	h.nodes[id] = m
	h.mu.Unlock()
	h.t.Cleanup(m.reg.Close)
	return m
}

// mark marks exactly these nodes up.
func (h *fakeCluster) mark(up ...*fakeNode) {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := raftstore.Liveness{Epoch: h.liveness.Epoch + 1, Up: map[string]raftstore.Incarnation{}, Tiebreaker: h.tiebreaker}
	for _, m := range up {
		l, was := h.liveness.Up[m.id]
		if !was || l.Boot != m.reg.o.Boot {
			l = raftstore.Incarnation{Since: next.Epoch, Boot: m.reg.o.Boot, Guest: m.guest}
		}
		next.Up[m.id] = l
	}
	h.liveness = next
	close(h.changed)
	h.changed = make(chan struct{})
}

// kill ends a node.
func (h *fakeCluster) kill(m *fakeNode) {
	h.mu.Lock()
	if h.nodes[m.id] == m {
		delete(h.nodes, m.id)
	}
	h.mu.Unlock()
	m.reg.Close()
}

// isolate cuts a node off, or lets it back.
func (h *fakeCluster) isolate(id string, off bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for o := range h.nodes {
		h.cut[[2]string{id, o}], h.cut[[2]string{o, id}] = off, off
	}
	if off {
		h.frozen[id] = h.liveness
		return
	}
	delete(h.frozen, id)
	close(h.changed)
	h.changed = make(chan struct{})
}

var errCut = errors.New("the node is unreachable")

// fakeCalls are the calls of a node.
type fakeCalls struct {
	h    *fakeCluster
	from string
}

func (w fakeCalls) to(node string) (*Registry, error) {
	w.h.mu.Lock()
	defer w.h.mu.Unlock()
	m := w.h.nodes[node]
	if m == nil || w.h.cut[[2]string{w.from, node}] {
		return nil, errCut
	}
	return m.reg, nil
}

func (w fakeCalls) Claim(_ context.Context, node string, epoch uint64, claims []Claim) ([]Grant, error) {
	if f := w.h.onClaim.Load(); f != nil {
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

func (w fakeCalls) Report(_ context.Context, node string, epoch uint64, again bool, reports []Report) error {
	r, err := w.to(node)
	if err != nil {
		return err
	}
	return r.ServeReports(w.from, epoch, again, reports)
}

func (w fakeCalls) Pull(_ context.Context, node string, epoch uint64, shards ShardSet, from string) (Page, error) {
	if f := w.h.onPull.Load(); f != nil {
		defer (*f)(w.from, node, epoch)
	}
	r, err := w.to(node)
	if err != nil {
		return Page{}, err
	}
	return r.ServePull(w.from, epoch, shards, from)
}

func (w fakeCalls) BeginMove(context.Context, string, engine.MoveRequest) (engine.MoveState, error) {
	return engine.MoveState{}, errCut
}

func (w fakeCalls) CommitMove(context.Context, string, engine.MoveCommit) (engine.MoveResult, error) {
	return engine.MoveResult{}, errCut
}

// ClaimsFrom implements Sessions.
func (m *fakeNode) ClaimsFrom(from string, yield func(string, engine.Fence, engine.Presence, bool) bool) {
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
func (m *fakeNode) MovedFrom(from string, yield func(string, engine.Fence, string) bool) {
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
func (m *fakeNode) Discard(id string, f engine.Fence) bool {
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
func (m *fakeNode) PublishWill(_ string, w engine.StoredWill) {
	m.h.wills.add(string(w.Message.Payload))
}

// IsForwardingFor implements Sessions.
func (m *fakeNode) IsForwardingFor(string) bool { return false }

// HasRestoredMessagesOf implements Sessions.
func (m *fakeNode) HasRestoredMessagesOf(string) bool { return false }

// ReportDisconnected implements Sessions.
func (m *fakeNode) ReportDisconnected(id string, _ engine.Fence, _ engine.StoredWill) {
	m.h.wills.add("disconnected " + id)
}

// ReleaseWill implements Sessions.
func (m *fakeNode) ReleaseWill(id string, f engine.Fence, publish bool) {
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
func (m *fakeNode) connect(ctx context.Context, id string, durable bool, w *engine.StoredWill) (engine.Claim, error) {
	c, err := m.reg.Claim(ctx, id, durable)
	if err != nil {
		return c, err
	}
	if c.Holder != "" && !c.Lost {
		m.h.mu.Lock()
		o := m.h.nodes[c.Holder]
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

func (m *fakeNode) has(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sessions[id] != nil
}

// end ends a session as a client does.
func (m *fakeNode) end(id string) {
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
func (h *fakeCluster) poll(what string, ok func() bool) {
	h.t.Helper()
	if testkit.Poll(context.Background(), testkit.Timeout, testkit.Check(ok)) != nil {
		for id, m := range h.nodes {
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

// awaitSettled waits until these nodes know everything of each other.
func (h *fakeCluster) awaitSettled(up ...*fakeNode) {
	h.t.Helper()
	h.poll("the registries are ready", func() bool {
		for _, m := range up {
			h.mu.Lock()
			epoch := h.liveness.Epoch
			h.mu.Unlock()
			if s := m.reg.Stats(); s.Epoch != epoch || s.Unready > 0 || s.Outbox > 0 || s.Unsettled > 0 {
				return false
			}
		}
		return true
	})
}

// awaitWillDecisions waits until it is known what becomes of the wills of a node that is back.
func (h *fakeCluster) awaitWillDecisions(back *fakeNode) {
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

func startThreeNodes(t testing.TB) (*fakeCluster, []*fakeNode) {
	h := newFakeCluster(t)
	nodes := []*fakeNode{h.open("a", nil), h.open("b", nil), h.open("c", nil)}
	h.mark(nodes...)
	h.awaitSettled(nodes...)
	return h, nodes
}

// restartWithoutLast ends all three nodes, and starts the first two again.
func (h *fakeCluster) restartWithoutLast(n []*fakeNode) (a, b *fakeNode) {
	for _, m := range n {
		h.kill(m)
	}
	a, b = h.open("a", n[0]), h.open("b", n[1])
	h.mark(a, b)
	h.awaitSettled(a, b)
	return a, b
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// ownedBy finds a client ID whose shard has the given owner and, unless next is empty, backup owner.
func ownedBy(r *Registry, owner, next string) string {
	for i := 0; ; i++ {
		id := fmt.Sprint("client", i)
		if v := r.view.Load(); v.owner(shardOf(id)) == owner && (next == "" || v.backupOwner(shardOf(id), owner) == next) {
			return id
		}
	}
}
