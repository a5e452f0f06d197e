package engine

// Conn.activity has these flags. The bits below them count the goroutines that are handling the connection's input, or its end.
const (
	inputCutOff     = 1 << (16 + iota) // a takeover has begun, so further input ends the connection
	inputInvalid                       // see Conn.TakeInvalid
	connFinished                       // the connection has ended, and no goroutine acts for it any more
	clientLeft                         // see Conn.markLeft
	willCancelled                      // a normal DISCONNECT waits in the backlog
	reportPostponed                    // the connection has ended, and its last handler has to call Conn.reportEnd

	activeHandlers = inputCutOff - 1
)

// beginHandling keeps c from finishing until endHandling, and returns c.activity. The caller checks c.ended afterward.
func (c *Conn) beginHandling() int32 { return c.activity.Add(1) }

// endHandling undoes beginHandling. No lock of a session or connection is held.
func (c *Conn) endHandling() {
	if c.activity.Add(-1)&activeHandlers == 0 && c.ended.Load() {
		c.finish()
	}
}

func (c *Conn) hasHandler() bool { return c.activity.Load()&activeHandlers != 0 }

// isIdle reports whether c has handled all the input that its driver had passed to it before the call.
func (c *Conn) isIdle() bool { return !c.hasHandler() && !c.hasPausedInput() }

// markLeft stops the deliveries to a client whose connection is known to end after its remaining input. Share groups pass over it, and
// nothing else changes. No lock is held.
func (c *Conn) markLeft(b *Batch) {
	c.mu.Lock()
	isNews := !c.hasLeft() && !c.closing && c.ofClient()
	if isNews {
		c.activity.Or(clientLeft)
		b.e.readAhead.left.Add(1)
	}
	hadDeliveries := c.ready
	c.mu.Unlock()
	if p := c.pause.Load(); p != nil && isNews {
		p.markEnded()
	}
	if isNews && hadDeliveries {
		c.session.updateMemberships(b)
	}
}

// markEnded notes that no input follows the backlog.
func (p *connPause) markEnded() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backlog.markEnded()
}

func (c *Conn) hasLeft() bool { return c.activity.Load()&clientLeft != 0 }

// takesDeliveries reports whether messages may be written to the output. c.mu is held.
func (c *Conn) takesDeliveries() bool { return c.ready && !c.dead && !c.hasLeft() }
