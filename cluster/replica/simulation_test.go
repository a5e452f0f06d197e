package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestSimulation runs one home under random faults. LACEWING_REPLICA_RUNS sets the number of runs, and
// LACEWING_REPLICA_SEED the first seed. A seed fixes the random choices, but not the order of goroutines.
func TestSimulation(t *testing.T) {
	runs := uint64(12)
	if testing.Short() {
		runs = 2
	}
	first, runs := envNumber(t, "LACEWING_REPLICA_SEED", 1), envNumber(t, "LACEWING_REPLICA_RUNS", runs)
	total := counts{}
	for seed := first; seed < first+runs && !t.Failed(); seed++ {
		testkit.Bubble(t, func(t *testing.T) {
			if err := simulate(t, seed, plant{}, total); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		})
	}
	t.Logf("%d runs: %v", runs, total)
	for _, what := range []string{"acknowledged", "adoptions", "owner starts", "wipes", "rollbacks", "flipped bits", "hung disks", "discards", "electable copies", "stored pages", "reservations"} {
		if runs >= 10 && total[what] == 0 {
			t.Errorf("the runs had no %s", what)
		}
	}
}

// In this run, a failed sync keeps a node from opening its own journal, while the leader asks it to create a copy of that home.
func TestOwnHomeGetsNoSecondCopy(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) { testkit.Must(t, simulate(t, 41646412, plant{}, counts{})) })
}

// In this run, a sync fails while a node records its reserved vote, which the home needs because the owner's disk is lost.
func TestReservedVoteSurvivesAFailedSync(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) { testkit.Must(t, simulate(t, 41648485, plant{}, counts{})) })
}

// In this run, a node loses power while it takes its reserved vote, which the home needs because the owner's disk is lost.
func TestReservedVoteSurvivesAPowerLoss(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) { testkit.Must(t, simulate(t, 41652433, plant{}, counts{})) })
}

// TestSimulationCatchesPlantedErrors shows that the checks can fail.
func TestSimulationCatchesPlantedErrors(t *testing.T) {
	for _, c := range []struct {
		name  string
		plant plant
		want  []string
	}{
		{"acknowledgement after the local write", plant{earlyAck: true}, []string{"acknowledged"}},
		{"discard without a rewrite", plant{earlyDiscard: true}, []string{"acknowledged", "does not replay"}},
		{"Refused advances without a quorum", plant{refuse: true}, []string{"refused"}},
		{"page file used before a quorum has it", plant{earlyUse: true}, []string{"page"}},
		{"page file deleted before its removal is committed", plant{earlyDelete: true}, []string{"page"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var err error
			for seed := uint64(1); seed <= 50 && err == nil; seed++ {
				testkit.Bubble(t, func(t *testing.T) { err = simulate(t, seed, c.plant, counts{}) })
			}
			if err == nil || !slices.ContainsFunc(c.want, func(s string) bool { return strings.Contains(err.Error(), s) }) {
				t.Fatalf("got %v, want a violation with one of %q", err, c.want)
			}
		})
	}
}

func envNumber(t *testing.T, name string, otherwise uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(otherwise)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

type plant struct{ earlyAck, earlyDiscard, refuse, earlyUse, earlyDelete bool }

type counts map[string]int

// simulation plays the part of the cluster: it starts engines and places copies. It also keeps what clients were told.
type simulation struct {
	*cluster
	plant  plant
	counts counts
	copies int
	wanted []string
	absent string // the node for which the engines reserve a vote, or ""

	engines  []*simEngine          // running
	opening  map[*Node]bool        // nodes that are opening a journal
	opened   chan opened           // their results
	history  map[uint64]*simEngine // by term
	names    int
	disowned bool // node a no longer owns the home

	acked      map[uint64]string // the author of each acknowledged message
	refused    map[item]bool     // without size and position
	removed    uint64            // no engine has removed this message or a later one
	terms      map[uint64]uint64 // of committed entries, by index
	config     pastConfig        // the newest that any copy has applied
	base       uint64
	lostIDs    map[uint64]bool
	flipped    map[string]uint64 // by node: the last copy in which a bit was flipped
	backups    map[string]*disk  // by node: an earlier state of its disk
	rolledBack map[uint64]bool   // by copy
	violated   error
}

type simEngine struct {
	*queue
	node       *Node
	loaded     []item
	loadedNext uint64
	lastAcked  uint64
	doneAt     *engine.Position // Committed when Done was first seen closed
}

type opened struct {
	node   *Node
	engine *simEngine
	err    error
}

func simulate(t *testing.T, seed uint64, p plant, total counts) error {
	copies := []int{3, 3, 5}[seed%3]
	s := &simulation{
		cluster: newCluster(t, copies+1, seed), plant: p, counts: total, copies: copies,
		opening: map[*Node]bool{}, opened: make(chan opened, 1000), history: map[uint64]*simEngine{},
		acked: map[uint64]string{}, refused: map[item]bool{}, terms: map[uint64]uint64{}, lostIDs: map[uint64]bool{},
		flipped: map[string]uint64{}, backups: map[string]*disk{}, rolledBack: map[uint64]bool{},
	}
	s.wanted = s.ids[:copies]
	s.options.SegmentSize = 4 << 10
	if seed%2 == 0 { // several proposals are then in flight
		s.roundTrip.Store(int64(heartbeat / 2))
	}
	s.startAll()
	if seed%6 == 1 { // the home begins while a node is down
		s.absent = "c"
		s.powerLoss(s.absent)
	}
	defer s.shutDown()
	for step := 0; step < 1500 && s.violated == nil; step++ {
		if s.rand.IntN(25) == 0 {
			s.fault()
		}
		if s.rand.IntN(120) == 0 {
			s.heal()
		}
		s.step(false)
		if s.rand.IntN(50) == 0 {
			s.checkElectable()
		}
	}
	s.heal()
	for start, before := time.Now(), total["acknowledged"]; s.violated == nil; s.step(true) {
		if e := s.settledHost(); e != nil && e.lastAcked > 0 && total["acknowledged"] > before+20 && len(s.engines) == 1 {
			s.checkElectable()
			break
		}
		if time.Since(start) > 300*heartbeat {
			s.violate("no recovery after the faults have ended%s", s.describe())
		}
	}
	return s.violated
}

func (s *simulation) violate(format string, args ...any) {
	s.violated = cmp.Or(s.violated, fmt.Errorf(format, args...))
}

func (s *simulation) shutDown() {
	s.close()
	for len(s.opened) > 0 {
		if o := <-s.opened; o.engine != nil {
			s.engines = append(s.engines, o.engine)
		}
	}
	for _, e := range s.engines {
		_ = e.close() // its node is gone
	}
	time.Sleep(time.Minute) // a store that was killed during its start may still wait for its hung disk, and a bubble must end empty
}

// step lets a little time pass under load, and checks what has happened.
func (s *simulation) step(calm bool) {
	for _, e := range s.engines {
		if e.Err() == nil || s.rand.IntN(10) == 0 {
			for range s.rand.IntN(3) {
				e.publish(s.rand.IntN(200), 5+s.rand.IntN(60))
			}
			s.removed = max(s.removed, e.first)
		}
	}
	time.Sleep(time.Duration(s.rand.ExpFloat64() * float64(heartbeat) / 8))
	s.observe()
	// Adoption is mostly attempted when there is no host, but a failure detector can be wrong.
	if id := s.pick(); !s.isOpening() && !slices.ContainsFunc(s.engines, func(e *simEngine) bool { return e.Err() == nil }) {
		if !s.disowned && s.rand.IntN(3) > 0 {
			s.open("a", true)
		} else if calm || s.rand.IntN(10) == 0 {
			s.open(id, false)
		}
	} else if !calm && s.rand.IntN(100) == 0 {
		s.open(id, id == "a" && !s.disowned)
	} else if st := s.status("a"); calm && st.Own && isDamage(st.Err) { // a node restarts when its own journal has failed
		s.open("a", true)
	}
}

// isOpening reports whether a running node is opening a journal. One that was killed may wait for its former disk, which is never repaired.
func (s *simulation) isOpening() bool {
	return slices.ContainsFunc(s.ids, func(id string) bool { return s.opening[s.node(id)] })
}

func (s *simulation) pick() string { return s.ids[s.rand.IntN(len(s.ids))] }

// open starts an engine on a node in the background, as the owner or as a guest.
func (s *simulation) open(id string, owner bool) {
	n := s.node(id)
	if n == nil || s.opening[n] || !owner && id == "a" && !s.disowned || slices.ContainsFunc(s.engines, func(e *simEngine) bool { return e.node == n }) {
		return
	}
	s.opening[n] = true
	s.names++
	name, heartbeats := fmt.Sprint(id, s.names), time.Duration(1+s.rand.IntN(12))
	s.tasks.Go(func() {
		ctx, cancel := timeout(heartbeats)
		defer cancel()
		var j *Journal
		var err error
		if !owner {
			j, err = n.Adopt(ctx, testHome)
		} else if j, err = n.Own(); err == nil {
			if err = j.Lead(ctx); errors.Is(err, context.DeadlineExceeded) {
				err = nil // it starts without a quorum
			}
		}
		var q *queue
		if err == nil {
			q, err = loadQueue(j, name)
		}
		if err != nil {
			if j != nil {
				_ = j.Close() // nothing was staged
			}
			if errors.Is(err, ErrAdopted) || owner && isDamage(err) {
				err = cmp.Or(n.Disown(), err)
			}
			s.opened <- opened{node: n, err: err}
			return
		}
		q.skipRewrite, q.plant = s.plant.earlyDiscard, s.plant
		e := &simEngine{queue: q, node: n, loaded: slices.Clone(q.items), loadedNext: q.next()}
		if !q.startUnlessClosed() {
			s.opened <- opened{node: n, err: ErrClosed}
			return
		}
		s.opened <- opened{node: n, engine: e}
		if err := q.turnPages(func() bool { return s.node(id) == n }); err != nil {
			s.opened <- opened{node: n, err: err}
		}
	})
}

// observe collects acknowledgements and new engines, stops the engines that are done, and checks all of it.
func (s *simulation) observe() {
	synctest.Wait()
	for len(s.opened) > 0 {
		o := <-s.opened
		if errors.Is(o.err, engine.ErrPageLost) {
			s.violate("node %s cannot read a page: %v", o.node.o.Node, o.err)
		}
		delete(s.opening, o.node)
		alive := s.node(o.node.o.Node) == o.node
		switch {
		case o.engine != nil:
			s.engines = append(s.engines, o.engine)
		case alive && errors.Is(o.err, ErrAdopted):
			s.disowned = true
		case alive && isDamage(o.err) && s.flipped[o.node.o.Node] != 0:
			s.disowned = s.disowned || o.node.o.Node == "a"
		case alive && (isDamage(o.err) || errors.Is(o.err, errGap)):
			s.violate("an elected copy does not replay: %v", o.err)
		case alive && errors.Is(o.err, syscall.EIO): // it could not be moved or opened
			s.powerLoss(o.node.o.Node)
		}
	}
	s.engines = slices.DeleteFunc(s.engines, func(e *simEngine) bool {
		alive := s.node(e.node.o.Node) == e.node
		if alive {
			s.checkEngine(e)
		}
		// An engine takes a while to stop, during which nothing may be committed.
		if over := !alive || e.Cause() != nil && s.rand.IntN(5) == 0; !over {
			return false
		}
		s.tasks.Go(func() { _ = e.close() })
		return true
	})
	for _, id := range s.ids {
		if n := s.node(id); n != nil && n.group(testHome) != nil {
			s.checkCopy(n.group(testHome))
		}
	}
}

func (s *simulation) checkEngine(e *simEngine) {
	if e.Cause() == nil && (e.Home() != "" || s.rand.IntN(20) == 0) { // at first it runs as a plain journal
		_ = e.SetCopies(testHome, s.placement(e.node.o.Node)) // if the disk fails, it is tried again
		if s.absent != "" && s.node(s.absent) == nil && e.Reserve(s.absent) == nil {
			s.counts["reservations"]++
		}
	}
	if term := e.Term(); term != 0 && s.history[term] == nil {
		s.history[term] = e
		s.counts[map[bool]string{true: "adoptions", false: "owner starts"}[e.guest]]++
		for t, earlier := range s.history {
			if t < term {
				s.checkContains(e.name, e.loaded, e.loadedNext, earlier.lastAcked)
			}
		}
		for _, i := range e.loaded {
			s.checkNotRefused(i)
		}
	} else if term != 0 && s.history[term] != e {
		s.violate("engines %s and %s both run in term %d", e.name, s.history[term].name, term)
	}
	committed := e.Committed()
	if e.doneAt != nil && committed != *e.doneAt {
		s.violate("%s has committed after its end", e.name)
	} else if e.Cause() != nil {
		e.doneAt = &committed
	}
	for _, i := range e.acknowledged(s.committed(e)) {
		if author, ok := s.acked[i.seq]; ok {
			s.violate("message %d was acknowledged by %s and by %s", i.seq, author, e.name)
		}
		s.checkNotRefused(i)
		s.acked[i.seq], e.lastAcked = e.name, i.seq
		s.counts["acknowledged"]++
	}
	for term, later := range s.history {
		if e.Term() != 0 && term > e.Term() {
			s.checkContains(later.name, later.loaded, later.loadedNext, e.lastAcked)
		}
	}
	if refused := e.Refused(); e.Term() != 0 { // a plain journal may refuse what it commits later
		if s.plant.refuse && errors.Is(e.Err(), ErrNoQuorum) {
			refused = e.Staged()
		}
		for _, i := range e.staged {
			if i.at <= refused {
				s.refused[item{seq: i.seq, author: i.author}] = true
			}
		}
	}
}

// committed returns the position up to which e acknowledges.
func (s *simulation) committed(e *simEngine) engine.Position {
	p := e.Committed()
	if g := e.group.Load(); g != nil && s.plant.earlyAck {
		g.mu.Lock()
		defer g.mu.Unlock()
		_, last := g.log.Bounds()
		for _, b := range e.batches[:e.numbered] {
			if b.index <= last {
				p = max(p, b.end)
			}
		}
	}
	return p
}

func (s *simulation) checkNotRefused(i item) {
	if s.refused[item{seq: i.seq, author: i.author}] {
		s.violate("message %d of %s was refused, and has been committed", i.seq, i.author)
	}
}

// checkContains checks a replayed queue against the acknowledgements up to the message last.
func (s *simulation) checkContains(who string, items []item, next, last uint64) {
	if first := next - uint64(len(items)); next <= last || first > max(s.removed, 1) {
		s.violate("%s has messages %d to %d, but %d was acknowledged and %d never removed", who, first, next-1, last, s.removed)
	}
	for _, i := range items {
		if author, ok := s.acked[i.seq]; ok && i.seq <= last && author != i.author {
			s.violate("%s has message %d of %s, but that of %s was acknowledged", who, i.seq, i.author, author)
		}
	}
}

// checkCopy compares the committed end of a copy's log with what other copies have had there.
func (s *simulation) checkCopy(g *group) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped != nil && g.stopped != ErrClosed && !s.isFlipped(g, g.stopped) && !s.rolledBack[g.Copy] {
		s.violate("node %s: %v", g.n.o.Node, g.stopped)
	}
	if c := g.history[len(g.history)-1]; c.index > s.config.index {
		s.config = c
	}
	state := g.log.State()
	if state.Base.Index > s.base {
		s.base = state.Base.Index
		s.counts["discards"]++
	}
	for i := state.Commit; i > 0 && i+20 > state.Commit; i-- {
		if term, ok := g.log.Term(i); ok && cmp.Or(s.terms[i], term) != term {
			s.violate("entry %d is committed with the terms %d and %d", i, term, s.terms[i])
		} else if ok {
			s.terms[i] = term
		}
	}
}

// isFlipped reports whether err is about the damage that the simulation has done to a copy.
func (s *simulation) isFlipped(g *group, err error) bool {
	return isDamage(err) && s.flipped[g.n.o.Node] == g.Copy
}

// checkElectable imagines a power loss of all nodes. Every complete copy must replay. Every copy that could then win an
// election must be complete, and hold all acknowledged messages.
func (s *simulation) checkElectable() {
	s.observe()
	type result struct {
		Status
		q   *queue
		err error
	}
	images := map[string]*disk{}
	for _, id := range s.ids {
		images[id] = s.disks[id].powerLoss(s.rand)
		images[id].delay = 0
	}
	copies := map[uint64]result{}
	for id, image := range images {
		o := Options{Node: id, Dir: copiesDir, Store: s.options, Heartbeat: heartbeat}
		o.Store.FS, o.Dial = image, func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }
		n, err := Open(o)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, status := range n.Status() {
			if g := n.group(testHome); g == nil && isDamage(status.Err) && s.flipped[id] != 0 {
				continue
			} else if g == nil {
				s.violate("the copy on %s does not replay: %v", id, status.Err)
			} else if j, err := g.newJournal(false); err == nil {
				q, err := loadQueue(j, "")
				copies[g.Copy] = result{status, q, err}
				_ = j.Close() // nothing was staged
			}
		}
		_ = n.Close() // the image is thrown away
	}
	last := uint64(0)
	for seq := range s.acked {
		last = max(last, seq)
	}
	for id, c := range copies {
		electable := s.config.isVoter(id) && s.config.hasQuorum(func(voter uint64) bool {
			other, ok := copies[voter]
			return ok && cmp.Or(cmp.Compare(c.LastTerm, other.LastTerm), cmp.Compare(c.Last, other.Last)) >= 0
		})
		if who := "the copy on " + s.config.Nodes[id]; c.err != nil && (electable || c.Complete) {
			s.violate("%s does not replay: %v", who, c.err)
		} else if electable {
			s.counts["electable copies"]++
			s.checkContains(who, c.q.items, c.q.next(), last)
			s.checkPages(who, c.q.pages, images)
		}
	}
}

// checkPages checks that the file of each page is on a quorum of the voters, or was until they lost their copies.
func (s *simulation) checkPages(who string, pages []engine.StoredPage, images map[string]*disk) {
	for _, p := range pages {
		s.counts["stored pages"]++
		if !s.config.hasQuorum(func(voter uint64) bool {
			return s.lostIDs[voter] || slices.ContainsFunc(images[s.config.Nodes[voter]].pageFiles(), func(path string) bool {
				return strings.HasSuffix(path, fmt.Sprintf("%016x.page", p.File))
			})
		}) {
			s.violate("%s has a page whose file %x is not on a quorum", who, p.File)
		}
	}
}

// placement returns the wanted nodes, with host in place of another one if necessary.
func (s *simulation) placement(host string) []string {
	if slices.Contains(s.wanted, host) {
		return s.wanted
	}
	return append([]string{host}, s.wanted[1:]...)
}

// settledHost returns the newest engine if it has all of its copies.
func (s *simulation) settledHost() *simEngine {
	for _, e := range s.engines {
		newest := true
		for _, id := range s.placement(e.node.o.Node) { // a removed copy may have raised its term in elections that it did not finish
			newest = newest && s.status(id).Term <= e.Term()
		}
		if newest && e.Cause() == nil && s.status(e.node.o.Node).Settled && len(s.config.Voters) == s.copies && len(s.config.Outgoing) == 0 {
			return e
		}
	}
	return nil
}

func (s *simulation) fault() {
	id, other := s.pick(), s.pick()
	if len(s.engines) > 0 && s.rand.IntN(3) == 0 {
		id = s.engines[0].node.o.Node
	}
	d, kind := s.disks[id], ""
	switch s.rand.IntN(18) {
	case 0:
		kind = "power losses"
		s.powerLoss(id)
	case 1:
		kind = "crashes"
		s.kill(id, (*disk).image)
	case 2:
		kind = "one-way partitions"
		s.block(id, other, true)
	case 3:
		kind = "pauses"
		s.isolate(id, true)
		d.set(func(d *disk) { d.delay = 5 * heartbeat })
	case 4:
		kind = "broken connections"
		s.reset(id)
	case 5:
		kind = "delays"
		s.mu.Lock()
		s.delay[id] = time.Duration(s.rand.Int64N(int64(heartbeat)))
		s.mu.Unlock()
	case 6:
		kind = "failed syncs"
		d.set(func(d *disk) { d.failSync++ })
	case 7:
		kind = "failing disks"
		d.set(func(d *disk) { d.fail = syscall.EIO })
	case 8:
		kind = "slow disks"
		d.set(func(d *disk) { d.delay = time.Duration(s.rand.Int64N(int64(heartbeat))) })
	case 9:
		kind = "placements"
		s.wanted = slices.Clone(s.ids)
		s.rand.Shuffle(len(s.wanted), func(i, j int) { s.wanted[i], s.wanted[j] = s.wanted[j], s.wanted[i] })
		s.wanted = s.wanted[:s.copies]
	case 10:
		kind = "partitions"
		s.isolate(id, true)
	case 11:
		s.restart(id)
		return
	case 12:
		kind = "hung disks"
		d.set(func(d *disk) { d.delay = 40 * heartbeat })
		if n := s.node(id); n != nil && s.settledHost() != nil {
			n.Resign()
		}
	case 13:
		if !s.flip(id) {
			return
		}
		kind = "flipped bits"
	case 14, 15:
		if !s.rollBack(id) {
			return
		}
		kind = "rollbacks"
	default:
		if !s.mayLose(id) {
			return
		}
		kind = "wipes"
		s.destroy(id)
		s.disowned = s.disowned || id == "a"
	}
	s.counts[kind]++
}

// flip damages the oldest segment of a copy, if the loss of that copy is within the promise. Damage in the newest segment
// could pass as a torn write.
func (s *simulation) flip(id string) bool {
	dir, d := copyOfHome, s.disks[id]
	if s.status(id).Own {
		dir = ownDir
	}
	paths := d.segments(dir)
	if len(paths) < 2 {
		return false
	}
	data, _ := d.ReadFile(paths[0]) // nothing runs between two steps
	used := len(bytes.TrimRight(data, "\x00"))
	if used == 0 || !s.mayLose(id) {
		return false
	}
	d.flip(dir, s.rand.IntN(used))
	s.flipped[id] = s.node(id).group(testHome).Copy
	return true
}

// rollBack restarts a follower on an earlier state of its disk, and saves the current states for later calls. Until the
// leader has found out, the copy votes without knowing what it has acknowledged, so no other fault is within the promise.
func (s *simulation) rollBack(id string) bool {
	backup := s.backups[id]
	for _, id := range s.ids {
		if n := s.node(id); n != nil && s.backups[id] == nil && n.group(testHome) != nil && !s.status(id).Own && s.flipped[id] == 0 {
			s.backups[id] = s.disks[id].image()
			s.backups[id].delay = 0
		}
	}
	if backup == nil {
		return false
	}
	s.heal()
	calmUntil := func(what string, done func(host *simEngine) bool) {
		for start := time.Now(); s.violated == nil; s.step(true) {
			if e := s.settledHost(); e != nil && len(s.engines) == 1 && !s.isOpening() && done(e) {
				return
			}
			if time.Since(start) > 300*heartbeat {
				s.violate("%s%s", what, s.describe())
			}
		}
	}
	// A host with an error would make the next step start an adoption. So would one that needs the copy for its quorum.
	calmUntil("no recovery before a rollback", func(e *simEngine) bool {
		isSilent := func(c Copy) bool { return !c.Active }
		return e.Err() == nil && !slices.ContainsFunc(s.status(e.node.o.Node).Copies, isSilent)
	})
	if s.violated != nil {
		return false
	}
	host := s.engines[0].node.o.Node
	// A removed copy may have a request for votes on its way, which causes an election too.
	mayDepose := func(id string) bool { return s.status(id).Term > s.status(host).Term }
	if host == id || s.status(id).Own || !slices.Contains(s.placement(host), id) || slices.ContainsFunc(s.ids, mayDepose) || !s.mayLose(id) {
		return false
	}
	last := max(s.status(host).Last, s.status(id).Last)  // a leader's own disk can lag behind its followers
	s.rolledBack[s.node(id).group(testHome).Copy] = true // the backup may lack the record of a reserved vote
	delete(s.backups, id)
	s.kill(id, func(*disk) *disk { return backup })
	s.restart(id)
	if g := s.node(id).group(testHome); g != nil {
		s.rolledBack[g.Copy] = true
	}
	calmUntil("the copy that was rolled back does not recover", func(*simEngine) bool {
		st := s.status(id)
		return st.Err == nil && st.Role == Follower && st.Commit > last
	})
	return true
}

// mayLose reports whether the loss of a disk is within the promise, and records it if so.
func (s *simulation) mayLose(id string) bool {
	n := s.node(id)
	if n == nil || n.group(testHome) == nil || s.settledHost() == nil {
		return false
	}
	lost := n.group(testHome).Copy
	if !s.config.hasQuorum(func(voter uint64) bool { return voter != lost && !s.lostIDs[voter] }) {
		return false
	}
	s.lostIDs[lost] = true
	return true
}

// restart starts a node that is down.
func (s *simulation) restart(id string) {
	if s.node(id) != nil {
		return
	}
	n := s.start(id)
	if id == "a" && n.own == nil && n.group(testHome) != nil {
		s.disowned = true
	}
}

func (s *simulation) heal() {
	for _, id := range s.ids {
		s.isolate(id, false)
		s.disks[id].set(func(d *disk) { d.fail, d.failSync, d.delay = nil, 0, 200*time.Microsecond })
		s.restart(id)
	}
	s.mu.Lock()
	clear(s.delay)
	s.mu.Unlock()
}
