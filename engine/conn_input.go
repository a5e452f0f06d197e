package engine

// Conn.activity has these flags. The bits below them count the goroutines that are handling the connection's input, or its end.
const (
	inputOffloaded = 1 << (16 + iota) // a message has been offloaded at some time
	inputClosed                       // the driver has called Closed, and the last of those goroutines ends the connection
	inputCutOff                       // a takeover has begun, so further input ends the connection
	inputInvalid                      // see Conn.TakeInvalid
	connFinished                      // the connection has ended, and no goroutine acts for it any more
	clientLeft                        // see Conn.markLeft
	pauseWatched                      // the connection has a pauseWatch
	holdEnded                         // a timed hold has ended since the last check of that watch

	activeHandlers = inputOffloaded - 1
)

// beginHandling keeps c from finishing until endHandling, and returns c.activity. The caller checks c.ended afterward.
func (c *Conn) beginHandling() int32 { return c.activity.Add(1) }

// endHandling undoes beginHandling. No lock of a session or connection is held.
func (c *Conn) endHandling() {
	switch state := c.activity.Add(-1); {
	case state&activeHandlers != 0:
	case c.ended.Load():
		c.finish()
	case state&inputClosed != 0 && !c.suspended.Load():
		c.End(ReasonClosed, "")
	}
}

func (c *Conn) hasHandler() bool { return c.activity.Load()&activeHandlers != 0 }

// isIdle reports whether c has handled all the input that its driver had passed to it before the call.
func (c *Conn) isIdle() bool { return !c.hasHandler() && !c.suspended.Load() }

// postponeClose reports whether c is still handling input behind an offloaded message. It then ends when that is done.
func (c *Conn) postponeClose() bool {
	if c.activity.Load()&inputOffloaded == 0 {
		return false
	}
	c.activity.Or(inputClosed)
	return !c.isIdle()
}
