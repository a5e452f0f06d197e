package listen

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/control"
)

var (
	errNotOpen        = fmt.Errorf("%w is open", control.ErrNoListener)
	errNotConfigured  = fmt.Errorf("%w is configured", control.ErrNoListener)
	errPluginListener = errors.New("it belongs to a plugin: unload or load the plugin instead")
)

// StopMQTT closes an MQTT listener. Connected clients stay. name has one of the forms that matchesName accepts.
func (s *Set) StopMQTT(name string) error {
	if strings.HasPrefix(name, "http") {
		return errPluginListener
	}
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if err := s.o.Serving(); err != nil {
		return err
	}
	l := s.findMQTT(name)
	if l == nil {
		return cmp.Or(s.rejectGateway(name), errNotOpen)
	}
	s.closed[l.name] = closedListener{stopped: true}
	return s.closeMQTT(l)
}

// RestartMQTT closes an MQTT listener if it is open, and opens it as it is configured.
func (s *Set) RestartMQTT(name string) error {
	if strings.HasPrefix(name, "http") {
		return errPluginListener
	}
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if err := s.o.Serving(); err != nil {
		return err
	}
	old := s.findMQTT(name)
	if old != nil {
		name = old.name
	}
	all := s.configured(s.o.Config())
	i := slices.IndexFunc(all, func(l config.Listener) bool { return matchesName("mqtt:"+l.Type, l.Name, l.Address, name) })
	if i < 0 {
		return cmp.Or(s.rejectGateway(name), errNotConfigured)
	}
	if old != nil {
		if err := s.closeMQTT(old); err != nil {
			return err
		}
	}
	return s.startMQTT(all[i])
}

// MQTTAddress returns the address to display for a configured MQTT listener, and whether the listener is open.
func (s *Set) MQTTAddress(cfg config.Listener) (address string, open bool) {
	if l := s.named(cfg); l != nil {
		return displayAddress(cfg.Address, l.bound), true
	}
	return cfg.Address, false
}

// RemainingClients counts the clients of a configured MQTT listener that have stayed since it was closed.
func (s *Set) RemainingClients(cfg config.Listener) int {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if l := s.findRetired(Name(cfg)); l != nil {
		return l.engine.Info().CurrentConnections
	}
	return 0
}

// findRetired returns the closed listener with a name whose clients may stay, or nil. The caller holds restartMu.
func (s *Set) findRetired(name string) *mqttListener {
	for _, l := range s.retired {
		if l.name == name && !l.isBarred {
			return l
		}
	}
	return nil
}

// named returns the open listener that has the name of cfg, or nil. Unlike findMQTT, it never takes a name for a port.
func (s *Set) named(cfg config.Listener) *mqttListener {
	for _, l := range s.mqttListeners() {
		if l.name == Name(cfg) {
			return l
		}
	}
	return nil
}

// findMQTT returns the named MQTT listener, or nil if it is not open.
func (s *Set) findMQTT(name string) *mqttListener {
	for _, l := range s.mqttListeners() {
		kind, own, _ := strings.Cut(l.name, " ")
		if matchesName(kind, own, l.bound.String(), name) {
			return l
		}
	}
	return nil
}

// rejectGateway returns errPluginListener if name refers to the listener of a gateway.
func (s *Set) rejectGateway(name string) error {
	for _, l := range s.gateways.list() {
		if matchesName(l.name, "", l.bound.String(), name) {
			return errPluginListener
		}
	}
	return nil
}

// closeMQTT closes a listener and removes it from the set. The caller holds restartMu.
func (s *Set) closeMQTT(l *mqttListener) error {
	open := slices.DeleteFunc(slices.Clone(s.mqttListeners()), func(o *mqttListener) bool { return o == l })
	s.mqtt.Store(&open)
	s.retired = slices.DeleteFunc(s.retired, func(o *mqttListener) bool { return o.isBarred || o.engine.Info().CurrentConnections == 0 })
	s.retired = append(s.retired, l)
	s.o.Log.Info("listener closed", "listener", l.name, "address", l.bound.String())
	return l.stopAccepting()
}

// matchesName reports whether query refers to the listener with the given kind ("mqtt:tcp"), name and address. The
// query may be "mqtt:tcp external", "mqtt:tcp 1883" or "mqtt:tcp 0.0.0.0:1883", with or without "mqtt:".
func matchesName(kind, name, address, query string) bool {
	queryKind, which, _ := strings.Cut(query, " ")
	if queryKind != kind && "mqtt:"+queryKind != kind {
		return false
	}
	if which == name || which == address {
		return true
	}
	_, port := splitAddress(address)
	host, queryPort := splitAddress(which)
	return port == queryPort && port != "0" && (host == "" || isWildcard(which) && (port == address || isWildcard(address)))
}
