// Package cluster connects nodes into a cluster. It provides the cluster port, discovery and membership, failure
// detection, the links that carry messages between nodes, and the registry that records which node has each client's
// session.
//
// All traffic between nodes uses one port. A connection first proves that it knows the cluster's shared secret, the
// cookie. It is then passed to Raft, the node API or an MQTT link.
//
// The Raft configuration in [raftstore] defines who is a member. A node that stops responding is marked down, but
// remains a member. DESIGN.md describes the protocols.
//
// Most of its tests need several whole nodes, and are in conformance/cluster.
package cluster

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// DefaultPort is the default TCP port for traffic between nodes.
const DefaultPort = "5370"

// APIPath is the path prefix of the node API on the cluster port.
const APIPath = "/api/node"

// Discovery modes.
const (
	Manual = "manual" // an operator runs the join command
	Static = "static" // a configured list of nodes
	DNS    = "dns"    // a DNS name that resolves to all nodes
)

// Options configure a node's cluster membership. Cluster, Node, Listen, Dir and Cookie are required.
type Options struct {
	Cluster string // name of the cluster
	Node    string // name of the node, name@host
	Version string // Lacewing version
	Rack    string // the node's failure domain, or ""
	// Tiebreaker means that the node votes and stores copies, but serves no clients; see tiebreaker.go.
	Tiebreaker bool
	// RunsBridge, which a tiebreaker must set, reports whether the node may still publish the messages of a bridge.
	RunsBridge func() bool
	// Listen is the host:port of the cluster port. It is also the advertised address, except that a wildcard host is
	// replaced by the host part of Node.
	Listen string
	// Dir is the data directory.
	Dir    string
	Cookie []byte
	// AlternateCookie, unless it is empty, is accepted from dialing nodes too.
	AlternateCookie []byte
	// CookieAdvice, unless it is empty, replaces the usual advice if the cookies of two nodes differ.
	CookieAdvice string
	TLS          func() *tls.Config // called for each connection in either direction; nil disables TLS

	// Sockets and FS, if set, replace the operating system's network, and the file system on which the disk is probed.
	Sockets Sockets
	FS      store.FS
	// ClockOffset, if set, returns how far the system clock appears to be ahead. It is meant for simulations.
	ClockOffset func() time.Duration

	Discovery string   // Manual, Static or DNS
	Seeds     []string // Static: the founding nodes, as name@host or name@host:port
	DNSName   string   // DNS: the name to resolve
	DNSType   string   // DNS: "a" (nodes use the same port as this one) or "srv"
	Expect    int      // DNS: the number of founding nodes

	// Replication returns the current replication settings. If it is nil, each home has one copy.
	Replication func() ReplicationSettings

	// Gate, if set, is told whether the node has left its cluster or was removed.
	Gate *gate.Gate
	// ServesWithoutQuorum means that the operator prefers availability, so the node also serves while its members refuse it.
	ServesWithoutQuorum bool
	// Service, if set, says how the node serves clients. It must not block.
	Service func() Service
	// RequiresLogin, if set, reports whether the node rejects anonymous clients.
	RequiresLogin func() bool
	// OnExpected, if set, is called on a node that has always been alone, whenever the node at address has found it in place of a
	// member with the same name.
	OnExpected func(address string)

	// Autoclean is how long a non-voting member may be down before it is removed. Zero means forever.
	Autoclean time.Duration
	// Heartbeat is the heartbeat interval, 1 s by default. A member that has not responded for three intervals is down.
	Heartbeat time.Duration
	Logger    *slog.Logger // nil disables logging
	// Always, if set, replaces Logger for changes of the membership, which are logged at any level.
	Always *slog.Logger
}

// Cluster is this node's view of its cluster and its connections to the other nodes. It is safe for concurrent use.
type Cluster struct {
	o                      Options
	log                    *slog.Logger
	self                   string // this node's ID
	address                string // the advertised address of the cluster port
	mux                    *mux
	http                   *http.Transport
	server                 *http.Server
	registryStreams        idleStreams
	incoming               *connQueue // incoming connections for the node API
	store                  atomic.Pointer[raftstore.Store]
	replicator             atomic.Pointer[Replicator] // nil until the journal is open
	alarms                 atomic.Pointer[engine.Alarms]
	refused                refusals
	refusers               refusers
	incidents              incidents
	clocks                 clocks
	staleness              staleness
	stopping               stopStates
	recovery               recoveryState
	sourceWanted           chan struct{}     // see sourceLoop
	metadataDamage         *raftstore.Damage // heartbeat loop only: the last one that it has reported
	boot                   string            // a random ID that identifies this process
	ready                  atomic.Bool       // see Ready
	left                   atomic.Bool       // the node is leaving or has left its cluster
	rejoining              atomic.Bool       // the node was restarted after leaving and has not rejoined yet
	adoptions, retirements atomic.Int64
	hadLeader              atomic.Bool       // this process has seen a leader
	diskWait               atomic.Int64      // nanoseconds for which no probe of the disk has succeeded
	diskRequests           chan chan<- error // unbuffered; see confirmDisk
	hurry                  chan struct{}     // asks for heartbeats ahead of their time
	campaigning            atomic.Bool       // see replaceLeader
	readied                chan struct{}     // tells the liveness loop that a node has become ready
	isolated               atomic.Bool       // a quorum may have replaced this node, which has had no lease since
	vacated                atomic.Bool       // see hasVacated

	unique    context.Context // see Unique
	endUnique context.CancelCauseFunc

	unreviewed atomic.Bool                   // the node is alone, and ReviewDiscovery has not decided about it
	reviewed   chan struct{}                 // tells the reconcile loop that it has
	ranAlone   atomic.Pointer[ranAloneState] // nil unless it is still alone; written under membershipMu

	mu             sync.Mutex
	raft           *raftLayer              // guarded by mu: the transport of the running Raft instance
	addressHints   map[string]string       // guarded by mu: by node ID, the address from its latest handshake
	processes      map[string]Hello        // guarded by mu: by node ID, the process that vetPeer has accepted last
	peers          map[string]*peer        // guarded by mu: the other members, by ID
	note           string                  // guarded by mu: what the reconcile loop is waiting for
	roster         string                  // guarded by mu: see hashRoster
	removedSince   time.Time               // guarded by mu: since when other nodes deny that this node is a member, or zero
	removedBy      string                  // guarded by mu: the address of a node that denies it
	started        time.Time               // guarded by mu: when the node became ready or, before that, when it started
	lease          lease                   // guarded by mu
	contactAt      time.Time               // guarded by mu: when any member last responded
	contactSince   time.Time               // guarded by mu: when that last happened after a break, or zero
	disturbedAt    time.Time               // guarded by mu: see isDisturbed
	disturbedSince time.Time               // guarded by mu: when that disturbance began
	arbiter        arbiter                 // guarded by mu
	exclusions     verdict                 // guarded by mu
	own            *Home                   // guarded by mu: nil until the engine has started
	homes          map[string]*Home        // guarded by mu: own and the guests, by ID
	loads          map[string]api.PeerLoad // guarded by mu: the journals that this node is loading, by home ID
	orphans        map[string]time.Time    // reconcile loop only: member records without a Raft member, and since when
	leaderSince    time.Time               // reconcile loop only: zero unless this node is the leader
	passedAt       time.Time               // heartbeat loop only: see passLeadership

	membershipMu longlock.Mutex // serializes membership changes; held across network calls
	background   sync.WaitGroup
	stop         context.CancelFunc
	ctx          context.Context
	closeOnce    sync.Once
	closeErr     error
}

// Listen opens the cluster port. Connections are accepted only after raftstore has called [Cluster.Network].
func Listen(o Options) (*Cluster, error) {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Always == nil {
		o.Always = o.Logger
	}
	if o.Heartbeat <= 0 {
		o.Heartbeat = time.Second
	}
	if o.Replication == nil {
		o.Replication = func() ReplicationSettings { return ReplicationSettings{Copies: "1"} }
	}
	if o.Discovery == "" {
		o.Discovery = Manual
	}
	if o.Gate == nil {
		o.Gate = new(gate.Gate)
	}
	if o.Service == nil {
		o.Service = func() Service { return Service{} }
	}
	if o.Sockets == nil {
		o.Sockets = SystemSockets()
	}
	if o.FS == nil {
		o.FS = store.SystemFS()
	}
	socket, err := o.Sockets.Listen("tcp", o.Listen)
	if err != nil {
		return nil, err
	}
	c := &Cluster{o: o, log: o.Logger, addressHints: map[string]string{}, peers: map[string]*peer{}, orphans: map[string]time.Time{}, boot: rand.Text(), started: time.Now()}
	c.diskRequests = make(chan chan<- error)
	c.homes, c.hurry = map[string]*Home{}, make(chan struct{}, 1)
	c.readied = make(chan struct{}, 1)
	c.sourceWanted, c.reviewed = make(chan struct{}, 1), make(chan struct{}, 1)
	c.readIncidents()
	c.readRecovery()
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.address = advertised(socket.Addr(), o.Node)
	alias := ""
	if o.Discovery == DNS {
		alias = o.DNSName
	}
	c.mux = newMux(socket, o.Sockets, o.TLS, alias, o.Cookie, c.reportRefusal)
	c.mux.alternate, c.mux.vet, c.mux.duplicated = o.AlternateCookie, c.vetPeer, c.noteDuplicate
	c.processes, c.refusers.errs = map[string]Hello{}, map[string]error{}
	c.unique, c.endUnique = context.WithCancelCause(context.Background())
	c.readSources()
	c.http = &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			id, _, err := net.SplitHostPort(addr)
			if err != nil {
				return nil, err
			}
			conn, err := c.dialNode(ctx, id, API)
			if err != nil {
				return nil, err
			}
			return watchedConn{conn, c}, nil
		},
		MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute, DisableCompression: true,
	}
	return c, nil
}

// advertised returns the address at which other nodes should connect to this one.
func advertised(bound net.Addr, node string) string {
	host, port, err := net.SplitHostPort(bound.String())
	if err != nil {
		return bound.String()
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		host = hostOf(node)
	}
	return net.JoinHostPort(host, port)
}

// Addr returns the address that the cluster port is bound to.
func (c *Cluster) Addr() string { return c.mux.socket.Addr().String() }

// Self returns this node's ID.
func (c *Cluster) Self() string { return c.self }

// Network implements raftstore.Options.Network. It starts accepting connections, unless it returns a [DuplicateError].
func (c *Cluster) Network(self string) (raftstore.Network, error) {
	if err := c.checkDuplicateMarker(); err != nil {
		return nil, err
	}
	c.self = self
	c.incoming = newConnQueue(fixedAddr(self))
	c.mux.handle(Raft, func(conn net.Conn, from Hello) {
		c.rememberAddress(from)
		if c.admitRaft(c.ctx, from.ID) != nil {
			conn.Close()
			return
		}
		c.mu.Lock()
		l := c.raft
		c.mu.Unlock()
		if l == nil {
			conn.Close() // Raft is restarting; the peer will redial
			return
		}
		l.push(conn)
	})
	c.mux.start(Hello{Cluster: c.o.Cluster, ID: self, Node: c.o.Node, Address: c.address, Version: c.o.Version, Level: Level, Boot: c.boot, Tiebreaker: c.o.Tiebreaker})
	return network{c}, nil
}

// ServeAPI serves the node API on the cluster port. The handler can identify the calling node with [PeerOf].
func (c *Cluster) ServeAPI(h http.Handler) {
	c.server = &http.Server{
		Handler: c.forMembers(withHomeAddress(h)), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(c.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			if p, ok := conn.(*peerConn); ok {
				ctx = context.WithValue(ctx, peerKey{}, p.from)
			}
			return ctx
		},
	}
	c.background.Go(func() {
		if err := c.server.Serve(c.incoming); err != nil && !errors.Is(err, http.ErrServerClosed) && c.ctx.Err() == nil {
			c.log.Error("node API server on the cluster port failed", "err", err)
		}
	})
	c.mux.handle(Heartbeat, func(conn net.Conn, from Hello) {
		c.rememberAddress(from)
		c.background.Go(func() { c.answerHeartbeats(conn, from.ID) })
	})
	c.mux.handle(Notes, func(conn net.Conn, from Hello) { c.background.Go(func() { c.answerNotes(conn, from) }) })
	c.mux.handle(RegistryCalls, func(conn net.Conn, from Hello) {
		c.background.Go(func() {
			answerRegistryCalls(conn, func(x *registryCall) ([]registry.Grant, error) { return c.serveRegistryCall(from.ID, x) })
		})
	})
	c.mux.handle(API, func(conn net.Conn, from Hello) {
		c.rememberAddress(from)
		c.incoming.push(&peerConn{conn, from})
	})
}

// Handle passes incoming connections with the given purpose to f, which must close them.
func (c *Cluster) Handle(p Purpose, f func(net.Conn, Hello)) { c.mux.handle(p, f) }

// Dial connects to the node with the given ID. Close closes the connection if it is still open.
func (c *Cluster) Dial(ctx context.Context, id string, p Purpose) (net.Conn, error) {
	return c.dialNode(ctx, id, p)
}

// SetAlarms sets where the cluster raises its alarms.
func (c *Cluster) SetAlarms(a *engine.Alarms) { c.alarms.Store(a) }

// Start begins discovery, heartbeats and membership maintenance in the background.
func (c *Cluster) Start(s *raftstore.Store) {
	c.restoreStaleness(s.HasLostEntries())
	c.unreviewed.Store(true) // first, because other nodes get answers as soon as there is a store
	c.store.Store(s)
	c.unreviewed.Store(c.hasOnlyRunAlone())
	c.checkOwnAddress()
	c.restoreRetirement(s)
	c.checkSuperseded()
	c.background.Go(func() { c.splitLoop(c.ctx) })
	c.background.Go(func() { c.reconcileLoop(c.ctx) })
	c.background.Go(func() { c.heartbeatLoop(c.ctx) })
	c.background.Go(func() { c.livenessLoop(c.ctx) })
	c.background.Go(func() { c.diskLoop(c.ctx) })
	c.background.Go(func() { c.sourceLoop(c.ctx) })
}

// nextRound returns a channel for the next round of a background loop. A loop that has work in progress runs at the given
// interval. Otherwise it runs once per heartbeat interval, or only on events if the node is alone.
func (c *Cluster) nextRound(busy bool, interval time.Duration) <-chan time.Time {
	if !busy {
		if c.store.Load().IsAlone() {
			return nil
		}
		interval = c.o.Heartbeat
	}
	return periodic.Next(interval)
}

// Reconfigured tells the cluster that the result of Options.Replication may have changed.
func (c *Cluster) Reconfigured() {
	if r := c.replicator.Load(); r != nil {
		wake(r.wake)
	}
}

// Close closes the cluster port and all connections, and stops the background work. Call it before closing the store,
// because Raft does not stop while its connections are open.
func (c *Cluster) Close() error {
	c.closeOnce.Do(func() {
		c.stop()
		var errs []error
		if c.server != nil {
			errs = append(errs, c.server.Close())
		}
		c.http.CloseIdleConnections()
		if err := c.mux.close(); err != nil {
			errs = append(errs, err)
		}
		if c.incoming != nil {
			c.incoming.Close() // never fails
		}
		c.background.Wait()
		c.saveIncidents()
		c.saveSources()
		c.http.CloseIdleConnections()
		if err := errors.Join(errs...); err != nil {
			c.closeErr = fmt.Errorf("close the cluster port: %w", err)
		}
	})
	return c.closeErr
}

type peerKey struct{}

// PeerOf returns the calling node of a request that arrived on the cluster port.
func PeerOf(ctx context.Context) (Hello, bool) {
	h, ok := ctx.Value(peerKey{}).(Hello)
	return h, ok
}

// peerConn is a connection together with the identity of the remote node.
type peerConn struct {
	net.Conn
	from Hello
}

// ownRecord returns the member record that this node should have in the metadata.
func (c *Cluster) ownRecord() raftstore.Member {
	return raftstore.Member{ID: c.self, Name: c.o.Node, Address: c.address, Version: c.o.Version, Level: Level, Rack: c.o.Rack, Tiebreaker: c.o.Tiebreaker}
}
