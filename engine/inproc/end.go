package inproc

// End is like Close, and also records the gateway's reason. See engine.Conn.End.
func (c *Client) End(reason, detail string) {
	c.call.Lock()
	if !c.hungUp {
		c.conn.End(reason, detail)
	}
	c.call.Unlock()
	c.Close()
}
