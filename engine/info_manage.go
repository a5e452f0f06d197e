package engine

import (
	"context"
	"fmt"
	"runtime"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// Kick disconnects a client and publishes its will. A persistent session is kept. When Kick returns, the client is no
// longer listed. The error wraps [ErrNotFound].
func (e *Engine) Kick(id string) error {
	c := e.connOf(id)
	if c == nil {
		return fmt.Errorf("kick %q: %w", id, ErrNotFound)
	}
	b := e.borrowBatch()
	defer b.release()
	c.end(b, ending{reason: ReasonKicked, code: packet.AdministrativeAction})
	return nil
}

// DropSession ends a session and disconnects its client. The error wraps [ErrNotFound], also if the session moves to another node first.
// If the node has accepted the client without a quorum, it ends the session but returns an error that
// wraps [ErrNoQuorum], because another node may have an earlier session of the client.
func (e *Engine) DropSession(id string) error { return e.dropSession(id, ReasonSessionEnded) }

// KickAndDrop is [Engine.Kick] and [Engine.DropSession] in one step, so that the client cannot resume its session in between.
func (e *Engine) KickAndDrop(id string) error { return e.dropSession(id, ReasonKicked) }

func (e *Engine) dropSession(id, reason string) error {
	b := e.borrowBatch()
	defer b.release()
	// An uncommitted session is only a copy of one that its old home may still have.
	for s := e.sessionOf(id); s != nil && !s.isUncommitted() && !e.halted.Load(); runtime.Gosched() {
		mayHaveRival := false
		if c := s.conn.Load(); c != nil {
			mayHaveRival = e.cluster.unclaimed.has(id, c)
			c.end(b, ending{reason: reason, code: packet.AdministrativeAction, endSession: true})
		}
		e.drop(b, s, ReasonSessionEnded)
		st := s.status()
		if st.isStub() {
			break
		}
		if st.dead && mayHaveRival {
			return fmt.Errorf("drop session %q: another node may have an earlier session of the client: %w", id, ErrNoQuorum)
		}
		if st.dead {
			return nil
		}
		// The client has just connected, or another goroutine is ending its connection.
	}
	return fmt.Errorf("drop session %q: %w", id, ErrNotFound)
}

// PinSession keeps the session of a client ID from moving between nodes until release is called, but for 15 seconds at most. The
// client cannot connect meanwhile. known reports whether the cluster's registry has a session for it on a node that is up.
func (e *Engine) PinSession(ctx context.Context, id string) (known bool, release func(), err error) {
	var cl Claim
	if h := e.homes.registry(); h != nil {
		ctx, cancel := context.WithTimeout(ctx, claimTimeout)
		defer cancel()
		if cl, err = h.Claim(ctx, id, false); err != nil {
			return false, nil, fmt.Errorf("claim client ID %q: %w", id, err)
		}
	}
	return cl.Held != (Fence{}) && !cl.Lost, func() { e.homes.settle(id, cl.Fence, nil, false) }, nil
}

// Subscribe adds a subscription to a connected or offline session, and delivers the matching retained messages. It
// bypasses Hooks.Subscribe, and the access rules until they change (see ReviseAccess) or another user resumes the session. x.Filter may
// start with $share/ or $queue/. The error wraps [ErrNotFound], [ErrBadTopic] or [ErrQuota].
func (e *Engine) Subscribe(id string, x Subscription) error { return e.subscribe(id, x, true) }

// SubscribeAsClient is like Subscribe, for a plugin that has checked the access rules itself or uses ExemptSubscriptions. Each login of the
// client checks the subscription like its own.
func (e *Engine) SubscribeAsClient(id string, x Subscription) error { return e.subscribe(id, x, false) }

func (e *Engine) subscribe(id string, x Subscription, isAssigned bool) error {
	if x.Share == "" {
		group, filter, _, ok := topic.ParseShare(x.Filter)
		if !ok {
			return fmt.Errorf("subscribe %q to %q: %w", id, x.Filter, ErrBadTopic)
		}
		x.Share, x.Filter = group, filter
	}
	bare, _ := topic.CutLocal(x.Filter)
	if !topic.ValidFilter(bare) || !x.QoS.Valid() || x.RetainHandling > 2 || x.ID > packet.MaxSubscriptionID {
		return fmt.Errorf("subscribe %q to %q: %w", id, x.Filter, ErrBadTopic)
	}
	if _, _, isReplay := topic.CutReplay(bare); isReplay {
		return fmt.Errorf("subscribe %q to %q: %w: only the client itself can start a replay", id, x.Filter, ErrBadTopic)
	}
	s := e.sessionOf(id)
	if s == nil {
		return fmt.Errorf("subscribe %q: %w", id, ErrNotFound)
	}
	mountpoint, known := s.knownMountpoint()
	if t := e.tenants.of(id); t != nil && !known {
		mountpoint = t.topics
	}
	if !isMounted(mountpoint, x.Filter) {
		return fmt.Errorf("subscribe %q to %q: %w: the filter must begin with the client's mountpoint %q", id, x.Filter, ErrBadTopic, mountpoint)
	}
	if !s.policy().nameFits(strings.Replace(x.Filter, mountpoint, "", 1)) {
		return fmt.Errorf("subscribe %q to %q: %w: the filter exceeds a limit of the client's zone", id, x.Filter, ErrBadTopic)
	}
	b := e.borrowBatch()
	defer b.release()
	u := newSub(s, x)
	u.assigned = isAssigned
	switch _, code := u.s.subscribe(b, nil, u, nil); {
	case code == packet.QuotaExceeded:
		return fmt.Errorf("subscribe %q: %w", id, ErrQuota)
	case code == packet.ServerBusy:
		return fmt.Errorf("subscribe %q: %s: %w", id, subackRefusal, code)
	case code.Failed(): // the session has ended in the meantime
		return fmt.Errorf("subscribe %q: %w", id, ErrNotFound)
	}
	e.sessions.indexSubs(s)
	s.feed(b)
	return nil
}

// Unsubscribe removes a subscription from a session. It is not an error if the subscription does not exist. The error
// wraps [ErrNotFound] or [ErrBadTopic].
func (e *Engine) Unsubscribe(id, filter string) error {
	group, bare, _, ok := topic.ParseShare(filter)
	if !ok {
		return fmt.Errorf("unsubscribe %q from %q: %w", id, filter, ErrBadTopic)
	}
	s := e.sessionOf(id)
	if s == nil {
		return fmt.Errorf("unsubscribe %q: %w", id, ErrNotFound)
	}
	b := e.borrowBatch()
	defer b.release()
	if s.cutSub(b, Subscription{Filter: bare, Share: group}.Name()) {
		e.sessions.indexSubs(s)
	}
	return nil
}
