package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// downAfter is the number of heartbeat intervals without a response after which a member is down.
const downAfter = 3

// peer is the heartbeat state of another member.
type peer struct {
	name      string
	lastSeen  time.Time // time of the last response or, before the first one, of the first request
	state     api.PeerState
	polling   bool
	logged    outageStep
	boot      string           // the boot ID that the node last reported
	bootSeen  time.Time        // when it first reported that ID
	lastReady time.Time        // when it last reported a boot ID, which only a ready node does; starts like lastSeen
	lastError string           // why the last heartbeat failed, or ""
	advice    string           // what to do about that failure, if the member has refused this node
	failedAt  time.Time        // when the first of the failed heartbeats was sent
	refusedAt time.Time        // since when it has refused connections, or zero
	stream    *heartbeatStream // nil if there is none; belongs to the poll in flight, if any
	exited    bool             // it has done so for long enough; see hasExited
	ended     bool             // since its last response, its machine has closed or refused a connection
	silent    bool             // the last heartbeat that failed got no answer from its machine
	stalledAt time.Time        // when it last reported a long stall of its disk
	network   measurements
	path      pathCheck
	roundTrip time.Duration // of the last heartbeat that has succeeded
	clock     clockOffset

	announcedShutdown bool      // the process that was ready last has announced a graceful shutdown
	alarmName         string    // the name in the alarms about it
	isApart           bool      // the last heartbeat that failed was answered from another cluster
	isRival           bool      // this node has had a leader long after disownedAt, so both clusters run
	disownedAt        time.Time // since when it follows another leader and denies that this node is a member, or zero
}

// heartbeatLoop polls the state of every other member once per interval, and sooner when a connection has ended.
func (c *Cluster) heartbeatLoop(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	s := c.store.Load()
	for {
		verified := s.Watch(raftstore.Verified)
		var restarted <-chan struct{}
		if changed := s.Watch(raftstore.Leadership); s.IsAlone() {
			restarted = changed
		}
		for _, m := range c.otherMembers() {
			if p := c.beginPoll(m); p != nil {
				calls.Go(func() {
					c.poll(ctx, m, p)
					c.collectClocks()
					c.updateStaleness()
					c.actOnExits()
					c.checkPath(ctx, m, p)
				})
			}
		}
		members, v := s.Members(), s.View()
		c.updateExclusions(members)
		c.passLeadership(members, v)
		c.updateDisturbance(members, v.Liveness())
		c.reviewClocks()
		pending := c.updateAlarms()
		earliest := time.Now().Add(c.o.Heartbeat / hurriedPolls)
		select {
		case <-ctx.Done():
			return
		case <-c.nextRound(pending || restarted == nil, c.o.Heartbeat):
		case <-restarted:
		case <-verified:
		case <-c.hurry:
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Until(earliest)):
			}
		}
	}
}

// otherMembers returns all members except this node.
func (c *Cluster) otherMembers() []raftstore.Member {
	var out []raftstore.Member
	for _, m := range c.store.Load().Members() {
		if m.ID != c.self {
			out = append(out, m)
		}
	}
	return out
}

// beginPoll returns the state of a member that is to be polled now, or nil. Only one request per member is in flight.
func (c *Cluster) beginPoll(m raftstore.Member) *peer {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[m.ID]
	if p == nil {
		p = &peer{lastSeen: time.Now(), lastReady: time.Now()}
		c.peers[m.ID] = p
	}
	p.name = cmp.Or(m.Name, m.ID) // a joining node is a member before its record is written
	if p.polling {
		return nil
	}
	p.polling = true
	c.lease.noteAttempt(time.Now())
	return p
}

func (c *Cluster) poll(ctx context.Context, m raftstore.Member, p *peer) {
	ctx, cancel := context.WithTimeout(ctx, (downAfter-1)*c.o.Heartbeat)
	defer cancel()
	asked := time.Now()
	s, err := c.sendHeartbeat(ctx, m, p)
	if err == nil && s.HeardMs != nil && s.Marks != nil && s.Leader != nil && *s.Leader == m.ID {
		c.renewLease(asked, time.Duration(*s.HeardMs)*time.Millisecond, uint64(*s.Marks))
	}
	c.noteAnswer(m.ID, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	p.polling = false
	if err != nil {
		p.announcedShutdown = p.announcedShutdown || c.hasRecordedShutdown(m.ID)
		c.noteFailure(p, asked, err)
		return
	}
	p.state = s
	c.noteMembership(p)
	if s.Recovered || p.isRival { // it counts as down, or clients would wait for work that it refuses
		p.state.Boot = nil
		c.noteFailure(p, asked, errOtherCluster)
		return
	}
	p.lastSeen = time.Now()
	p.lastError = ""
	p.refusedAt, p.exited, p.ended = time.Time{}, false, false
	c.noteContact(p.lastSeen)
	c.noteVerdict(p)
	if c.peerDiskWait(p) >= hungAfter/2 {
		p.stalledAt = p.lastSeen
	}
	p.roundTrip = time.Since(asked)
	if p.stream != nil {
		p.roundTrip = p.stream.timing.roundTrip
		p.clock.update(p.stream.timing, c.wallTime())
	}
	c.noteRoundTrip(s.Id, p)
	if s.Boot != nil {
		if p.boot != *s.Boot {
			p.logRestart(c.log, s.Version)
			p.bootSeen = p.lastSeen
		}
		p.boot, p.lastReady = *s.Boot, p.lastSeen
		if c.store.Load().View().Liveness().Up[m.ID].Boot != p.boot {
			wake(c.readied)
		}
	}
}

// updateAlarms logs and raises alarms for members that are down, forgets removed members, and clears alarms that no
// longer apply. It reports whether a later call may have more to do.
//
// Each call derives the alarms from the present state. It collects that state under c.mu, and changes the alarms after releasing the
// lock.
func (c *Cluster) updateAlarms() (pending bool) {
	now := time.Now()
	members := map[string]bool{}
	for _, m := range c.otherMembers() {
		members[m.ID] = true
	}
	type status struct {
		name   string
		down   bool
		outage string
		disk   time.Duration
		aside  bool

		broken, slow string // see describeLink
	}
	var all []status
	grace := c.o.Replication().RestartGrace
	c.mu.Lock()
	for id, p := range c.peers {
		// If no heartbeat has failed, it is this node that was paused.
		failing := c.isDown(p, now) && p.lastError != ""
		if p.alarmName != p.name {
			all = slices.Insert(all, 0, status{name: p.alarmName}) // this clears the alarms of its former name
			p.alarmName = p.name
		}
		x := status{name: p.name}
		isRefusing := failing && p.advice != ""
		isRestarting := p.logged <= loggedShutdown && !isRefusing && p.isRestarting(now, grace)
		// A node that is no longer a member keeps the empty status, which clears its alarms.
		if members[id] {
			// A member that other nodes reach is not down. Once it is logged as down, only a broken link or its own response ends
			// that.
			x.down = failing && (p.logged == loggedDown || !c.isReachedByPeer(id)) && !c.isOnlyLinkBroken(id, p)
			x.disk, x.aside = c.peerDiskWait(p), c.isExcluded(id)
			x.broken, x.slow = c.describeLink(id, p)
		}
		switch {
		case !members[id] || p.name == "": // there is nothing to log about
		case x.down != failing: // other nodes still reach it
		case isRestarting && failing: // a graceful shutdown raises no alarm during the grace period
			x.down = false
			p.logShutdown(c.log)
		case isRestarting: // it is still stopping, or already starting
		default:
			p.logOutage(c.log, x.down)
		}
		if x.down {
			x.outage = p.describeOutage()
		}
		all = append(all, x)
		if !members[id] && !p.polling { // a poll in flight owns the stream
			p.closeStream()
			delete(c.peers, id)
		}
	}
	if len(members) == 0 { // a late heartbeat may have arrived after this node left
		c.removedSince = time.Time{}
	}
	removed, removedBy := c.isRemovedLocked(), c.removedBy
	c.mu.Unlock()
	c.setDiskAlarm(c.o.Node, c.diskWaitOf(c.self))
	c.setExclusionAlarm(c.o.Node, c.isSelfExcluded())
	for _, v := range all {
		if v.name == "" {
			continue
		}
		c.setDiskAlarm(v.name, v.disk)
		c.setExclusionAlarm(v.name, v.aside && !v.down)
		c.setAlarmFor(alarm.LinkBroken, v.name, v.broken)
		c.setAlarmFor(alarm.LinkSlow, v.name, v.slow)
		c.setAlarmFor(alarm.NodeDown, v.name, v.outage)
	}
	if removed && !c.left.Load() {
		summary := "To rejoin, run: lacewing ctl cluster join " + removedBy
		if c.IsSuperseded() {
			summary = "Another member has recovered the cluster; " + undoAdvice + ". " + summary
		}
		c.raiseAlarm(alarm.ClusterRemoved.New(summary))
	} else {
		c.clearAlarm(alarm.ClusterRemoved.ID())
	}
	c.reportMetadataDamage()
	c.updateStaleness() // the member that was ahead may have been removed
	// Both calls clear expired alarms, so neither may be skipped by a short circuit.
	refused, recent := c.expireRefusalAlarm(now), c.updateIncidents(now)
	return refused || recent || len(all) > 0
}

// outageStep is what has been logged last about an outage of another member.
type outageStep int

const (
	noOutage outageStep = iota
	loggedShutdown
	loggedDown
	loggedStarting
)

// logOutage logs that a member is down, that it responds again without being ready, and that it is up again.
func (p *peer) logOutage(log *slog.Logger, down bool) {
	switch {
	case down && p.logged != loggedDown:
		p.logged = loggedDown
		log.Warn("node is down", "peer_node", p.name, "err", p.lastError)
	case down || p.logged == noOutage:
	case p.state.Boot != nil:
		p.logged = noOutage
		log.Warn("node is up again", "peer_node", p.name)
	case p.logged != loggedStarting:
		p.logged = loggedStarting
		log.Warn("node responds again, but is still starting", "peer_node", p.name)
	}
}

// logShutdown logs once that a member is down after a graceful shutdown.
func (p *peer) logShutdown(log *slog.Logger) {
	if p.logged == noOutage {
		p.logged = loggedShutdown
		log.Info("node has shut down gracefully", "peer_node", p.name)
	}
}

// logRestart logs that a member is ready with a new process, unless this node has seen no earlier one. It ends a graceful shutdown.
func (p *peer) logRestart(log *slog.Logger, version string) {
	level := slog.LevelWarn
	if p.announcedShutdown {
		level = slog.LevelInfo
	}
	if p.boot != "" {
		log.Log(context.Background(), level, "node has restarted", "peer_node", p.name, "version", version)
	}
	p.announcedShutdown = false
	if p.logged == loggedShutdown {
		p.logged = noOutage
	}
}

// removedAfter is how long other nodes must deny this node's membership before it considers itself removed.
const removedAfter = 5 * time.Second

// isDown reports whether a member has missed too many heartbeats. The caller holds c.mu.
func (c *Cluster) isDown(p *peer, now time.Time) bool {
	return now.Sub(p.lastSeen) > downAfter*c.o.Heartbeat
}

// Peer is another member as this node sees it.
type Peer struct {
	raftstore.Member
	Down  bool
	Since time.Time // time of the last response
}

// Peers returns the other members, sorted by name.
func (c *Cluster) Peers() []Peer {
	others := c.otherMembers()
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make([]Peer, 0, len(others))
	for _, m := range others {
		if m.Name == "" {
			continue // its member record has not been replicated yet
		}
		p := Peer{Member: m}
		if known := c.peers[m.ID]; known != nil {
			p.Down, p.Since = c.isDown(known, now), known.lastSeen
		}
		out = append(out, p)
	}
	return out
}

// isAlive reports whether a member has responded recently. Unlike !isDown, it requires at least one response.
func (c *Cluster) isAlive(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	return p != nil && p.state.Id != "" && !c.isDown(p, time.Now())
}

// silence returns how long a member has not responded.
func (c *Cluster) silence(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[id]; p != nil {
		return time.Since(p.lastSeen)
	}
	return 0
}

// homeBytes returns the memory that a home needs according to the last heartbeat of a node, if that has named it.
func (c *Cluster) homeBytes(node, home string) (bytes int64, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.peers[node]; p != nil && p.state.HomeBytes != nil {
		bytes, known = (*p.state.HomeBytes)[home]
	}
	return bytes, known
}

// mayBeStarting reports whether a member responds without being ready, or has not responded since this node started.
// The latter is common after a power failure.
func (c *Cluster) mayBeStarting(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.peers[id]
	switch {
	case c.isExcluded(id):
		return false
	case p == nil || p.state.Id == "":
		return true
	}
	return p.state.Boot == nil && !c.isDown(p, time.Now()) && c.peerDiskWait(p) < hungAfter
}

// State returns the response to a heartbeat or probe from the node with the ID caller.
func (c *Cluster) State(caller string) (api.PeerState, error) {
	s := c.store.Load()
	if s == nil || c.unreviewed.Load() {
		return api.PeerState{}, fmt.Errorf("%w: the node is starting", ErrUnavailable)
	}
	out := api.PeerState{
		Id: c.self, Name: c.o.Node, Address: c.address, Version: c.o.Version, Level: Level,
		Member: s.IsMember(), Empty: s.IsEmpty() && !c.rejoining.Load(), Applied: int64(s.AppliedIndex()),
	}
	if c.left.Load() && s.IsAlone() { // nobody may join it, or believe it about who is a member
		out.Member = false
	} else if l := s.Leader(); l != "" {
		out.Leader = &l
	}
	for _, m := range s.Members() {
		out.You = out.You || m.ID == caller
	}
	out.Recovered = c.hasLeftBehind(caller)
	service := c.o.Service()
	out.State = string(service.State)
	if len(service.Logins) > 0 {
		out.Logins = &service.Logins
	}
	if service.Listeners != nil {
		out.Listeners = &service.Listeners
	}
	if wait := c.diskWaitOf(c.self); wait > 0 {
		out.DiskWaitMs = new(wait.Milliseconds())
	}
	if r := c.replicator.Load(); r != nil && c.ready.Load() {
		out.HomeBytes, out.Capacity = new(r.measureHomes()), new(r.measureCapacity())
		out.DiskFull = r.hasFullCopy()
	}
	stale := c.isStale()
	out.Vacated = c.hasVacated()
	c.mu.Lock()
	defer c.mu.Unlock()
	out.Roll, out.Reaches = c.roster, new(c.reaches())
	if c.isFirstHand(time.Now()) {
		out.Aside = new(c.exclusions.nodes)
	}
	if len(c.loads) > 0 {
		out.Loading = new(maps.Clone(c.loads))
	}
	var exited []string
	for id, p := range c.peers {
		if p.exited {
			exited = append(exited, id)
		}
	}
	if exited != nil {
		out.Gone = &exited
	}
	// A stale node that lacks the current liveness table cannot serve its registry shards, so it must be marked down.
	epoch := s.View().Liveness().Epoch
	if c.ready.Load() && (!stale || epoch >= c.lease.epoch) {
		out.Boot = &c.boot
	}
	out.Marks = new(int64(epoch))
	if p := c.peers[caller]; p != nil {
		ms := time.Since(p.lastReady).Milliseconds() + 1
		out.HeardMs = &ms
	}
	return out, nil
}
