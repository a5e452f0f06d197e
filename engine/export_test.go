package engine

// InstallArrival begins the arrival of an empty session, and returns the reason code that its client would get.
func (e *Engine) InstallArrival(clientID string) byte {
	b := e.borrowBatch()
	defer b.release()
	_, code := e.moves.installArrival(b, &claimRequest{clientID: clientID}, &arrival{}, &MoveState{})
	return byte(code)
}

// HasHandler reports whether a goroutine is handling the login or the input of c.
func (c *Conn) HasHandler() bool { return c.hasHandler() }
