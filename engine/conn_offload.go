package engine

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// manyFilters is how many filters of one packet, or of a session that ends, the driver of a connection goes through
// itself: some milliseconds. For more of them there is a goroutine, so that the other connections of the driver do not
// wait.
const manyFilters = 1000

// offload has work, which handles the packet in hand, done on a goroutine of its own. The connection is not read
// meanwhile.
func (c *Conn) offload(work func(*Batch) Next) Next {
	hs := c.hs
	if hs == nil {
		c.hs = &handshake{}
	}
	c.hs.work = func(context.Context) func(*Batch) Next {
		return func(b *Batch) Next {
			c.hs = hs
			b.staged = 0
			return work(b)
		}
	}
	return Hold
}

// refuseWork ends a connection whose work cannot be started any more.
func (c *Conn) refuseWork(b *Batch) Next {
	if c.session == nil {
		return c.refuse(b, packet.ServerShuttingDown)
	}
	c.end(b, ending{reason: ReasonShutdown, code: packet.ServerShuttingDown})
	return Stop
}
