package registry

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

var simSeeds = flag.Int("seeds", 20, "number of runs of TestSessionsSurviveChangesOfOwners")

// TestSessionsSurviveChangesOfOwners joins real engines and registries on a simulated clock. Sessions move while the shards
// change their owners, a home is emptied and retired, and calls are late or fail. No client may get an empty session.
func TestSessionsSurviveChangesOfOwners(t *testing.T) {
	testkit.SkipRaceInMergeCheck(t)
	first := testkit.RandomSeed(t)
	for i := range uint64(*simSeeds) {
		testkit.RunBubble(t, fmt.Sprint(i), func(t *testing.T) { newSimulation(t, first+i).run() })
	}
}

// The homes of a simulation. The last one starts with all sessions, and is emptied like a guest.
var simHomes = []string{"a", "b", "c", "guest"}

type simulation struct {
	t      *testing.T
	log    testkit.Log
	homes  map[string]*simHome
	faulty atomic.Bool

	mu      sync.Mutex
	rng     *rand.Rand
	table   raftstore.Liveness
	members []string
}

type simHome struct {
	engine   *engine.Engine
	driver   *transport.Driver
	listener *engine.Listener
	registry *Registry

	// The metadata that has reached the home, guarded by simulation.mu.
	table   raftstore.Liveness
	members []string
	changed chan struct{}
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	s := &simulation{t: t, homes: map[string]*simHome{}, rng: rand.New(rand.NewPCG(seed, 0)), members: simHomes}
	t.Cleanup(func() {
		time.Sleep(time.Minute) // lets the late calls end
		if t.Failed() {
			t.Log(s.log.String())
		}
	})
	for i, id := range simHomes {
		s.start(id)
		for _, peer := range simHomes[:i] {
			near, far := net.Pipe()
			s.openLink(id, peer, near)
			s.openLink(peer, id, far)
		}
	}
	s.markUp(simHomes)
	return s
}

func (s *simulation) start(id string) {
	t, h, journal := s.t, &simHome{changed: make(chan struct{})}, store.NewMemory(true)
	log := slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug})).With("home", id)
	var err error
	h.engine, err = engine.New(engine.Options{ID: id, Logger: log, Store: journal, Replicated: true})
	testkit.Must(t, err)
	h.listener, err = h.engine.AddListener(engine.ListenerOptions{Name: "external"})
	testkit.Must(t, err)
	h.driver, err = transport.New(h.engine, transport.Options{Goroutines: true})
	testkit.Must(t, err)
	h.registry = New(Options{
		Self: id, Boot: id, Sessions: h.engine, Calls: simCalls{s, id}, Logger: log,
		Liveness: func() raftstore.Liveness { return locked(s, &h.table) },
		Changed:  func() <-chan struct{} { return locked(s, &h.changed) },
		Members:  func() []string { return locked(s, &h.members) },
		// A lease outlasts a change of the table, unless that marks its holder down.
		HoldsLease: func(uint64) bool { return locked(s, &s.table).Up[id].Boot != "" },
		QuorumLost: func() bool { return false },
		Home: func(id string) raftstore.Home {
			return raftstore.Home{ID: id, Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}}
		},
	})
	h.engine.SetHomes(simRegistry{h.registry, s})
	s.homes[id] = h
	go h.engine.Run(t.Context())
	t.Cleanup(func() {
		h.registry.Close()
		h.engine.Halt()
		testkit.Must(t, errors.Join(h.engine.Close(context.Background()), h.driver.Close(context.Background()), journal.Close()))
	})
}

func locked[T any](s *simulation, field *T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *field
}

func (s *simulation) openLink(id, peer string, conn net.Conn) {
	h, o := s.homes[id], engine.LinkOptions{Peer: peer, Name: peer, Epoch: "1"}
	testkit.Must(s.t, h.driver.Carry(conn, o.Hello(), engine.ConnInfo{}, func(i engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
		return h.engine.OpenLink(o, i, t)
	}))
}

func (s *simulation) intN(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rng.IntN(n)
}

func (s *simulation) sleepUpTo(d time.Duration) {
	time.Sleep(time.Duration(1+s.intN(int(d.Microseconds()))) * time.Microsecond)
}

// lag delays one message. Most delays are short, and some are longer than a whole move.
func (s *simulation) lag() {
	if s.faulty.Load() && s.intN(8) == 0 {
		s.sleepUpTo(600 * time.Millisecond)
	} else {
		s.sleepUpTo(10 * time.Millisecond)
	}
}

// markUp publishes the next liveness table, which reaches each home at another time.
func (s *simulation) markUp(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, members := raftstore.Liveness{Epoch: s.table.Epoch + 1, Up: map[string]raftstore.Incarnation{}}, s.members
	for _, id := range ids {
		if life, up := s.table.Up[id]; slices.Contains(members, id) {
			if !up {
				life = raftstore.Incarnation{Since: next.Epoch, Boot: id, Guest: id == "guest"}
			}
			next.Up[id] = life
		}
	}
	s.table = next
	fmt.Fprintln(&s.log, "liveness table:", next)
	for _, h := range s.homes {
		go func() {
			s.lag()
			if !slices.Contains(members, "guest") {
				h.engine.DropLink("guest")
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			if h.table.Epoch < next.Epoch {
				close(h.changed)
				h.table, h.members, h.changed = next, members, make(chan struct{})
			}
		}()
	}
}

// connect retries until a home accepts the client, and reports whether the client had a session.
func (s *simulation) connect(home, clientID string) (present bool) {
	h := s.homes[home]
	var err error
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); s.lag() {
		near, far := net.Pipe()
		err = h.driver.Carry(far, nil, engine.ConnInfo{}, func(i engine.ConnInfo, t engine.Transport) (transport.Endpoint, error) {
			return h.listener.Accept(i, t)
		})
		if err != nil {
			break
		}
		var c *testclient.Conn
		if c, err = testclient.Over(near, packet.Connect{ClientID: clientID, SessionExpiry: 3600}); err == nil {
			c.Close()
			fmt.Fprintf(&s.log, "accepted: home=%s clientid=%s present=%v\n", home, clientID, c.Ack.SessionPresent)
			return c.Ack.SessionPresent
		}
	}
	s.t.Errorf("%s is not accepted on %s: %v", clientID, home, err)
	return false
}

// resume connects a client to a random home.
func (s *simulation) resume(clientID string) {
	if home := simHomes[s.intN(3)]; !s.connect(home, clientID) {
		s.t.Errorf("%s got an empty session on %s", clientID, home)
	}
}

// retireGuest has the other homes adopt the sessions, and then removes the guest.
func (s *simulation) retireGuest() {
	guest := s.homes["guest"]
	for deadline := time.Now().Add(2 * time.Minute); ; s.lag() {
		status := guest.engine.GuestStatus()
		if status.Sessions+status.Moves+status.Messages == 0 {
			break
		} else if time.Now().After(deadline) {
			s.t.Errorf("the guest does not become empty: %+v", status)
			return
		}
		parts := map[string][]string{}
		guest.engine.ClaimsFrom("", func(id string, _ engine.Fence, _ engine.Presence, _ bool) bool {
			home := simHomes[s.intN(3)]
			parts[home] = append(parts[home], id)
			return true
		})
		var wg sync.WaitGroup
		for home, part := range parts {
			wg.Go(func() { s.homes[home].engine.AdoptAll(s.t.Context(), part, "guest") })
		}
		wg.Wait()
	}
	s.mu.Lock()
	s.members = simHomes[:3]
	s.mu.Unlock()
	guest.engine.Halt()
	s.markUp(slices.Collect(maps.Keys(locked(s, &s.table).Up)))
	guest.registry.Close()
}

func (s *simulation) run() {
	time.Sleep(time.Second)
	var wg sync.WaitGroup
	clientIDs := make([]string, 48)
	for i := range clientIDs {
		clientIDs[i] = fmt.Sprint("client", i)
		if i%4 > 0 { // the others create their sessions during the faults
			wg.Go(func() { s.connect("guest", clientIDs[i]) })
		}
	}
	wg.Wait()

	s.faulty.Store(true)
	wg.Go(s.retireGuest)
	wg.Go(func() {
		pace := time.Duration(1+s.intN(5)) * 200 * time.Millisecond
		for range 4 * time.Second / pace {
			s.sleepUpTo(pace)
			down := s.intN(len(simHomes))
			s.markUp(slices.Delete(slices.Clone(simHomes), down, down+1))
			s.sleepUpTo(pace)
			s.markUp(simHomes)
		}
	})
	for i, id := range clientIDs {
		wg.Go(func() {
			s.sleepUpTo(3 * time.Second)
			if i%4 == 0 {
				s.connect(simHomes[s.intN(3)], id)
			}
			for range 3 {
				s.lag()
				s.resume(id)
			}
		})
	}
	wg.Wait()

	s.faulty.Store(false)
	time.Sleep(2 * time.Second)
	for _, id := range clientIDs {
		wg.Go(func() { s.resume(id) })
	}
	wg.Wait()
	total := 0
	for _, h := range s.homes {
		h.engine.ClaimsFrom("", func(string, engine.Fence, engine.Presence, bool) bool { total++; return true })
	}
	if total != len(clientIDs) {
		s.t.Errorf("%d clients have %d sessions", len(clientIDs), total)
	}
}

// simRegistry delays the step after a claim, which waits for the connection's event loop.
type simRegistry struct {
	*Registry
	s *simulation
}

func (r simRegistry) Announce(ctx context.Context, clientID string, f engine.Fence, p engine.Presence) {
	r.Registry.Announce(ctx, clientID, f, p)
	r.s.lag()
}

// simCalls carries the calls of one home.
type simCalls struct {
	s    *simulation
	from string
}

// simCall delays a request and its response, and sometimes loses one of them.
func simCall[T any](s *simulation, to string, serve func(*simHome) (T, error)) (none T, _ error) {
	arrives := func() bool {
		s.lag()
		return !s.faulty.Load() || s.intN(40) > 0
	}
	if !arrives() || !slices.Contains(locked(s, &s.members), to) {
		return none, ErrUnavailable
	}
	response, err := serve(s.homes[to])
	if !arrives() {
		return none, ErrUnavailable
	}
	return response, err
}

func (c simCalls) Claim(_ context.Context, to string, epoch uint64, claims []Claim) ([]Grant, error) {
	return simCall(c.s, to, func(h *simHome) ([]Grant, error) { return h.registry.ServeClaims(c.from, epoch, claims) })
}

func (c simCalls) Report(_ context.Context, to string, epoch uint64, resync bool, reports []Report) error {
	if c.s.faulty.Load() && c.s.intN(3) == 0 { // nothing waits for a report, so it matters only if it is late
		c.s.sleepUpTo(time.Second)
	}
	_, err := simCall(c.s, to, func(h *simHome) (any, error) { return nil, h.registry.ServeReports(c.from, epoch, resync, reports) })
	return err
}

func (c simCalls) Pull(_ context.Context, to string, epoch uint64, shards ShardSet, from string) (Page, error) {
	return simCall(c.s, to, func(h *simHome) (Page, error) { return h.registry.ServePull(c.from, epoch, shards, from) })
}

func (c simCalls) BeginMove(ctx context.Context, to string, r engine.MoveRequest) (engine.MoveState, error) {
	return simCall(c.s, to, func(h *simHome) (engine.MoveState, error) { return h.engine.BeginMove(ctx, r) })
}

func (c simCalls) CommitMove(ctx context.Context, to string, r engine.MoveCommit) (engine.MoveResult, error) {
	return simCall(c.s, to, func(h *simHome) (engine.MoveResult, error) { return h.engine.CommitMove(ctx, r) })
}

func (c simCalls) BeginMoves(ctx context.Context, to string, rs []engine.MoveRequest) ([]engine.MoveOffer, error) {
	return simCall(c.s, to, func(h *simHome) ([]engine.MoveOffer, error) { return h.engine.BeginMoves(ctx, rs) })
}

func (c simCalls) CommitMoves(ctx context.Context, to string, rs []engine.MoveCommit) ([]engine.MoveResult, error) {
	return simCall(c.s, to, func(h *simHome) ([]engine.MoveResult, error) { return h.engine.CommitMoves(ctx, rs) })
}
