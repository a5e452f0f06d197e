// Package listen opens and closes the addresses of a node: MQTT listeners, the listeners of gateway plugins, the HTTP
// listeners and the control socket. The cluster port belongs to package cluster.
//
// Listeners for clients start in two steps. They are bound first, so that a port conflict fails the start, and they
// accept connections only after [Set.Serve], when the rest of the node is ready.
//
// Most of its tests need a whole node, and are in node.
package listen

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
)

// Options are the parts of a node that its listeners depend on. All fields are required.
type Options struct {
	Engine *engine.Engine
	Driver *transport.Driver
	Config func() *config.Config // the configuration in effect
	Certs  certs.Source
	Log    *slog.Logger
	// Network, if set, replaces the operating system's network for the HTTP listeners.
	Network interface {
		Listen(network, address string) (net.Listener, error)
	}
	// MemoryLimit returns the bytes that the node may use, or 0 if that is unknown.
	MemoryLimit func() uint64
	// EnsureZone defines a zone in the engine if only a plugin's listener refers to it.
	EnsureZone func(cfg *config.Config, name string) error
	// Serving returns an error while the node is starting or stopping.
	Serving func() error
	// Closing is closed when the node begins to shut down.
	Closing <-chan struct{}
	// NoClients turns all MQTT and gateway listeners off, whatever the configuration says.
	NoClients bool
}

// A Set holds all listeners of a node. Its methods are safe for concurrent use.
type Set struct {
	o Options

	mqtt      atomic.Pointer[[]*mqttListener] // copy on write
	restartMu longlock.Mutex                  // held while an MQTT listener is opened or closed
	closed    map[string]closedListener       // by name; guarded by restartMu
	retired   []*mqttListener                 // closed listeners that may still have clients; guarded by restartMu
	reserved  []*reservation                  // guarded by restartMu
	evicted   atomic.Int64                    // see Disconnected

	gateways     gatewayList
	http         httpServers
	pendingHTTPS sync.Map // a pendingHTTPS by the key of its listener
}

// New returns a Set without listeners.
func New(o Options) *Set {
	bind := net.Listen
	if o.Network != nil {
		bind = o.Network.Listen
	}
	s := &Set{o: o, closed: map[string]closedListener{}, http: httpServers{bind: bind, log: o.Log}}
	s.http.room = s.roomForHTTP
	return s
}

// configured returns the MQTT listeners that this node should have open with a configuration.
func (s *Set) configured(cfg *config.Config) []config.Listener {
	if s.o.NoClients {
		return nil
	}
	return cfg.Listeners()
}

// Serve starts accepting clients on the MQTT and gateway listeners. Gateway listeners that are opened later accept
// clients at once.
func (s *Set) Serve() error {
	for _, l := range s.mqttListeners() {
		if err := l.serve(); err != nil {
			return fmt.Errorf("listener %s: %w", l.name, err)
		}
	}
	return s.gateways.serve()
}

// StopAccepting closes the MQTT and gateway listeners for new clients. Existing connections stay open.
// Options.Serving must already return an error, so that no listener is restarted afterwards.
func (s *Set) StopAccepting() error {
	s.restartMu.Lock()
	open := s.clientListeners()
	s.restartMu.Unlock()
	var errs []error
	for _, l := range open {
		if err := l.stopAccepting(); err != nil {
			errs = append(errs, fmt.Errorf("listener %s: %w", l.name, err))
		}
	}
	return errors.Join(errs...)
}

// clientListener is what MQTT and gateway listeners have in common.
type clientListener struct {
	name         string // "mqtt:tcp external", or for a gateway its protocol, such as "stomp"
	bound        net.Addr
	socket       *transport.Listener // nil for UDP
	dtls         *certs.Bundle       // nil except for DTLS
	engine       *engine.Listener    // the limits, zone and counters of this listener
	requiresCert bool                // clients must present a certificate
}

// stopAccepting rejects new clients. Existing connections stay until the engine ends them.
func (l *clientListener) stopAccepting() error {
	l.engine.Remove()
	if l.socket == nil {
		return nil
	}
	return l.socket.Close()
}

// clientListeners returns the open MQTT listeners, followed by those of gateways.
func (s *Set) clientListeners() []*clientListener {
	var out []*clientListener
	for _, l := range s.mqttListeners() {
		out = append(out, &l.clientListener)
	}
	for _, l := range s.gateways.list() {
		out = append(out, &l.clientListener)
	}
	return out
}

// Listening describes an open listener.
type Listening struct {
	Name    string // such as "mqtt:tcp external" or "http management"
	Address string // the bound address, such as 127.0.0.1:41234
}

// Listening returns all open listeners except the control socket, MQTT first.
func (s *Set) Listening() []Listening {
	var out []Listening
	for _, l := range s.clientListeners() {
		out = append(out, Listening{l.name, l.bound.String()})
	}
	for _, l := range s.http.list("") {
		out = append(out, Listening{l.name, l.bound.String()})
	}
	return out
}

// Addr returns an address at which the named listener can be dialed, or "" if it is not open.
func (s *Set) Addr(name string) string {
	for _, l := range s.Listening() {
		if l.Name != name {
			continue
		}
		if isWildcard(l.Address) {
			_, port := splitAddress(l.Address)
			return net.JoinHostPort("127.0.0.1", port)
		}
		return l.Address
	}
	return ""
}

// Exposed returns, by zone, the addresses of the client listeners that are bound to all interfaces and do not
// require a client certificate.
func (s *Set) Exposed() map[string][]string {
	byZone := map[string][]string{}
	for _, l := range s.clientListeners() {
		if address := l.bound.String(); isWildcard(address) && !l.requiresCert {
			zone := l.engine.Info().Zone
			byZone[zone] = append(byZone[zone], address)
		}
	}
	return byZone
}

// Certificates returns the certificates of all listeners that use TLS or DTLS.
func (s *Set) Certificates() []certs.InUse {
	var out []certs.InUse
	for _, l := range s.clientListeners() {
		if l.dtls != nil {
			out = append(out, l.dtls.InUse(l.name))
		} else if l.socket != nil && l.socket.Options().TLS != nil {
			out = append(out, certs.InUse{
				Listener: l.name, Files: *l.socket.Options().TLS, Config: l.socket.TLSConfig(),
				Reload: l.socket.Reload, ReloadKeyPair: l.socket.ReloadKeyPair,
			})
		}
	}
	for _, l := range s.http.list("") {
		if l.cert != nil {
			out = append(out, l.cert.InUse(l.name))
		}
	}
	return out
}

// displayAddress returns the address that the APIs show for a listener. It has the form that was configured, so a
// bare port stays a bare port, but port 0 is replaced by the port that was bound.
func displayAddress(configured string, bound net.Addr) string {
	host, port, err := net.SplitHostPort(bound.String())
	if err != nil {
		return bound.String()
	}
	if !strings.Contains(configured, ":") {
		return port
	}
	if h, _, err := net.SplitHostPort(configured); err == nil && h != "" {
		host = h
	}
	return net.JoinHostPort(host, port)
}

// splitAddress splits an address, which may be a bare port.
func splitAddress(address string) (host, port string) {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return "", address
}

func isWildcard(address string) bool {
	host, _ := splitAddress(address)
	return net.ParseIP(host).IsUnspecified()
}
