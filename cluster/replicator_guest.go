package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file adopts lost homes. See "Adoption" in DESIGN.md.

const (
	adoptionTimeout   = 5 * time.Second // of one election
	guestCloseTimeout = 5 * time.Second
	// stalledHeartbeats is the number of heartbeat intervals without progress after which a guest says what it waits for.
	stalledHeartbeats = 20
)

// A vacancy is a period in which no engine serves a home that this node has a copy of.
type vacancy struct {
	since  time.Time
	due    time.Time   // when the home became adoptable, or zero
	tried  time.Time   // when this node last began an attempt
	listed atomic.Bool // this node has listed the home's clients, or is doing so
	// serverless is when this node, a tiebreaker, has last seen no server up.
	serverless time.Time
	why        error // why this node has not adopted the home, if that is known

	// See noteLoads.
	loader   string // a node that is loading the home, or ""
	furthest map[string]engine.LoadProgress
	advanced time.Time
}

// considerAdoption starts a guest on a local copy if its home is lost and it is this node's turn.
//
// It is called repeatedly, and the vacancy remembers how far the wait has come. The owner gets its grace period first, then the
// voters try in turn, and a tiebreaker tries last.
func (r *Replicator) considerAdoption(ctx context.Context, st replica.Status) {
	v := r.s.View()
	row, found := v.Home(st.Home)
	if row.Adopted && !row.Retired && row.Host == r.c.self { // this node's guest has ended early
		row.Host, row.Boot = "", ""
		if err := r.s.PutHome(ctx, row); err != nil {
			return
		}
		v = r.s.View()
	}
	isAdoptable := found && !row.Retired && (row.Adopted || row.Replicated())
	if r.isServed(v, row) || !isAdoptable || v.Liveness().Epoch == 0 {
		delete(r.vacancies, st.Home)
		return
	}
	now := time.Now()
	vac := r.vacancies[st.Home]
	if vac == nil {
		vac = &vacancy{since: now}
		r.vacancies[st.Home] = vac
	}
	if now.Sub(vac.since) < r.graceFor(row) {
		return
	}
	if r.isInServersGrace(row, vac, now) {
		vac.due = time.Time{}
		return
	}
	if vac.due.IsZero() {
		vac.due = now
	}
	// An adoption whose load makes progress has not stalled, however long it takes.
	stalledFor := min(now.Sub(vac.due), now.Sub(vac.advanced))
	if stalledFor > alarmHeartbeats*r.c.o.Heartbeat {
		r.listClients(ctx, row, st, vac)
	}
	if r.c.o.Tiebreaker && r.leavesToServers(vac, stalledFor, now) {
		return
	}
	// The voters take turns, so that they do not disturb each other's elections.
	turn := 2 * r.c.o.Heartbeat
	awaitsTurn := now.Sub(vac.due) < time.Duration(r.rankFor(row))*turn
	hasJustTried := now.Sub(vac.tried) < turn/2
	if awaitsTurn || hasJustTried || !r.own.home.open.Load() {
		return
	}
	vac.tried = now
	vac.why = r.checkAdoptable(st)
	if vac.why != nil {
		if errors.Is(vac.why, errCopyDamaged) && now.Sub(vac.due) > stalledHeartbeats*r.c.o.Heartbeat {
			r.withdrawVote(ctx, row)
		}
		return
	}
	if r.isStranded(ctx, st.Home) { // no election can succeed, so the home continues from this copy alone
		vac.why = r.copies.Force(st.Home)
		if vac.why != nil {
			return
		}
		r.noteForced(st.Home)
	}
	r.mu.Lock()
	r.guests[st.Home] = true
	r.mu.Unlock()
	r.background.Go(func() {
		err := r.host(ctx, row)
		isHarmless := errors.Is(err, replica.ErrHosted) || errors.Is(err, replica.ErrNotVoter) || err != nil && r.isTiebreakerHome(row.ID)
		if isHarmless {
			r.c.log.Debug("home not adopted", "home", row.ID, "err", err)
		} else if err != nil && ctx.Err() == nil {
			r.logFailure("cannot complete the adoption of a home", row.ID, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.guests, row.ID)
	})
}

// withdrawVote records that this node's damaged copy cannot save a home whose owner has been removed. The last such copy
// retires the home, which would otherwise shut out new clients forever. A home is thus given up only when no member has an
// intact voting copy, whether that member is up or not.
func (r *Replicator) withdrawVote(ctx context.Context, row raftstore.Home) {
	voters := row.Voters()
	// A member that is down has not listed its clients, and fewer voters would let rulesOut overlook it.
	isDown := func(node string) bool { return r.isOtherMember(node) && !r.c.isAlive(node) }
	if r.c.isMember(row.Owner) || !slices.Contains(voters, r.c.self) || slices.ContainsFunc(voters, isDown) {
		return
	}
	if slices.ContainsFunc(voters, r.isOtherMember) {
		row.Copies = slices.Clone(row.Copies)
		row.Copies[slices.IndexFunc(row.Copies, func(k raftstore.Copy) bool { return k.Node == r.c.self })].Voter = false
	} else {
		row.Adopted, row.Retired = true, true
	}
	owner := r.c.nameOf(row.Owner) // the write may delete the row with the name
	if err := r.s.PutHome(ctx, row); err != nil {
		r.logFailure("cannot record that a copy is damaged", row.ID, err)
	} else if row.Retired {
		r.c.noteLost(owner)
	}
}

// isServed reports whether an engine runs on a home, as far as this node can tell. A host that has announced its shutdown
// counts until it is marked down. So does the leader until it has a successor, who can record an adoption.
func (r *Replicator) isServed(v raftstore.View, row raftstore.Home) bool {
	_, up := v.HomeLiveness().Up[row.ID]
	return up && (row.GraceMillis > 0 || row.Host == r.s.Leader() || !r.c.hasExited(row.Host))
}

var errCopyDamaged = errors.New("this node's copy is damaged")

// checkAdoptable says why this node cannot load its copy of a home, and what to do about it.
func (r *Replicator) checkAdoptable(st replica.Status) error {
	if _, damaged := errors.AsType[*store.DamageError](st.Err); damaged {
		return errCopyDamaged
	}
	need, known := r.sizes[st.Home]
	if !known { // all of the journal may be live
		need = st.Bytes
	}
	total := need
	for _, home := range r.guestHomes() {
		if r.c.GuestEngine(home) == nil { // it has not been loaded yet
			total += r.sizes[home]
		}
	}
	if !r.o.HasRoom(total) {
		return fmt.Errorf("they need about %d MB of memory, which %s does not have to spare. Start the lost node, "+
			"let clients receive their queued messages, or restart a node with more memory (node.memory_limit)", need>>20+1, r.c.o.Node)
	}
	return nil
}

// guestHomes returns the homes that this node is adopting or hosting.
func (r *Replicator) guestHomes() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.guests))
}

// measureHomes returns the memory that another node needs to adopt each home that runs here. The node is ready.
func (r *Replicator) measureHomes() map[string]int64 {
	sizes := map[string]int64{r.own.id: r.o.HomeBytes(r.own.home.o.Engine)}
	for _, home := range r.guestHomes() {
		if e := r.c.GuestEngine(home); e != nil {
			sizes[home] = r.o.HomeBytes(e)
		}
	}
	return sizes
}

// graceFor returns how long a home that is not served waits for its owner.
func (r *Replicator) graceFor(row raftstore.Home) time.Duration {
	if row.Adopted || !r.c.isMember(row.Owner) {
		return 0
	}
	grace := time.Duration(row.GraceMillis) * time.Millisecond
	if r.c.mayBeStarting(row.Owner) {
		return max(grace, r.c.o.Replication().RestartGrace)
	}
	return grace
}

// rankFor returns how many running voters try to adopt a home before this node does.
func (r *Replicator) rankFor(row raftstore.Home) int {
	up := r.s.View().Liveness().Up
	voters := slices.DeleteFunc(row.Voters(), func(node string) bool { return up[node].Boot == "" || r.c.hasExited(node) })
	slices.SortFunc(voters, func(a, b string) int {
		return cmp.Or(compareRoles(r.c.IsTiebreaker(a), r.c.IsTiebreaker(b)), cmp.Compare(registry.Affinity(row.ID, b), registry.Affinity(row.ID, a)))
	})
	if i := slices.Index(voters, r.c.self); i >= 0 {
		return i
	}
	return len(voters)
}

// campaign runs the election for the journal of a home. It ends early if the leader marks that home up, which follows a moment after its
// node has become ready. A brief fault of one link would otherwise depose a healthy node.
func (r *Replicator) campaign(ctx context.Context, home string) (*replica.Journal, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithTimeout(ctx, adoptionTimeout)
	defer cancel()
	isBack := func() bool {
		v := r.s.View()
		row, _ := v.Home(home)
		_, up := v.HomeLiveness().Up[home]
		return up && r.c.isAlive(row.Host) && !r.c.hasExited(row.Host)
	}
	watcher.Go(func() {
		defer cancel()
		for changed := r.s.Watch(raftstore.LivenessTable); !isBack(); changed = r.s.Watch(raftstore.LivenessTable) {
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	})
	j, err := r.copies.Adopt(ctx, home)
	if err != nil && isBack() {
		return nil, replica.ErrHosted
	}
	return j, err
}

// host adopts a home and runs its guest. It returns nil once the home is retired.
func (r *Replicator) host(ctx context.Context, row raftstore.Home) error {
	began := time.Now()
	j, err := r.campaign(ctx, row.ID)
	if err != nil {
		return err
	}
	defer func() {
		if err := j.Close(); err != nil {
			r.c.log.Debug("cannot close an adopted journal", "home", row.ID, "err", err)
		}
	}()
	// From this write on, the other nodes refuse the previous engine.
	row.Adopted, row.Host, row.Term, row.Boot, row.GraceMillis = true, r.c.self, j.Term(), "", 0
	if row.Inherited == 0 {
		row.Inherited = r.copies.LastBatch(row.ID)
	}
	if err := r.s.PutHome(ctx, row); err != nil {
		return fmt.Errorf("record the adoption: %w", err)
	}
	own, log := r.own.home.o, r.c.log.With("home", row.ID)
	steps := adoptionLog{log.With("peer_node", r.c.nameOf(row.Owner)), !r.c.isMember(row.Owner)}
	load := &guestLoad{c: r.c, home: row.ID, log: steps, loggedAt: began}
	e, err := own.Engine.NewGuest(engine.GuestOptions{ID: row.ID, Store: j, Logger: log, LoadWatcher: load})
	r.c.EndLoad(row.ID)
	if err != nil {
		return fmt.Errorf("load the journal: %w", err)
	}
	driver, err := transport.New(e, transport.Options{Logger: log, Goroutines: true})
	if err != nil {
		e.Halt()
		return errors.Join(err, e.Close(ctx))
	}
	row.Boot = r.c.boot
	h := &hosted{id: row.ID, journal: j}
	h.home = r.c.newHome(HomeOptions{ID: row.ID, Engine: e, Driver: driver, Minority: own.Minority, Term: j.Term}, row.GuestBoot())
	e.SetHomes(h.home.Registry)
	h.home.Open()
	r.c.adoptions.Add(1)
	steps.note(adoptionBegins, "sessions", e.GuestStatus().Sessions, "took", time.Since(began).Round(time.Millisecond))

	ctx, stop := context.WithCancelCause(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(e.Run(ctx)) })
	tasks.Go(func() { h.home.Links.Run(ctx) })
	tasks.Go(func() { h.home.NewDrain().emptyGuest(ctx) })
	tasks.Go(func() {
		select {
		case <-j.Done():
			e.Halt()
			stop(j.Cause())
		case <-ctx.Done():
		}
	})
	err = r.serveGuest(ctx, h, row, steps)

	h.home.withdraw()
	e.Halt()
	stop(nil)
	tasks.Wait()
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), guestCloseTimeout)
	defer cancel()
	closeErr := errors.Join(e.Close(closing), driver.Close(closing))
	h.home.Registry.Close()
	if err == nil {
		r.c.retirements.Add(1)
		steps.note(adoptionEnds, "took", time.Since(began).Round(time.Millisecond))
	} else {
		steps.note(adoptionStops, "took", time.Since(began).Round(time.Millisecond), "reason", err)
	}
	return errors.Join(err, closeErr)
}

// serveGuest maintains a guest's copies and its row until the guest is empty, and then retires the home.
func (r *Replicator) serveGuest(ctx context.Context, h *hosted, row raftstore.Home, steps adoptionLog) error {
	tick := time.NewTicker(replicationInterval)
	defer tick.Stop()
	progress, loggedAt := guestProgress{least: math.MaxInt}, time.Now()
	defer r.setUnfinished(h.id, nil)
	for {
		stored, found := r.s.View().Home(h.id)
		switch {
		case stored.Retired || !found:
			if row.Retired {
				return nil
			}
			return errors.New("the home has been given up")
		case stored.Term > row.Term:
			return replica.ErrDeposed
		case r.isStranded(ctx, h.id):
			return errStranded
		}
		status := h.home.o.Engine.GuestStatus()
		if progress.update(status, time.Now()) > stalledHeartbeats*r.c.o.Heartbeat {
			missingRoom := h.home.describeMissingRoom()
			r.setUnfinished(h.id, &api.HomeWait{Reason: classifyWait(status, missingRoom), Message: r.describeGuest(row, status, missingRoom)})
		} else {
			r.setUnfinished(h.id, nil)
		}
		if progress.at.Sub(loggedAt) >= progressInterval && status.Sessions > 0 {
			loggedAt = progress.at
			steps.note(adoptionMoves, "remaining", status.Sessions)
		}
		var err error
		if row.Retired = row.Retired || status.Done && r.mayRetire(); row.Retired {
			stored.Retired = true
			if err = r.s.PutHome(ctx, stored); err == nil {
				return nil
			}
		} else {
			err = r.maintain(ctx, h, row)
		}
		if err != nil {
			r.c.log.Debug("cannot update an adopted home", "home", h.id, "err", err)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}

// guestProgress tracks when a guest last came closer to being empty.
type guestProgress struct {
	least    int // the fewest items that the guest has had left
	sessions int // at that time
	at       time.Time
}

// update returns for how long the guest has made no progress. A session that moves can leave many messages to be copied.
func (p *guestProgress) update(s engine.GuestStatus, now time.Time) time.Duration {
	if left := s.Sessions + s.Moves + s.Messages + s.Delayed + s.Outbound + s.Connections + len(s.Waiting); left < p.least || s.Sessions < p.sessions {
		p.least, p.sessions, p.at = left, s.Sessions, now
	}
	return now.Sub(p.at)
}

// emptyGuest has the other homes adopt a guest's sessions, until ctx ends.
func (d *Drain) emptyGuest(ctx context.Context) {
	// A move is refused until the guest has its links. A home that stays down must not hold up the others, though.
	linking, cancel := context.WithTimeout(ctx, d.c.o.Heartbeat)
	_ = pollWhile(linking, func() bool { return !d.hasLinksToRunningHomes() })
	cancel()
	for {
		if _, err := d.moveSessions(ctx, d.engine.GuestSessions); err != nil {
			d.c.log.Debug("some adopted sessions have not moved yet", "home", d.home.o.ID, "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainInterval):
		}
	}
}

func (d *Drain) hasLinksToRunningHomes() bool {
	links := d.engine.Links()
	for id := range d.c.store.Load().View().HomeLiveness().Up {
		if id != d.home.o.ID && !slices.ContainsFunc(links, func(l engine.LinkInfo) bool { return l.Peer == id && l.Up }) {
			return false
		}
	}
	return true
}
