package engine

import (
	"context"
	"time"
)

// maxLoginHold is how long a CONNECT waits for the end of a hold. It is below the ten seconds after which many clients give up.
const maxLoginHold = 8 * time.Second

// HoldLogins makes each CONNECT wait for some seconds, or until the hold is turned off, before [Engine.RefuseClients] applies to it. It is
// for a refusal that is expected to end soon. Calls must not overlap.
func (e *Engine) HoldLogins(on bool) {
	if on {
		e.loginHold.CompareAndSwap(nil, new(make(chan struct{})))
	} else if released := e.loginHold.Swap(nil); released != nil {
		close(*released)
	}
}

// awaitRelease continues a login when released is closed, or after maxLoginHold. hs.connect must not point into the read buffer.
func (c *Conn) awaitRelease(hs *handshake, released <-chan struct{}) Next {
	return c.runBlocking(nil, func(ctx context.Context) func(*Batch) Next {
		select {
		case <-released:
		case <-time.After(maxLoginHold):
		case <-ctx.Done():
			return c.refuseShuttingDown
		}
		return func(b *Batch) Next {
			hs.waited = true
			hs.fillRequest(c) // new users may have ended anonymous access
			return c.beginLogin(b, hs)
		}
	})
}
