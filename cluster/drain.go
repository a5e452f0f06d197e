package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

const (
	drainInterval = 200 * time.Millisecond // between two rounds
	// outboxGrace is how long a drain waits for web hooks and bridges that deliver nothing. Their queues cannot move to
	// another node, but they stay on disk.
	outboxGrace = 5 * time.Second
)

// A Drain moves the sessions of this node to the other nodes. Its methods may be called concurrently.
type Drain struct {
	c      *Cluster
	home   *Home
	engine *engine.Engine

	isEvacuating atomic.Bool // see EvacuateFullDisk

	mu    sync.Mutex
	stop  context.CancelFunc // nil unless a drain is running
	ended chan struct{}      // closed when that drain has stopped
	state api.ClusterDrain
}

// NewDrain returns the drain of the home. It does nothing until it is started.
func (h *Home) NewDrain() *Drain { return &Drain{c: h.c, home: h, engine: h.o.Engine} }

// Status returns the progress of the running drain, or nil if there is none.
func (d *Drain) Status() *api.ClusterDrain {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stop == nil {
		return nil
	}
	return new(d.state)
}

// Start rejects new clients and moves all sessions in the background, until Stop is called. It returns [ErrRefused] if
// the cluster has no other node. Sessions stay while no other node can take them.
func (d *Drain) Start() error {
	if len(d.c.Peers()) == 0 {
		return fmt.Errorf("%w: the node is not in a cluster with other nodes, so none can take its sessions; stop it instead", ErrRefused)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stop != nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	d.stop, d.ended, d.state = stop, ended, d.Remaining()
	d.state.Since, d.state.Done = time.Now(), false
	d.c.log.Info("drain started", "sessions", d.state.Sessions)
	go func() {
		defer close(ended)
		d.run(ctx)
	}()
	return nil
}

// Stop ends the running drain, if any, and accepts clients again.
func (d *Drain) Stop() {
	d.mu.Lock()
	stop, ended := d.stop, d.ended
	d.mu.Unlock()
	if stop == nil {
		return
	}
	stop()
	<-ended
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ended == ended && d.stop != nil {
		d.stop = nil
		d.c.log.Info("drain stopped")
	}
}

// run continues after the node is empty, because a client that was connecting at the start may get a session later.
func (d *Drain) run(ctx context.Context) {
	d.engine.Drain(true)
	defer d.engine.Drain(false)
	defer d.engine.GiveDelayed("")
	shortestOutbox, progressed, idle := d.outboxLength(), time.Now(), false
	defer func() {
		if idle {
			d.engine.Streams().AnnounceIdle(context.WithoutCancel(ctx), false)
		}
	}()
	for {
		d.engine.GiveDelayed(d.delayedTarget())
		_, err := d.moveSessions(ctx, d.engine.RedirectClients)
		if ctx.Err() != nil {
			return
		}
		if n := d.outboxLength(); n < shortestOutbox {
			shortestOutbox, progressed = n, time.Now()
		}
		s := d.remaining(time.Since(progressed) < outboxGrace)
		if err != nil && !s.Done {
			s.Note = new(err.Error())
		}
		if s.Done && !idle { // first, because the node may leave as soon as the drain is complete
			idle = true
			d.engine.Streams().AnnounceIdle(ctx, true)
		}
		d.mu.Lock()
		s.Since = d.state.Since
		if s.Done && !d.state.Done {
			d.c.log.Info("drain complete", "took", time.Since(s.Since).Round(time.Millisecond))
		}
		d.state = s
		d.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainInterval):
		}
	}
}

// HandOver prepares a graceful shutdown. It moves the streams to the other nodes, so that they continue to record. It then
// disconnects the clients and moves their sessions, so that they can resume at once instead of waiting for this node. Offline
// sessions stay, because nobody waits for them. So does anything that has not moved when ctx ends. The engine accepts no clients
// afterwards.
//
// A move cannot complete without all other nodes, so the handover is skipped or ends early if one of them is down.
func (d *Drain) HandOver(ctx context.Context) {
	if !d.allLinksUp() {
		if len(d.c.Peers()) > 0 {
			d.c.log.Info("sessions and streams are not handed over, because another node is unreachable")
			d.disconnectAll(ctx)
		}
		return
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		if pollWhile(ctx, d.allLinksUp) == nil {
			cancel(errors.New("another node has become unreachable"))
		}
	})

	began := time.Now()
	d.engine.Drain(true)
	streams := d.moveStreams(ctx)
	moved, err := d.moveSessions(ctx, d.engine.DisconnectForShutdown)
	if err != nil {
		d.c.log.Warn("some sessions were not handed over; their clients can resume them when this node is back",
			"moved", moved, "err", cmp.Or(context.Cause(ctx), err))
	}
	if moved+streams == 0 && len(d.engine.Streams().Definitions()) == 0 {
		return
	}
	// A moved session holds back new messages until those that were routed through this node have arrived.
	if cause := pollWhile(ctx, d.isForwarding); cause != nil {
		d.c.log.Warn("forwarding to other nodes has not finished; moved sessions may get no messages until this node is back", "err", cause)
		return
	}
	d.engine.Streams().AnnounceIdle(ctx, true)
	if cause := pollWhile(ctx, func() bool { return streams > 0 && d.engine.Backlog().Stats().Lent > 0 }); cause != nil {
		d.c.log.Warn("copying streams to other nodes has not finished; their older messages are unavailable until this node is back", "err", cause)
	}
	if err == nil && moved+streams > 0 {
		d.c.log.Info("sessions handed over", "moved", moved, "streams", streams, "took", time.Since(began).Round(time.Millisecond))
	}
}

// disconnectAll disconnects the clients while the links are still open, so that their wills reach the nodes that are up.
func (d *Drain) disconnectAll(ctx context.Context) {
	d.engine.Drain(true)
	for from := ""; ; {
		_, next, err := d.engine.DisconnectForShutdown(ctx, from)
		if from = next; next == "" || err != nil { // Engine.Close disconnects the rest
			return
		}
	}
}

// streamMoveRounds is how often a shutdown offers a stream to each node. A move fails if the stream changes meanwhile, but
// also whenever the other nodes are stopping too.
const streamMoveRounds = 3

// moveStreams moves each stream to the node that has the fewest, and returns how many have moved.
func (d *Drain) moveStreams(ctx context.Context) (moved int) {
	var left []string
	for _, s := range d.engine.Streams().Local() {
		left = append(left, s.Name)
	}
	if len(left) == 0 {
		return 0
	}
	all, _ := d.engine.Streams().List(ctx) // an incomplete list only makes the spread less even
	counts := map[string]int{}
	for _, s := range all {
		counts[s.Home]++
	}
	failure := errNoTargets
	adopts := func(target, name string) bool {
		_, err := d.distribute(ctx, []string{engine.StreamClientID(name)}, []string{target})
		if err != nil {
			failure = err
			return false
		}
		counts[target]++
		moved++
		return true
	}
	for round := 0; round < streamMoveRounds && len(left) > 0; round++ {
		resume := time.Now().Add(time.Duration(round) * drainInterval)
		_ = pollWhile(ctx, func() bool { return time.Now().Before(resume) }) // the calls report the end of ctx
		left = slices.DeleteFunc(left, func(name string) bool {
			targets := d.targets()
			slices.SortStableFunc(targets, func(a, b string) int { return cmp.Compare(counts[a], counts[b]) })
			return slices.ContainsFunc(targets, func(target string) bool { return adopts(target, name) })
		})
	}
	if len(left) > 0 {
		d.c.log.Warn("some streams were not handed over; they record no QoS 0 messages until this node is back",
			"streams", strings.Join(left, ","), "err", cmp.Or(context.Cause(ctx), failure))
	}
	return moved
}

// pollWhile waits until cond is false. If ctx ends first, it returns the cause.
func pollWhile(ctx context.Context, cond func() bool) error {
	for cond() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil
}

func (d *Drain) allLinksUp() bool {
	peers, links := d.c.Peers(), d.engine.Links()
	for _, id := range d.c.store.Load().HomeIDs() {
		if id != d.home.o.ID && !slices.ContainsFunc(links, func(l engine.LinkInfo) bool { return l.Peer == id && l.Up }) {
			return false
		}
	}
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p Peer) bool { return p.Down }) && d.c.HasLiveness()
}

// isForwarding reports whether messages are still passing through this node on their way to others, and hurries them.
func (d *Drain) isForwarding() bool {
	d.engine.HurryLinks()
	arriving, stubs := d.engine.Moves()
	return arriving+stubs > 0 || slices.ContainsFunc(d.engine.Links(), func(l engine.LinkInfo) bool { return l.Queue > 0 })
}

// targets returns the IDs of the homes that can adopt sessions. Replicated sessions go only to replicated homes, unless
// there are none.
func (d *Drain) targets() (ids []string) {
	var nodes []string
	if d.home.guest {
		nodes = append(nodes, d.c.self)
	}
	for _, p := range d.c.Peers() {
		if !p.Down {
			nodes = append(nodes, p.ID)
		}
	}
	v := d.c.store.Load().View()
	var replicated []string
	for _, node := range slices.DeleteFunc(nodes, d.c.IsTiebreaker) {
		if id := v.HomeOf(node); id != "" && id != d.home.o.ID {
			ids = append(ids, id)
			if row, _ := v.Home(id); row.Replicated() {
				replicated = append(replicated, id)
			}
		}
	}
	if row, _ := v.Home(d.home.o.ID); row.Replicated() && len(replicated) > 0 {
		return replicated
	}
	return ids
}

// delayedTarget returns the ID of the node that gets the delayed messages, or "".
func (d *Drain) delayedTarget() string {
	if targets := d.targets(); len(targets) > 0 {
		return targets[0]
	}
	return ""
}

func (d *Drain) outboxLength() (n int) {
	for _, o := range d.engine.Outboxes() {
		n += o.Info().Len
	}
	return n
}

// Remaining returns what would be lost if this node never came back.
func (d *Drain) Remaining() api.ClusterDrain { return d.remaining(true) }

// remaining is Remaining, except that queued events of web hooks and bridges prevent Done only if awaitOutboxes is set.
func (d *Drain) remaining(awaitOutboxes bool) (s api.ClusterDrain) {
	held := d.engine.GuestStatus()
	s.Sessions = held.Sessions
	_, forNodes := d.engine.Moves()
	s.Delayed, _ = d.engine.Delayed()
	wills := held.Connections // taken over from a lost node and not yet published
	forNodes += held.Messages
	outbound := d.outboxLength()
	s.Messages = forNodes + outbound + wills
	var down []string
	for _, p := range d.c.Peers() {
		if p.Down {
			down = append(down, p.Name)
		}
	}
	switch {
	case forNodes > 0 && len(down) > 0:
		s.Note = new("messages are queued for nodes that are down: " + strings.Join(down, ", "))
	case d.engine.Backlog().Stats().Lent > 0:
		s.Note = new(cmp.Or(d.home.describeMissingRoom(), "other nodes are copying long queues"))
	case outbound > 0:
		s.Note = new(fmt.Sprintf("%d messages for web hooks or bridges stay on this node until their receivers accept them "+
			"(see lacewing ctl webhook list and lacewing ctl bridges list)", outbound))
	}
	s.Done = s.Sessions+forNodes+wills == 0 && (outbound == 0 || !awaitOutboxes) && s.Delayed == 0
	return s
}
