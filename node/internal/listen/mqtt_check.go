package listen

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/internal/certfile"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
)

// reservationTime is how long an address stays reserved for a command whose node has failed.
const reservationTime = time.Minute

// A reservation keeps an address from other programs, including other nodes on this machine, between the check of a change and its
// application. It accepts no connections.
type reservation struct {
	address binding
	socket  *transport.Listener
	expiry  *time.Timer
}

// Prepare checks that the MQTT listeners which next adds or changes can be opened, and reserves their addresses. It changes no
// listener. The caller must call [Set.Release], even after an error.
func (s *Set) Prepare(next *config.Config) (effect settings.ListenerEffect, err error) {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	current := s.listenersByName(s.o.Config())
	wanted := s.listenersByName(next)
	for _, cfg := range s.configured(next) {
		if reflect.DeepEqual(cfg, current[Name(cfg)]) {
			continue
		}
		if err := s.checkSettings(current[Name(cfg)], cfg); err != nil {
			return effect, fmt.Errorf("listener %s: %w", Name(cfg), err)
		}
		if err := s.reserve(cfg, wanted); err != nil {
			return effect, err
		}
		effect.Changed = append(effect.Changed, cfg.Key())
		if s.closed[Name(cfg)].stopped {
			effect.Warnings = append(effect.Warnings, cfg.Key()+" stays stopped; to open it, run on that node: lacewing ctl listeners restart "+Name(cfg))
		}
		effect.Warnings = append(effect.Warnings, s.reviewSettings(current[Name(cfg)], cfg, next)...)
	}
	if len(next.Listeners()) == 0 {
		effect.Warnings = append(effect.Warnings, "after this change, all MQTT listeners are off")
	}
	for _, l := range s.losingClients(wanted) {
		effect.Clients += l.engine.Info().CurrentConnections
	}
	effect.Disconnected = s.Disconnected()
	return effect, nil
}

// reviewSettings returns the warnings about a listener that changes from was, which is empty for a new one, to l in next.
func (s *Set) reviewSettings(was, l config.Listener, next *config.Config) (warnings []string) {
	isNew := was.Name == ""
	if !isNew && (was.Mountpoint != l.Mountpoint || was.Tenant != l.Tenant) {
		warnings = append(warnings, "this change moves the topics of "+l.Key()+", so its clients lose their subscriptions and queued messages when they return")
	}
	if gaps := describeOpenZone(l, next); gaps != "" && (isNew || was.Zone != l.Zone || isLoopback(was.Address)) && !isLoopback(l.Address) {
		warnings = append(warnings, l.Key()+" can be reached from other hosts, and its zone "+l.Zone+" "+gaps)
	}
	if l.TLS == nil {
		return warnings
	}
	if l.TLS.CertFile == "" && (isNew || was.TLS.CertFile != "") && s.o.Certs.ACME == nil {
		warnings = append(warnings, l.Key()+" has no certfile, so it presents a self-signed certificate that clients cannot verify")
	}
	for _, r := range certs.FindRisks(l.Key(), *l.TLS) {
		warnings = append(warnings, r.String())
	}
	return warnings
}

// describeOpenZone says which checks the zone of a listener omits, or returns "". Anonymous access counts only if the node restricts it
// elsewhere.
func describeOpenZone(l config.Listener, cfg *config.Config) string {
	var gaps []string
	zone := cfg.Zone(l.Zone)
	isRestricted := !cfg.Bool(config.AnonymousKey) || cfg.Zone("external").Anonymous < zone.Anonymous
	requiresCert := l.TLS != nil && l.TLS.VerifyPeer && l.TLS.FailIfNoPeerCert
	if zone.Anonymous.IsOpen(false) && isRestricted && !requiresCert {
		gaps = append(gaps, "admits clients without a valid login")
	}
	if !zone.EnableACL {
		gaps = append(gaps, "checks no access rules")
	}
	return strings.Join(gaps, " and ")
}

func isLoopback(address string) bool {
	host := config.SpecificHost(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// checkSettings returns an error if a listener cannot change from the settings was to next.
func (s *Set) checkSettings(was, next config.Listener) error {
	if err := next.CheckCertLogin(); err != nil || next.TLS == nil {
		return err
	}
	loaded, err := s.loadTLS(next)
	if err != nil {
		return err
	}
	isNewFile := next.TLS.CertFile != "" && (was.TLS == nil || was.TLS.CertFile != next.TLS.CertFile)
	for _, c := range loaded.Certificates {
		if isNewFile && time.Now().After(c.Leaf.NotAfter) {
			return fmt.Errorf("the certificate in %s expired on %s", next.TLS.CertFile, c.Leaf.NotAfter.Format(time.DateOnly))
		}
		if isNewFile && !certfile.IsForServers(c.Leaf) {
			return fmt.Errorf("the certificate in %s is not for servers: its extended key usage lacks serverAuth", next.TLS.CertFile)
		}
	}
	return nil
}

// CheckMQTT reports whether the TLS settings of an MQTT listener can be used, without binding its address.
func (s *Set) CheckMQTT(l config.Listener) (err error) {
	if l.TLS != nil {
		_, err = s.loadTLS(l)
	}
	return err
}

// loadTLS reads the files of a TLS listener on trial.
func (s *Set) loadTLS(cfg config.Listener) (*tls.Config, error) {
	t, err := s.resolveOnTrial(cfg.Key(), *cfg.TLS)
	if err != nil {
		return nil, err
	}
	if l := s.named(cfg); l != nil {
		return t.Renew(l.socket.TLSConfig())
	}
	return t.Config()
}

// resolveOnTrial is [certs.Source.Resolve] without its effects on the node.
func (s *Set) resolveOnTrial(key string, c config.TLS) (transport.TLS, error) {
	source := s.o.Certs
	source.CRLs = nil                             // the node must keep following the CRL file of the open listener
	source.Always = slog.New(slog.DiscardHandler) // the warnings follow when the listener opens
	return source.Resolve(key, c)
}

// reserve binds the address of a listener that needs a new socket. The caller holds restartMu.
func (s *Set) reserve(cfg config.Listener, wanted map[string]config.Listener) error {
	if l := s.named(cfg); l != nil && l.keepsSocket(cfg) {
		return nil
	}
	inUseBy := func(owner string) error {
		return fmt.Errorf("listener %s: %s is in use by the listener %s", Name(cfg), cfg.Address, owner)
	}
	for name, other := range wanted {
		if name != Name(cfg) && overlap(bindingOf(other), bindingOf(cfg)) {
			return inUseBy(name)
		}
	}
	address := bindingOf(cfg)
	freesPort := func(l *mqttListener) bool {
		return !l.keepsSocket(wanted[l.name]) && overlap(binding{l.bound.String(), l.settings.IPv6Only}, address)
	}
	if slices.ContainsFunc(s.mqttListeners(), freesPort) { // until then, only the host can be tried
		address.text = net.JoinHostPort(config.SpecificHost(cfg.Address), "0")
	}
	s.releaseAddress(address)
	socket, err := s.o.Driver.Open(transport.ListenOptions{Name: Name(cfg), Address: address.text, IPv6Only: cfg.IPv6Only})
	if err != nil {
		for _, l := range s.Listening() {
			if overlap(binding{text: l.Address}, address) {
				return inUseBy(l.Name)
			}
		}
		return openError(Name(cfg), cfg.Address, err)
	}
	expiry := time.AfterFunc(reservationTime, func() { _ = socket.Close() }) // it has no connections to lose
	s.reserved = append(s.reserved, &reservation{address, socket, expiry})
	return nil
}

// A binding is the TCP address of a listener.
type binding struct {
	text       string
	isIPv6Only bool
}

func bindingOf(l config.Listener) binding { return binding{l.Address, l.IPv6Only} }

// overlap reports whether two addresses cannot both be bound.
func overlap(a, b binding) bool {
	hostA, portA := splitAddress(a.text)
	hostB, portB := splitAddress(b.text)
	return portA == portB && portA != "0" && (a.includes(hostB) || b.includes(hostA))
}

// includes reports whether a socket with the binding also gets the connections to the host inner.
func (b binding) includes(inner string) bool {
	outer, _ := splitAddress(b.text)
	switch outer {
	case inner:
		return true
	case "", "::":
		return !b.isIPv6Only || inner == "" || strings.Contains(inner, ":")
	case "0.0.0.0":
		return !strings.Contains(inner, ":")
	}
	return outer == "localhost" && inner == "127.0.0.1"
}

// Release frees the addresses that [Set.Prepare] has reserved.
func (s *Set) Release() {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	for _, r := range s.reserved {
		r.release()
	}
	s.reserved = nil
}

// releaseAddress frees the reservations that keep an address from being bound. The caller holds restartMu.
func (s *Set) releaseAddress(address binding) {
	for _, r := range s.reserved {
		if overlap(r.address, address) {
			r.release()
		}
	}
}

// release may be called more than once.
func (r *reservation) release() {
	r.expiry.Stop()
	_ = r.socket.Close() // it has no connections to lose
}
