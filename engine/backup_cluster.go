package engine

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// This file has the steps of a backup or a restore that wait for other nodes; see backup_hold.go.

// lockForDepartures waits until there is no hold, and returns with all publish locks held unless ctx ends first.
func (m *moves) lockForDepartures(ctx context.Context) error {
	for {
		m.lockPublications()
		h := m.e.hold.Load()
		if h == nil {
			return nil
		}
		m.unlockPublications()
		select {
		case <-h.released:
		case <-ctx.Done():
			return fmt.Errorf("%w: a backup is in progress", errMove)
		}
	}
}

// PeerError reports that the wait for another node has ended too early.
type PeerError struct {
	Peer string // ID of that node
	Move bool   // a session's move was unfinished, as opposed to the delivery of messages
}

func (p *PeerError) Error() string {
	if p.Move {
		return "a session is still moving to or from node " + p.Peer
	}
	return "messages are still queued for node " + p.Peer
}

// FlushLinks waits until the peers have received the QoS 1 and 2 messages that are queued for them now. If ctx ends
// first, the error is a [*PeerError].
func (e *Engine) FlushLinks(ctx context.Context, peers []string) error {
	links := e.links.sessions()
	last := make([]uint64, len(links))
	for i, s := range links {
		last[i] = s.status().newest
	}
	for i, s := range links {
		peer := strings.TrimPrefix(s.clientID, LinkPrefix)
		delivered := func() (yes bool) {
			e.HurryLinks()
			s.view(func(v sessionView) { yes = v.hasEnded() || v.hasDelivered(last[i]) })
			return yes
		}
		if slices.Contains(peers, peer) && !pollUntil(ctx, delivered) {
			return &PeerError{Peer: peer}
		}
	}
	return nil
}

// AwaitDepartures waits until the new homes of the sessions that have left know that they own them. If ctx ends first,
// the error is a [*PeerError].
func (h *BackupHold) AwaitDepartures(ctx context.Context, peers []string) error {
	for _, s := range h.e.moves.allStubs() {
		out := s.moving.Load().out
		// The new home makes its cut when it commits the arrival.
		confirmed := func() bool { return out.passed.Load()&out.bitOf(out.to) != 0 || s.status().dead }
		if slices.Contains(peers, out.to) && !pollUntil(ctx, confirmed) {
			return &PeerError{Peer: out.to, Move: true}
		}
	}
	return nil
}

// AwaitArrivals waits until the sessions that have moved here have everything that their old homes had to forward. Call
// it after AwaitDepartures has returned on all nodes. If ctx ends first, the error is a [*PeerError].
func (h *BackupHold) AwaitArrivals(ctx context.Context, peers []string) error {
	for _, s := range h.e.moves.arrivals() {
		mv := s.moving.Load()
		if mv == nil || mv.in == nil || !mv.in.committed.Load() || !slices.Contains(peers, mv.in.from) {
			continue
		}
		wanted := uint64(0)
		for _, peer := range peers {
			wanted |= mv.in.bitOf(peer)
		}
		if !pollUntil(ctx, func() bool { return mv.in.drained.Load()&wanted == wanted || s.status().dead }) {
			return &PeerError{Peer: mv.in.from, Move: true}
		}
	}
	return nil
}

// AwaitRoutes waits until the peers know the subscriptions that have been restored. If ctx ends first, the error is a
// [*PeerError].
func (r *Restore) AwaitRoutes(ctx context.Context, peers []string) error {
	l, version := &r.e.links, r.e.links.routeVersion()
	for _, peer := range peers {
		knows := func() bool {
			return slices.ContainsFunc(l.connected(), func(c *Conn) bool { return c.link.peer == peer && c.link.routes.Status().Has(version) })
		}
		if peer != r.e.id && !pollUntil(ctx, knows) {
			return &PeerError{Peer: peer}
		}
	}
	return nil
}
