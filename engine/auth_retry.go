package engine

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/overload"
)

// This file handles a client that logs in again while its earlier attempt still waits in an auth pool. The broker does not
// always notice that a client has given up: the FIN can be lost, or can wait behind unread packets.

// loginAttempt identifies a login, so that its retry can be recognized.
type loginAttempt struct {
	clientID, username string
	password           [sha256.Size]byte // hashed, so that the time of a comparison reveals nothing
	replaceable        bool              // the client has a password or is authenticated, so its name alone cannot end the attempt
}

func (c *Conn) loginAttempt(step overload.Step) loginAttempt {
	r := &c.hs.req
	return loginAttempt{r.ClientID, r.Username, sha256.Sum256(r.Password), len(r.Password) > 0 || step > overload.Login}
}

// replaceEarlierAttempt refuses an overdue login that q repeats. That login would cost a call, only to be taken over. The
// credentials must be equal, so that nobody can end another client's attempt.
func (q *poolCall) replaceEarlierAttempt(b *Batch) {
	if !q.attempt.replaceable {
		return
	}
	earlier, _ := q.pool.Overdue(q.attempt.clientID, b.now).(*poolCall)
	if earlier == nil || earlier.attempt != q.attempt {
		return
	}
	if earlier.ticket.Cancel() {
		earlier.c.refuseReplaced(b)
	}
}

// isOvertaken reports whether a clearly later connection of the client has logged in first. A pool starts the calls of one
// client ID in order, but they can end in any order.
func (c *Conn) isOvertaken(clientID string) bool {
	current := c.l.e.connOf(clientID)
	return current != nil && current.requestedAt > c.requestedAt+int64(overload.LongWait)
}

// staleLogin is the wait for a login or a home node after which a client may have given up and connected to another node.
const staleLogin = time.Second

// isOvertaken is Conn.isOvertaken for a connection on the node that the claim cl names. If that node does not tell, the takeover
// proceeds as usual.
func (hm *homes) isOvertaken(ctx context.Context, a *claimRequest, cl Claim) bool {
	if a.conn == nil || cl.Lost {
		return false
	}
	waited := time.Duration(hm.e.time() - a.conn.requestedAt)
	if waited < staleLogin {
		return false
	}
	if cl.Holder == "" {
		return a.conn.isOvertaken(a.clientID)
	}
	ctx, cancel := context.WithTimeout(ctx, staleLogin)
	defer cancel()
	rival, err := hm.askRival(ctx, cl.Holder, rivalRequest{ClientID: a.clientID, Claimant: a.who})
	return err == nil && rival.Age > 0 && rival.Age < waited
}

func (c *Conn) refuseReplaced(b *Batch) Next {
	c.hs.why = replacedLoginText
	return c.refuse(b, packet.ServerUnavailable)
}

const replacedLoginText = "the client connected again while this login was waiting"
