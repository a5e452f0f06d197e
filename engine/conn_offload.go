package engine

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// manyFilters is the largest number of topic filters, in one packet or one ending session, that is processed on the
// driver's goroutine. That takes a few milliseconds. Larger sets get their own goroutine, so that they do not delay the
// driver's other connections.
const manyFilters = 1000

// offload arranges for work to finish handling the current packet on a separate goroutine. The connection is not read
// meanwhile.
func (c *Conn) offload(work func(*Batch) Next) Next {
	hs := c.hs
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.work = func(context.Context) func(*Batch) Next {
		return func(b *Batch) Next {
			c.hs = hs
			return work(b)
		}
	}
	return Hold
}

// refuseShuttingDown ends a connection whose blocking call cannot start because the engine is closing.
func (c *Conn) refuseShuttingDown(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerShuttingDown)
	}
	c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown})
	return Stop
}
