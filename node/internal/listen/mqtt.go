package listen

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// mqttListener is an open MQTT listener. New settings replace it with another one, which may share its socket.
type mqttListener struct {
	clientListener
	settings   config.Listener     // in effect
	isOutdated bool                // the configuration has other settings; guarded by Set.restartMu
	isBarred   bool                // its engine listener is closed, so it admits nobody; guarded by Set.restartMu
	isUnbound  bool                // its socket is closed, and it awaits a new one; guarded by Set.restartMu
	wsOptions  websocket.Options   // without the settings that all WebSocket listeners share
	upgrader   *websocket.Upgrader // nil if the listener does not use WebSocket
}

func (l *mqttListener) serve() error { return l.socket.Serve(l.engine) }

// Name returns the name of an MQTT listener, such as "mqtt:tcp external".
func Name(l config.Listener) string { return "mqtt:" + l.Type + " " + l.Name }

// OpenMQTT binds the configured MQTT listeners. They do not accept clients until [Set.Serve]. Those for which mayFail is true are
// bound last, and [Set.Failures] has their errors.
func (s *Set) OpenMQTT(mayFail func(config.Listener) bool) error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	var last []config.Listener
	for _, l := range s.configured(s.o.Config()) {
		if mayFail(l) {
			last = append(last, l)
		} else if _, err := s.openConfigured(l); err != nil {
			return err
		}
	}
	for _, l := range last {
		_, _ = s.openConfigured(l) // it records the error
	}
	return nil
}

// mqttListeners returns the open MQTT listeners. The caller must not modify the slice.
func (s *Set) mqttListeners() []*mqttListener {
	if open := s.mqtt.Load(); open != nil {
		return *open
	}
	return nil
}

// newMQTT returns a listener that has no socket yet, and the options for that socket.
func (s *Set) newMQTT(cfg config.Listener) (l *mqttListener, opts transport.ListenOptions, err error) {
	l = &mqttListener{name: Name(cfg), settings: cfg}
	if err := cfg.CheckCertLogin(); err != nil {
		return nil, opts, &startup.Error{What: "listener " + l.name, Err: err, Code: startup.ExitConfig}
	}
	if opts, err = s.transportOptions(l.name, cfg.Key(), cfg); err != nil {
		return nil, opts, err
	}
	l.requiresCert = opts.TLS != nil && opts.TLS.RequireCert
	if w := cfg.WebSocket; w != nil {
		l.wsOptions = websocket.Options{Path: w.Path, MaxRequest: w.MaxHeaderSize, Forwarding: s.forwarding(l.name, cfg.Key(), w)}
		if l.upgrader, err = websocket.NewUpgrader(webSocketOptions(s.o.Config(), l.wsOptions)); err != nil {
			return nil, opts, fmt.Errorf("listener %s: %w", l.name, err)
		}
		opts.Upgrader = l.upgrader
	}
	return l, opts, nil
}

// openMQTT binds a listener to an address and adds it to the set. The caller holds restartMu.
func (s *Set) openMQTT(cfg config.Listener, address string) (*mqttListener, error) {
	l, opts, err := s.newMQTT(cfg)
	if err != nil {
		return nil, err
	}
	if err := s.bind(l, opts, address); err != nil {
		return nil, err
	}
	old := s.findRetired(l.name)
	if old != nil {
		l.engine, err = old.engine, old.engine.Reopen(engineOptions(cfg, l.bound))
	} else {
		l.engine, err = s.o.Engine.AddListener(engineOptions(cfg, l.bound))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listener %s: %w", l.name, err), l.socket.Close())
	}
	s.retired = slices.DeleteFunc(s.retired, func(o *mqttListener) bool { return o == old })
	s.publish(append(slices.Clone(s.mqttListeners()), l))
	return l, nil
}

// bind gives l a new socket. The caller holds restartMu.
func (s *Set) bind(l *mqttListener, opts transport.ListenOptions, address string) (err error) {
	opts.Address = address
	s.releaseAddress(binding{address, opts.IPv6Only})
	if l.socket, err = s.o.Driver.Open(opts); err != nil {
		return openError(l.name, address, err)
	}
	l.bound = l.socket.Addr()
	return nil
}

// updateMQTT replaces a listener with one that has new settings. That takes over its socket unless old is unbound, and its clients
// and counters unless old is barred. The caller holds restartMu, and closes old after an error.
func (s *Set) updateMQTT(old *mqttListener, cfg config.Listener) error {
	l, opts, err := s.newMQTT(cfg)
	if err != nil {
		return err
	}
	l.socket = old.socket
	l.bound = old.bound
	l.engine = old.engine
	if old.isUnbound {
		if err := s.bind(l, opts, withKnownPort(cfg.Address, old.chosenPort())); err != nil {
			return err
		}
	}
	if old.isBarred {
		l.engine, err = s.o.Engine.AddListener(engineOptions(cfg, l.bound))
	} else {
		err = l.engine.Configure(engineOptions(cfg, l.bound))
	}
	if err != nil {
		return errors.Join(err, l.socket.Close())
	}
	if old.isUnbound {
		err = l.serve()
	} else {
		opts.Address = l.socket.Options().Address
		err = l.socket.Switch(opts, l.engine)
	}
	if err != nil {
		return errors.Join(err, l.stopAccepting())
	}
	open := slices.Clone(s.mqttListeners())
	open[slices.Index(open, old)] = l
	s.publish(open)
	s.o.Log.Info("listening", "listener", l.name, "address", l.bound.String())
	return nil
}

// publish replaces the list of open listeners. The caller holds restartMu.
func (s *Set) publish(open []*mqttListener) {
	s.mqtt.Store(&open)
	s.Configure(s.o.Config()) // the configuration may have changed before a listener was in the list
}

// webSocketOptions adds the settings that all WebSocket listeners share to the options of one listener.
func webSocketOptions(cfg *config.Config, o websocket.Options) websocket.Options {
	o.AnyProtocol = !cfg.Bool("mqtt.websocket_protocol_header")
	return o
}

// Configure applies the settings that all WebSocket listeners share.
func (s *Set) Configure(cfg *config.Config) {
	for _, l := range s.mqttListeners() {
		if l.upgrader == nil {
			continue
		}
		if err := l.upgrader.Configure(webSocketOptions(cfg, l.wsOptions)); err != nil {
			s.o.Log.Error("cannot apply the WebSocket settings", "listener", l.name, "err", err)
		}
	}
}
