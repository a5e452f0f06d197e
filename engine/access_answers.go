package engine

import (
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// A session that was restored or has moved here has no answers from the ACL sources. Its client is admitted, and its messages wait
// while this file fetches the answers in the background.

// A missingAnswer is a query that a gate waits for.
type missingAnswer struct {
	source *source
	sub    *sub   // for a TopicSource
	filter string // likewise
}

// fetchAnswers queries the sources until the gate of the session no longer waits, and then continues the deliveries. The session's
// subMu is held.
func (c *Conn) fetchAnswers() {
	if c.fetchesAnswers {
		return
	}
	e, s := c.l.e, c.session
	c.fetchesAnswers = e.workers.start(func() {
		for backoff := minBackoff; e.ctx.Err() == nil && !e.closing.Load(); {
			s.subMu.Lock()
			g := s.gate.Load()
			waits := g.isWaiting() && s.conn.Load() == c
			c.fetchesAnswers = waits
			s.subMu.Unlock()
			if !waits {
				c.Do(func(b *Batch) { s.pump(b, c) })
				return
			}
			if !c.fetchMissing(g) {
				periodic.Sleep(e.ctx, backoff)
				backoff = min(2*backoff, maxBackoff)
			}
			s.updateGate()
		}
	})
}

// fetchMissing gives the session the answers that g waits for. It returns false at the first failure.
func (c *Conn) fetchMissing(g *gate) bool {
	s := c.session
	fetched := map[*source]bool{}
	for _, m := range g.missing {
		if fetched[m.source] {
			continue
		}
		fetched[m.source] = m.source.rules != nil
		h := c.askOnce(g.chain.client, m)
		if h == nil || len(h.rules)+len(h.verdicts) == 0 {
			return false
		}
		s.subMu.Lock()
		switch {
		case s.conn.Load() != c:
		case len(h.rules) > 0:
			s.answersFor(c).keepRules(h.rules[0])
		case s.subs.get(m.sub.name) == m.sub:
			s.answersFor(c).keepVerdict(m.sub.name, h.verdicts[0])
		}
		s.subMu.Unlock()
	}
	return true
}

// askOnce makes one attempt to get the answer m, and returns what it has recorded, or nil. The engine makes few such attempts at
// a time, so that they leave room in the auth pools for the clients' packets.
func (c *Conn) askOnce(client *ClientInfo, m missingAnswer) *clientAccess {
	e := c.l.e
	v := &e.revocation
	v.makeTurns.Do(func() { v.turns = make(chan struct{}, recheckLookups) })
	select {
	case v.turns <- struct{}{}:
		defer func() { <-v.turns }()
	case <-e.ctx.Done():
		return nil
	}
	if c.ended.Load() {
		return nil
	}
	q := &aclLookup{source: m.source, client: *client, key: newACLKey(m.filter, ActionSubscribe), since: e.time(), once: true}
	if m.sub != nil {
		q.key.options = optionsOf(m.sub.QoS, false)
	}
	var cache atomic.Pointer[aclCache]
	done := make(chan struct{})
	c.Do(func(b *Batch) { q.runDetached(b, &cache, func(*Batch) { close(done) }) })
	select {
	case <-done:
		_, h := accessOf(&cache)
		return h
	case <-e.ctx.Done():
		return nil
	}
}

// restoreGates applies the last answers of a source that has been added again. A gate may have been rebuilt without them meanwhile.
func (e *Engine) restoreGates() {
	e.eachClientSession(e.ctx, func(s *Session) {
		s.subMu.Lock()
		defer s.subMu.Unlock()
		if s.answers != nil {
			s.rebuildGate(nil, false)
		}
	})
}
