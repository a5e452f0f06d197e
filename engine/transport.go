package engine

import (
	"net/netip"
)

// Transport is the carrier of one connection, implemented by a driver. All methods may be called from any goroutine,
// also from within Feed, Writable and Flush, and never block.
type Transport interface {
	// Write offers output and returns how many bytes the carrier took. After a short count without an error the carrier
	// is full: the driver calls Conn.Writable when it can take more. After an error the carrier is dead: the driver
	// calls Conn.Closed. The core serialises the calls for one connection. Neither bufs nor what is in it may be kept.
	Write(bufs [][]byte) (n int, err error)
	// Resume undoes a Hold that Feed answered: the driver reads on. It may come before Feed has returned that Hold.
	Resume()
	// Close closes the carrier once the kernel has what Write took. The driver then calls Conn.Closed once. Calls after
	// the first do nothing.
	Close()
}

// KeepAliver is a Transport that can find out by itself that the peer is gone, as TCP does with keep-alive probes. It
// is asked to for clients without a keep-alive of MQTT, of which nobody would hear otherwise.
type KeepAliver interface {
	Transport
	KeepAlive()
}

// Next is what a driver does after Feed.
type Next int

// The answers of Feed.
const (
	ReadOn Next = iota // read on
	Hold               // read nothing until Transport.Resume
	Stop               // read nothing any more; the core has closed the Transport or is about to

	listen   // within the engine: ReadOn, but the connection is not the caller's any more
	overRate // within the engine: the next packet has to wait for the publish rate limit
)

// ConnInfo is what a driver knows of a connection before its first byte.
type ConnInfo struct {
	Peer      netip.AddrPort // real peer, from the PROXY protocol or a header of an HTTP proxy where they are believed
	Local     netip.AddrPort
	PeerCert  *PeerCert // nil without a verified client certificate, here or in the PROXY protocol
	WebSocket bool
	Paced     bool // Listener.Pace has let it come
}

// PeerCert is what the engine needs of a verified client certificate.
type PeerCert struct {
	CommonName string
	Subject    string // distinguished name; the common name where a balancer tells no more
	DER        string // the certificate, as bytes; "" where a balancer does not tell it
}
