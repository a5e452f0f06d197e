package engine

import (
	"crypto/sha256"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// This file handles a client that logs in again while its earlier attempt still waits in an auth pool. The broker does not
// always notice that a client has given up: the FIN can be lost, or can wait behind unread packets.

// loginAttempt identifies a login, so that its retry can be recognized.
type loginAttempt struct {
	clientID, username string
	password           [sha256.Size]byte // hashed, so that the time of a comparison reveals nothing
	// replaceable means that the client has a password, and has sent no message together with its CONNECT.
	replaceable bool
}

func (c *Conn) loginAttempt() loginAttempt {
	r := &c.hs.req
	return loginAttempt{r.ClientID, r.Username, sha256.Sum256(r.Password), len(r.Password) > 0 && !startsWithPublish(c.tail)}
}

func startsWithPublish(input []byte) bool {
	return len(input) > 0 && packet.Type(input[0]>>4) == packet.TypePublish
}

// replaceEarlierAttempt refuses an overdue login that q repeats. That login would cost a call, only to be taken over. The
// credentials must be equal, so that nobody can end another client's attempt.
func (q *poolCall) replaceEarlierAttempt(b *Batch) {
	if !q.attempt.replaceable {
		return
	}
	earlier, _ := q.pool.Overdue(q.attempt.clientID, b.now).(*poolCall)
	if earlier == nil || earlier.attempt != q.attempt || b.e.suspended.hasPublished(earlier.c) {
		return
	}
	if earlier.ticket.Cancel() {
		earlier.c.refuseReplaced(b)
	}
}

// hasPublished reports whether c has sent a message during its suspension.
func (p *suspensions) hasPublished(c *Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	q := p.of[c]
	return q != nil && startsWithPublish(q.in)
}

// isOvertaken reports whether a clearly later connection of the client has logged in first. A pool starts the calls of one
// client ID in order, but they can end in any order.
func (c *Conn) isOvertaken(clientID string) bool {
	current := c.l.e.connOf(clientID)
	return current != nil && current.requestedAt > c.requestedAt+int64(overload.LongWait)
}

func (c *Conn) refuseReplaced(b *Batch) Next {
	c.hs.why = "the client connected again while this login was waiting"
	return c.refuse(b, packet.ServerUnavailable)
}
