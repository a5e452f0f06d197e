package inproc

import "github.com/lacewing-mqtt/lacewing/engine"

// OffloadBroadcasts is for a caller that serves many clients on one goroutine. Send then returns before a message with very many
// subscribers is routed, and further calls return ErrBusy until that is done. Such a client also keeps to the pace of other nodes.
func (c *Client) OffloadBroadcasts() { c.offloads.Store(true) }

// do calls f with a Batch for the client's connection.
func (c *Client) do(f func(*engine.Batch)) {
	if c.offloads.Load() {
		c.conn.Do(f)
	} else {
		c.conn.DoSynchronously(f)
	}
}

// ExtendSession raises the expiry interval of a persistent session; see engine.Conn.ExtendSession. The login must have
// succeeded. The error is ErrBusy or ErrClosed.
func (c *Client) ExtendSession(seconds uint32) error {
	c.call.Lock()
	defer c.call.Unlock()
	if _, err := c.begin(); err != nil {
		return err
	}
	c.conn.ExtendSession(seconds)
	return nil
}

// Decline ends a delivery that the client has not consumed; see engine.Conn.Decline. The error is ErrBusy or ErrClosed.
func (c *Client) Decline(packetID uint16) error {
	c.call.Lock()
	defer c.call.Unlock()
	if _, err := c.begin(); err != nil {
		return err
	}
	c.conn.Decline(packetID)
	return nil
}

// SetBacklog says whether the gateway has packets from the device that it has not passed to Send yet. A takeover waits for them.
func (c *Client) SetBacklog(hasBacklog bool) { c.hasBacklog.Store(hasBacklog) }

// MarkInput tells a takeover whether it has to wait for the gateway.
func (c *transport) MarkInput() (isFed func() bool) {
	if !c.hasBacklog.Load() {
		return nil
	}
	return func() bool { return !c.hasBacklog.Load() }
}
