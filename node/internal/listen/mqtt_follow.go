package listen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// The listeners follow a new configuration in two steps. [Set.Withdraw] ends the access that it no longer grants. [Set.OpenMissing]
// applies the rest, once its zones and plugins are in effect.
//
// Invariant: all clients of an engine listener have passed the same access settings. If those change, that listener is closed for
// good, also to the connections in their handshakes, and the socket gets a new one.

// closedListener records why a configured MQTT listener is not open.
type closedListener struct {
	stopped bool            // by an operator
	port    string          // the port that it had before its settings changed
	failed  config.Listener // the settings with which it could not be opened
	err     error
}

// listenersByName returns the MQTT listeners of a configuration.
func (s *Set) listenersByName(cfg *config.Config) map[string]config.Listener {
	all := map[string]config.Listener{}
	for _, l := range s.configured(cfg) {
		all[Name(l)] = l
	}
	return all
}

// Withdraw closes the sockets that next does not need, and disconnects the clients of listeners that it turns off or gives other
// access settings. No listener opens until the caller has put next into effect and calls resume.
func (s *Set) Withdraw(ctx context.Context, next *config.Config) (resume func()) {
	s.restartMu.Lock()
	wanted := s.listenersByName(next)
	for _, l := range s.losingClients(wanted) {
		why := "the access settings of the listener have changed"
		if _, stays := wanted[l.name]; !stays {
			why = "the listener has been turned off"
		}
		l.isBarred = true
		if count := l.engine.Close(ctx, why); count > 0 {
			s.evicted.Add(count)
			s.o.Log.Warn("clients disconnected", "listener", l.name, "count", count, "reason", why)
		}
	}
	for _, l := range s.mqttListeners() {
		cfg, stays := wanted[l.name]
		switch {
		case l.keepsSocket(cfg):
		case stays && s.o.Serving() == nil:
			l.isUnbound = true
			_ = l.socket.Close() // a listening socket has no data to lose
		default:
			s.closeChanged(l, closedListener{})
		}
		l.isOutdated = l.isBarred || l.isUnbound || !reflect.DeepEqual(cfg, l.settings)
	}
	for name, l := range s.listenersByName(s.o.Config()) {
		if _, stays := wanted[name]; !stays {
			delete(s.closed, name)
			s.o.Certs.CRLs.Remove(l.Key())
		}
	}
	return s.restartMu.Unlock
}

// Disconnected returns how many clients [Set.Withdraw] has disconnected since the start.
func (s *Set) Disconnected() int { return int(s.evicted.Load()) }

// losingClients returns the open and closed listeners whose clients must leave. The caller holds restartMu.
func (s *Set) losingClients(wanted map[string]config.Listener) []*mqttListener {
	return slices.DeleteFunc(slices.Concat(s.mqttListeners(), s.retired), func(l *mqttListener) bool {
		next, stays := wanted[l.name]
		return l.isBarred || (stays && l.settings.KeepsClients(next))
	})
}

// keepsSocket reports whether the socket of l can have the settings next, which are empty if l is turned off.
func (l *mqttListener) keepsSocket(next config.Listener) bool {
	was := l.settings
	hasSameAddress := config.ListenAddress(next.Address) == config.ListenAddress(was.Address) || next.Address == l.bound.String()
	// The kernel does not size a socket's buffer again once it has been given a size.
	freesBuffer := (was.ReceiveBuffer > 0 && next.ReceiveBuffer == 0) || (was.SendBuffer > 0 && next.SendBuffer == 0)
	return hasSameAddress && next.IPv6Only == was.IPv6Only && !freesBuffer
}

// closeChanged closes a listener whose socket cannot take its new settings. The caller holds restartMu.
func (s *Set) closeChanged(l *mqttListener, why closedListener) {
	why.port = l.chosenPort()
	s.closed[l.name] = why
	if err := s.closeMQTT(l); err != nil {
		s.o.Log.Error("cannot close a listener cleanly", "listener", l.name, "err", err)
	}
}

// OpenMissing updates the open MQTT listeners, and opens those that are closed, unless an operator has stopped them. One that has
// failed with the same settings is tried again only with retry, because its address may belong to a broker that is
// being migrated. [Set.Failures] has the errors.
func (s *Set) OpenMissing(retry bool) {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if s.o.Serving() != nil {
		return
	}
	for _, cfg := range s.configured(s.o.Config()) {
		was := s.closed[Name(cfg)]
		mayOpen := !was.stopped && (retry || !reflect.DeepEqual(was.failed, cfg))
		switch l := s.named(cfg); {
		case l != nil && l.isOutdated:
			if err := s.updateMQTT(l, cfg); err != nil {
				s.closeChanged(l, closedListener{failed: cfg, err: err})
			}
		case l == nil && mayOpen:
			_ = s.startMQTT(cfg) // it records the error
		}
	}
}

// RetryFiles opens the listeners that have failed for a file, if their settings are unchanged and their files can be used now.
// It returns the errors of those that stay closed. An address that could not be bound is never tried again, as in [Set.OpenMissing].
func (s *Set) RetryFiles() (err error) {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if s.o.Serving() != nil {
		return nil
	}
	for _, cfg := range s.configured(s.o.Config()) {
		was := s.closed[Name(cfg)]
		if !AwaitsFile(cfg, was.err) || !reflect.DeepEqual(was.failed, cfg) {
			continue
		}
		if unusable := s.CheckMQTT(cfg); unusable != nil { // unlike a real attempt, this does not repeat the listener's warnings
			was.err = unusable
			s.closed[Name(cfg)] = was
			err = errors.Join(err, fmt.Errorf("listener %s stays closed: %w", Name(cfg), unusable))
			continue
		}
		err = errors.Join(err, s.startMQTT(cfg))
	}
	for _, pending := range s.pendingHTTPS.Range {
		err = errors.Join(err, pending.(pendingHTTPS).plugin.retryHTTPS())
	}
	return err
}

// AwaitsFile reports whether [Set.RetryFiles] tries a listener that has failed with err.
func AwaitsFile(l config.Listener, err error) bool { return l.TLS != nil && isFileError(err) }

// isFileError reports whether a TLS listener has failed for another reason than its address.
func isFileError(err error) bool {
	e, ok := errors.AsType[*startup.Error](err)
	return err != nil && (!ok || e.Code != startup.ExitListen)
}

// OpenKeys returns the keys of the open MQTT listeners. It never blocks.
func (s *Set) OpenKeys() (keys []string) {
	for _, l := range s.mqttListeners() {
		keys = append(keys, l.settings.Key())
	}
	return keys
}

// Failures returns, by key, the error of each configured MQTT listener that could not be opened.
func (s *Set) Failures() map[string]error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	failures := map[string]error{}
	for _, cfg := range s.configured(s.o.Config()) {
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
	was := s.closed[Name(cfg)]
	l, err := s.openMQTT(cfg, withKnownPort(cfg.Address, was.port))
	if err != nil {
		s.closed[Name(cfg)] = closedListener{port: was.port, failed: cfg, err: err}
		return nil, err
	}
	delete(s.closed, l.name)
	return l, nil
}

// chosenPort returns the listener's port if the system has chosen it, and "" otherwise.
func (l *mqttListener) chosenPort() (port string) {
	if _, configured := splitAddress(l.settings.Address); configured == "0" {
		_, port = splitAddress(l.bound.String())
	}
	return port
}

// withKnownPort replaces port 0 with the port that clients already know, if there is one.
func withKnownPort(address, known string) string {
	if host, port := splitAddress(address); port == "0" && known != "" {
		return net.JoinHostPort(host, known)
	}
	return address
}
