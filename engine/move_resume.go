package engine

import "github.com/lacewing-mqtt/lacewing/engine/internal/linkproto"

// This file converts move state to and from its stored form, and resumes moves after a restart. See design/MOVE.md.

// records returns the stored form of m.
func (m *moving) records() (a *StoredArrival, d *StoredDeparture) {
	if in := m.in; in != nil {
		a = &StoredArrival{
			From: in.from, Token: in.token, Fence: in.fence, Nodes: in.nodes, Self: in.self, Base: in.base, Sure: in.committed.Load(),
			Marked: in.direct.Load(), Done: in.drained.Load(), Later: in.deferredCuts.Load(), Open: in.open, Free: in.orderAbandoned,
		}
	}
	if out := m.out; out != nil {
		d = &StoredDeparture{To: out.to, Token: out.token, Nodes: out.nodes, Self: out.self, Was: out.oldNumber, Passed: out.passed.Load()}
	}
	return a, d
}

// addRestored registers the arrival and the departure of the restored session s, if it has them.
func (m *moves) addRestored(s *Session) {
	mv := s.moving.Load()
	if mv != nil && mv.in != nil {
		m.addArrival(mv.in.token, s)
	}
	if mv != nil && mv.out != nil {
		m.addStub(mv.out.token, s)
	}
}

// resume continues the moves that a restart has interrupted. It runs before any client can publish.
func (m *moves) resume(b *Batch) {
	m.chargeRestored()
	stubs := m.allStubs()
	for _, s := range stubs {
		out := s.moving.Load().out
		out.link = m.e.links.sessionOf(out.to)
		s.pruneStub(b)
	}
	b.cutDepartures(stubs)
	for _, s := range stubs {
		mv := s.moving.Load()
		if mv.out.link == nil {
			m.endStub(b, s)
			continue
		}
		s.edit(b, func(q sessionEdit) {
			mv.dropForwarded(q)
			q.releaseHeldBack()
		})
		m.noteCutPassed(b, s, mv.out, 0)
	}
	list := m.arrivals()
	for _, s := range list {
		// Repeat this node's cut. If the earlier marker was not committed, no later message was either. If it was, the
		// old home ignores the second one.
		if mv := s.moving.Load(); mv.in.committed.Load() {
			b.sendMarker(mv.in.token, m.e.links.sessionOf(mv.in.from))
			m.cutsPending.Store(true)
		}
		m.advanceArrival(b, s) // the last report may have been committed without its consequences
	}
	if len(list) > 0 {
		m.on.Store(true)
	}
}

// dropForwarded removes the held-back deliveries of a restored stub that are already in the link's queue. A crash in
// forwardHeldBack can leave a delivery in both places.
func (m *moving) dropForwarded(stub sessionEdit) {
	if m.in == nil || !m.in.hasHeldBack() {
		return
	}
	forwarded := map[*refMessage]bool{}
	m.out.link.view(func(link sessionView) {
		for p := range link.front {
			if p.Group != nil && linkproto.IsTransferOf(groupOf(p).control, m.out.token) {
				forwarded[p.Msg] = true
			}
		}
	})
	stub.dropHeldBack(func(p *slot) bool { return forwarded[p.Msg] })
}
