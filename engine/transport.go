package engine

import (
	"net/netip"
)

// Transport is the byte stream of one connection. It is implemented by a driver, the code that does the network I/O and
// passes input to a Conn. Its methods must not block. They may be called from any goroutine, including from within
// Conn.Feed, Conn.Writable and Batch.Flush.
type Transport interface {
	// Write writes as much of bufs as it can and returns the number of bytes accepted. A short count without an error
	// means that the transport is full, and the driver must call Conn.Writable when it has room again. After an error,
	// the driver passes on the remaining input and calls Conn.Closed. The engine serializes the calls for one connection. Write must not retain bufs
	// or its contents.
	Write(bufs [][]byte) (n int, err error)
	// Resume tells the driver to read again after Feed has returned Hold. It may be called before that Feed returns.
	Resume()
	// Close closes the connection once the data accepted by Write has reached the kernel. The driver then calls
	// Conn.Closed once. Repeated calls to Close do nothing.
	Close()
}

// KeepAliver is a Transport that can detect a dead peer by itself, as TCP does with keep-alive probes. The engine calls
// KeepAlive for clients that have disabled the MQTT keep-alive.
type KeepAliver interface {
	Transport
	KeepAlive()
}

// Next tells a driver what to do after Conn.Feed returns.
type Next int

// The results of Conn.Feed.
const (
	ReadOn Next = iota // continue reading
	Hold               // stop reading until Transport.Resume is called
	Stop               // stop reading for good; the engine has closed the Transport or is about to

	readOnSuspended // internal: the driver continues reading, but another goroutine now owns the connection
	overRate        // internal: the next packet has to wait for the publish rate limit
)

// ConnInfo describes a connection before its first MQTT byte is read.
type ConnInfo struct {
	Peer      netip.AddrPort // client address, taken from the PROXY protocol or an HTTP proxy header if those are trusted
	Local     netip.AddrPort
	PeerCert  *PeerCert // verified client certificate, from TLS or the PROXY protocol; nil if there is none
	WebSocket bool
	Proxied   bool // the connection had a PROXY or forwarding header, trusted or not
	CrossSite bool // a page from another host has opened the WebSocket
	Paced     bool // Listener.Pace has already counted the connection against MaxConnRate

	// The remaining fields are for gateways.

	// Replaces marks a login for a device that is already connected through this listener and has changed its address.
	// The connection is exempt from MaxConnections. It resumes the session of the connection that it takes over, even
	// with a clean start.
	Replaces bool
	// SameUserOnly rejects the client with ClientIdentifierNotValid if its client ID has another user's session, on any
	// node.
	SameUserOnly bool
	// CertOwnsSession applies to a client that has a PeerCert and no username. Its session belongs to the user
	// "identity:" followed by the common name. Authenticators and access rules do not see that name.
	CertOwnsSession bool
	// Sleeps means that the will delay covers the time for which the device sleeps. The delay therefore does not apply
	// after a keep-alive timeout or a kick.
	Sleeps bool
}

// isLocal reports whether a program on this machine has made the connection. Other loopback addresses do not count, because a service
// mesh forwards from them.
func (i *ConnInfo) isLocal() bool {
	a := i.Peer.Addr().Unmap()
	return (a == netip.AddrFrom4([4]byte{127, 0, 0, 1}) || a == netip.IPv6Loopback()) && !i.Proxied && !i.CrossSite
}
