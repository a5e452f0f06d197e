package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/tokenbucket"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
)

// Errors returned by Listener.Accept.
var (
	ErrListenerFull = errors.New("listener has reached its connection limit")
	ErrAcceptRate   = errors.New("listener has reached its connection rate limit")
	ErrClosed       = errors.New("engine is closed")
)

// PeerCertUse selects the part of a client certificate that becomes the username.
type PeerCertUse string

// The values of PeerCertUse.
const (
	PeerCertNone       PeerCertUse = ""
	PeerCertCommonName PeerCertUse = "cn"
	PeerCertSubject    PeerCertUse = "dn"
	PeerCertRFC2253    PeerCertUse = "rfc2253" // the subject as OpenSSL prints it with -nameopt RFC2253
	PeerCertWhole      PeerCertUse = "crt"     // the whole certificate in DER encoding, which is not valid text

	// These select the only subject alternative name of a kind. A client whose certificate has none, or several different ones, is refused.
	PeerCertDNSName PeerCertUse = certname.KindDNS
	PeerCertURI     PeerCertUse = certname.KindURI
	PeerCertEmail   PeerCertUse = certname.KindEmail
)

// ListenerOptions configures a Listener.
type ListenerOptions struct {
	Name           string // such as "external"; unique among the listeners of one Protocol
	Protocol       string // "mqtt:tcp", "mqtt:ssl", "mqtt:ws", "mqtt:wss"
	ProtoName      string // value of ClientInfo.ProtoName for its clients; if empty, taken from CONNECT
	SharedUsername string // a login that the devices of a gateway share; Zone.UseUsernameAsID does not apply to it
	Address        string // for display only, such as "0.0.0.0:1883"
	Acceptors      int    // for display and for the driver; the engine does not use it
	MaxConnections int    // 0 means no limit
	MaxConnRate    int    // connections per second; 0 means no limit
	Zone           string // if empty, DefaultZoneName
	Mountpoint     string // takes precedence over the zone's mountpoint
	Tenant         string // if not empty, all of its clients belong to this tenant, and are refused while it does not exist
	// ByteLimit and MessageLimit limit the rate at which each connection may send. A connection that exceeds a limit is
	// not read until it is within the limit again.
	ByteLimit    RateLimit
	MessageLimit RateLimit
	// PeerCertAsUsername takes the username from the client's certificate. A client whose certificate provides no name
	// is accepted only if an authenticator verifies its username.
	PeerCertAsUsername PeerCertUse
	// PeerCertLogin accepts a client whose verified certificate provides a username, without calling the
	// authenticators. The username is the common name unless PeerCertAsUsername selects another part.
	PeerCertLogin bool
	// UseFirstCommonName takes the username from the first of several common names, as mosquitto does, instead of the last.
	UseFirstCommonName bool
	// RequireUsername refuses a client whose username is missing or empty, without calling the authenticators.
	RequireUsername bool
	// PrivateCA says that only the operator can issue a ConnInfo.PeerCert, so that its client is one of the [LocalNewcomers].
	PrivateCA bool
	// ForOperators says that only an operator who has logged in elsewhere can connect, so that all clients are [LocalNewcomers].
	ForOperators bool
}

// ListenerInfo is a snapshot of a listener's options and counters.
type ListenerInfo struct {
	ListenerOptions
	CurrentConnections int
	Accepted           int64
	Refused            int64            // connections refused because of MaxConnections or MaxConnRate
	ShutdownCount      map[string]int64 // ended and refused connections by reason; see the Reason constants
}

// Listener holds the limits and counters of one listening address. It does no I/O: a driver accepts the network
// connections and calls Accept for each one.
type Listener struct {
	e        *Engine
	outbox   *Outbox // set if this is the private listener of an outbox
	opts     atomic.Pointer[listenerState]
	current  atomic.Int64
	accepted atomic.Int64
	refused  atomic.Int64
	removed  atomic.Bool
	eviction atomic.Pointer[ending] // set by Close

	// mu is a leaf lock that guards the counts by reason and the token bucket.
	mu       sync.Mutex
	shutdown map[string]int64
	rate     tokenbucket.Bucket // enforces MaxConnRate

	missingName missingNameLog
}

type listenerState struct {
	ListenerOptions
	zone *zoneRef
}

// AddListener adds a listener. The error matches ErrExists if a listener with the same protocol and name exists, and
// ErrBadSetting if an option is invalid.
func (e *Engine) AddListener(o ListenerOptions) (*Listener, error) {
	l := &Listener{e: e, shutdown: map[string]int64{}}
	if err := l.Reopen(o); err != nil {
		return nil, err
	}
	return l, nil
}

// Reopen undoes [Listener.Remove], and replaces the options. The clients that have stayed count toward the listener's limits. Its
// errors are those of [Engine.AddListener].
func (l *Listener) Reopen(o ListenerOptions) error {
	return l.e.listeners.add(l, o)
}

// add gives l its options and registers it, unless its name is in use or an option is invalid.
func (t *listenerTable) add(l *Listener, o ListenerOptions) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := listenerKey{o.Protocol, o.Name}
	if t.m[key] != nil {
		return fmt.Errorf("listener %s %s: %w", o.Protocol, o.Name, ErrExists)
	}
	if err := l.set(o); err != nil {
		return err
	}
	if t.m == nil {
		t.m = map[listenerKey]*Listener{}
	}
	t.m[key] = l
	l.removed.Store(false)
	return nil
}

type listenerKey struct{ protocol, name string }

// listenerTable holds the engine's listeners. A protocol has at most one listener of each name. mu guards the map, and is taken
// before the lock of the zones.
type listenerTable struct {
	mu sync.Mutex
	m  map[listenerKey]*Listener
}

// Listener returns the listener with a protocol and a name, or nil.
func (e *Engine) Listener(protocol, name string) *Listener {
	return e.listeners.get(listenerKey{protocol, name})
}

func (t *listenerTable) get(key listenerKey) *Listener {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[key]
}

// has reports whether the options of any listener match.
func (t *listenerTable) has(matches func(*ListenerOptions) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.m {
		if matches(&l.opts.Load().ListenerOptions) {
			return true
		}
	}
	return false
}

// set validates and applies the options.
func (l *Listener) set(o ListenerOptions) error {
	if o.Zone == "" {
		o.Zone = DefaultZoneName
	}
	z := l.e.zones.get(o.Zone)
	switch {
	case z == nil:
		return fmt.Errorf("listener %s %s: %w: zone %q does not exist", o.Protocol, o.Name, ErrBadSetting, o.Zone)
	case o.MaxConnections < 0 || o.MaxConnRate < 0 || o.ByteLimit.Rate < 0 || o.ByteLimit.Burst < 0 || o.MessageLimit.Rate < 0 || o.MessageLimit.Burst < 0:
		return fmt.Errorf("listener %s %s: %w: limits must not be negative", o.Protocol, o.Name, ErrBadSetting)
	case !o.PeerCertAsUsername.valid():
		return fmt.Errorf("listener %s %s: %w: PeerCertAsUsername must be cn, dn, rfc2253, crt, san_dns, san_uri, san_email or empty, not %q",
			o.Protocol, o.Name, ErrBadSetting, o.PeerCertAsUsername)
	case strings.ContainsAny(o.Mountpoint, "+#\x00"):
		return fmt.Errorf("listener %s %s: %w: mountpoint must not contain +, # or NUL", o.Protocol, o.Name, ErrBadSetting)
	}
	l.opts.Store(&listenerState{o, z})
	l.e.noteLimitsChanged()
	return nil
}

// Remove unregisters the listener and makes it refuse new connections. Existing connections stay open.
func (l *Listener) Remove() {
	l.removed.Store(true)
	l.e.listeners.remove(l)
}

// remove unregisters l, unless another listener has its name by now.
func (t *listenerTable) remove(l *Listener) {
	o := l.options()
	t.mu.Lock()
	defer t.mu.Unlock()
	if key := (listenerKey{o.Protocol, o.Name}); t.m[key] == l {
		delete(t.m, key)
	}
	l.e.noteLimitsChanged()
}

// Close is like Remove, but also disconnects the listener's clients as [Engine.DisconnectClients] does, and returns their number.
// Connections that have not completed their login are refused.
func (l *Listener) Close(ctx context.Context, why string) int64 {
	how := useAnotherServer(why)
	l.eviction.Store(&how)
	l.Remove()
	return l.e.disconnectIf(ctx, how, func(c *Conn) bool { return c.l == l })
}

// refusalCode returns the code with which the engine or the listener refuses all logins, or Success.
func (l *Listener) refusalCode() packet.ReasonCode {
	if l.eviction.Load() != nil {
		return packet.ServerUnavailable
	}
	return l.e.refusalCode()
}

// RefusesLogins reports whether the listener refuses all clients at present, as on a node that is drained.
func (l *Listener) RefusesLogins() bool { return l.refusalCode() != packet.Success }

// Info returns the listener's options and counters.
func (l *Listener) Info() ListenerInfo {
	l.mu.Lock()
	shutdown := maps.Clone(l.shutdown)
	l.mu.Unlock()
	return ListenerInfo{
		ListenerOptions: *l.options(), CurrentConnections: int(l.current.Load()), Accepted: l.accepted.Load(),
		Refused: l.refused.Load(), ShutdownCount: shutdown,
	}
}

// Configure replaces the listener's options. A new zone applies only to new connections. The name and
// protocol cannot change.
func (l *Listener) Configure(o ListenerOptions) error {
	now := l.options()
	if o.Name != now.Name || o.Protocol != now.Protocol {
		return fmt.Errorf("listener %s %s: %w: name and protocol cannot change", now.Protocol, now.Name, ErrBadSetting)
	}
	return l.set(o)
}

// Pace reserves one connection under MaxConnRate and returns 0, or returns how long to wait before trying again. A
// driver can call it before accepting a socket, and then set ConnInfo.Paced. Clients over the rate then wait in the
// kernel's backlog instead of being refused by Accept.
func (l *Listener) Pace() (wait time.Duration) {
	limit := RateLimit{Rate: float64(l.options().MaxConnRate)}
	if limit.Rate == 0 {
		return 0
	}
	now := l.e.time()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate.Take(now, limit, 1) {
		return 0
	}
	return l.rate.Wait(limit, 1)
}

// Accept returns the Conn for a new connection. If it returns an error, the driver must close the connection.
func (l *Listener) Accept(info ConnInfo, t Transport) (*Conn, error) {
	e := l.e
	if e.closing.Load() || l.removed.Load() {
		return nil, ErrClosed
	}
	st := l.opts.Load()
	now := e.time()
	if st.MaxConnRate > 0 && !info.Paced {
		l.mu.Lock()
		ok := l.rate.Take(now, RateLimit{Rate: float64(st.MaxConnRate)}, 1)
		l.mu.Unlock()
		if !ok {
			l.refuse(ReasonAcceptRate)
			return nil, ErrAcceptRate
		}
	}
	if n := l.current.Add(1); st.MaxConnections > 0 && n > int64(st.MaxConnections) && !info.Replaces {
		l.current.Add(-1)
		l.refuse(ReasonListenerFull)
		return nil, ErrListenerFull
	}
	l.accepted.Add(1)
	c := &Conn{l: l, t: t, info: info, connectedAt: now}
	c.zone.Store(st.zone)
	c.timer.Owner = c
	c.lastSeen.Store(now)
	if idle := st.zone.load().IdleTimeout; idle > 0 {
		c.setTimeout(now, now+int64(idle))
	}
	return c, nil
}

// count records that a connection has ended.
func (l *Listener) count(reason string) {
	l.current.Add(-1)
	l.mu.Lock()
	l.shutdown[reason]++
	l.mu.Unlock()
}

// refuse records that Accept refused a connection.
func (l *Listener) refuse(reason string) {
	l.refused.Add(1)
	l.mu.Lock()
	l.shutdown[reason]++
	l.mu.Unlock()
}

func (l *Listener) options() *ListenerOptions { return &l.opts.Load().ListenerOptions }

func (l *Listener) name() string { return l.options().Name }

// protoName returns the protocol name to report for a client with protocol version v.
func (o *ListenerOptions) protoName(v packet.Version) string {
	switch {
	case o.ProtoName != "":
		return o.ProtoName
	case v == packet.V31:
		return "MQIsdp"
	}
	return "MQTT"
}

func (l *Listener) mountpoint(z *Zone) string {
	if m := l.options().Mountpoint; m != "" {
		return m
	}
	return z.Mountpoint
}

// Listeners describes all listeners, sorted by protocol, address and name.
func (e *Engine) Listeners() []ListenerInfo {
	all := e.listeners.all()
	infos := make([]ListenerInfo, len(all))
	for i, l := range all {
		infos[i] = l.Info()
	}
	slices.SortFunc(infos, func(a, b ListenerInfo) int {
		if n := strings.Compare(a.Protocol, b.Protocol); n != 0 {
			return n
		}
		if n := strings.Compare(a.Address, b.Address); n != 0 {
			return n
		}
		return strings.Compare(a.Name, b.Name)
	})
	return infos
}

func (t *listenerTable) all() []*Listener {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.m))
}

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
	// ProxyEndsTLS means that the load balancer has terminated the client's TLS. ProxySawCert means that it has verified a certificate of
	// the client, even if it has forwarded nothing for PeerCert.
	ProxyEndsTLS, ProxySawCert bool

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
