package engine

// earlyFlush is the output of one connection, bytes, that is written before the round ends, so that a round over many
// publishers does not fill the output of a subscriber that keeps up.
const earlyFlush = 128 << 10

// touch remembers that c has output for the Flush of b. c.mu is held.
func (c *Conn) touch(b *Batch) {
	if !c.touched {
		c.touched = true
		b.touched = append(b.touched, c)
	}
}

// send queues an encoded packet that is not dropped at any limit: whoever asks for more such packets than it takes
// is not read any more. It goes behind what waits for the store.
func (c *Conn) send(b *Batch, p []byte) { c.sendAt(b, 0, p) }

// queue puts an encoded packet into the output. c.mu is held.
func (c *Conn) queue(b *Batch, p []byte) { c.queueMany(b, p, 1) }

// queueMany is queue for n packets. c.mu is held.
func (c *Conn) queueMany(b *Batch, p []byte, n int) {
	if c.dead {
		return
	}
	if c.out == nil {
		c.out = newOutput()
	}
	c.out.write(p)
	c.sent.packets += int64(n)
	if c.ofClient() {
		b.counts[PacketsSent] += int64(n)
	}
	c.touch(b)
}

// flush writes what waits, unless somebody else does or the carrier is full. No lock is held.
func (c *Conn) flush(b *Batch) {
	c.mu.Lock()
	c.touched = false
	if c.writing || c.blocked && !c.closing {
		c.mu.Unlock()
		return
	}
	for c.out != nil && c.out.size > 0 && !c.dead && !c.blocked {
		c.writing, c.room = true, false
		vec := append(b.vec[:0], c.out.bufs[c.out.head:]...)
		size := c.out.size
		c.mu.Unlock()
		n, err := c.t.Write(vec)
		clear(vec)
		b.vec = vec[:0]
		if c.ofClient() {
			b.counts[BytesSent] += int64(n)
		}
		c.mu.Lock()
		c.writing = false
		c.sent.bytes += int64(n)
		c.out.consume(n)
		switch {
		case err != nil: // the driver will call Closed
			c.dead = true
		case n < size:
			c.blocked = !c.room // Writable may have come before Write returned
		}
	}
	if c.out != nil && (c.out.size == 0 || c.dead || c.closing) {
		c.out.free()
		c.out = nil
	}
	if c.closing {
		c.dead = true
		c.mu.Unlock()
		c.t.Close()
		return
	}
	size := 0
	if c.out != nil {
		size = c.out.size
	}
	limit := b.e.settings.Load().maxOutput()
	waits := c.wait.size()
	resume := c.held && size+waits <= limit/2
	if resume {
		c.held = false
	}
	feed := c.wantsRoom && c.ready && size <= limit/2
	if feed {
		c.wantsRoom = false
	}
	c.mu.Unlock()
	if resume {
		c.lastSeen.Store(b.now)
		c.t.Resume()
	}
	if feed {
		c.session.pump(b, c)
	}
}

// stuck reports whether the carrier is full.
func (c *Conn) stuck() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked
}

// Writable says that the carrier can take output again after a short Write.
func (c *Conn) Writable(b *Batch) {
	b.begin()
	c.mu.Lock()
	c.blocked, c.room = false, true
	c.touch(b)
	c.mu.Unlock()
}
