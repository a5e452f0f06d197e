package listen

import (
	"errors"
	"net"
	"reflect"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

// closedListener records why a configured MQTT listener is not open.
type closedListener struct {
	stopped bool            // by an operator
	port    string          // the port that it had before CloseChanged closed it
	failed  config.Listener // the settings with which it could not be opened
	err     error
}

// CloseChanged closes the MQTT listeners that next removes or configures differently. Their clients stay connected.
func (s *Set) CloseChanged(next *config.Config) (err error) {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	wanted := next.Listeners()
	for _, l := range s.mqttListeners() {
		if slices.ContainsFunc(wanted, func(w config.Listener) bool { return reflect.DeepEqual(w, l.settings) }) {
			continue
		}
		_, port := splitAddress(l.bound.String())
		s.closed[l.name] = closedListener{port: port}
		err = errors.Join(err, s.closeMQTT(l))
	}
	return err
}

// OpenMissing opens the configured MQTT listeners that are closed, unless an operator has stopped them. One that has
// failed with the same settings is tried again only with retry, because its address may belong to a broker that is
// being migrated. [Set.Failures] has the errors.
func (s *Set) OpenMissing(retry bool) {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if s.o.Serving() != nil {
		return
	}
	for _, cfg := range s.o.Config().Listeners() {
		was := s.closed[Name(cfg)]
		if s.findMQTT(Name(cfg)) == nil && !was.stopped && (retry || !reflect.DeepEqual(was.failed, cfg)) {
			_ = s.startMQTT(cfg) // it records the error
		}
	}
}

// Failures returns, by key, the error of each configured MQTT listener that could not be opened.
func (s *Set) Failures() map[string]error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	failures := map[string]error{}
	for _, cfg := range s.o.Config().Listeners() {
		if was := s.closed[Name(cfg)]; was.err != nil {
			failures[cfg.Key()] = was.err
		}
	}
	return failures
}

// startMQTT opens a listener on a running node and accepts clients on it. The caller holds restartMu.
func (s *Set) startMQTT(cfg config.Listener) error {
	l, err := s.openConfigured(cfg)
	if err != nil {
		return err
	}
	if err := l.serve(); err != nil {
		s.closed[l.name] = closedListener{failed: cfg, err: err}
		return errors.Join(err, s.closeMQTT(l))
	}
	s.o.Log.Info("listening", "listener", l.name, "address", l.bound.String())
	return nil
}

// openConfigured is openMQTT, and records the result. The caller holds restartMu.
func (s *Set) openConfigured(cfg config.Listener) (*mqttListener, error) {
	was, bind := s.closed[Name(cfg)], cfg
	if host, port := splitAddress(cfg.Address); port == "0" && was.port != "" { // keep the port that clients already know
		bind.Address = net.JoinHostPort(host, was.port)
	}
	l, err := s.openMQTT(bind)
	if err != nil {
		s.closed[Name(cfg)] = closedListener{port: was.port, failed: cfg, err: err}
		return nil, err
	}
	l.settings = cfg
	delete(s.closed, l.name)
	return l, nil
}
