package listen

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// mqttListener is an open MQTT listener.
type mqttListener struct {
	clientListener
	settings  config.Listener     // as configured when it was opened; guarded by Set.restartMu
	wsOptions websocket.Options   // without the settings that all WebSocket listeners share
	upgrader  *websocket.Upgrader // nil if the listener does not use WebSocket
}

func (l *mqttListener) serve() error { return l.socket.Serve(l.engine) }

// Name returns the name of an MQTT listener, such as "mqtt:tcp external".
func Name(l config.Listener) string { return "mqtt:" + l.Type + " " + l.Name }

// OpenMQTT binds an MQTT listener. It does not accept clients until [Set.Serve].
func (s *Set) OpenMQTT(l config.Listener) error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	_, err := s.openConfigured(l)
	return err
}

// CheckMQTT reports whether the TLS settings of an MQTT listener can be used, without binding its address.
func (s *Set) CheckMQTT(l config.Listener) error {
	if l.TLS == nil {
		return nil
	}
	source := s.o.Certs
	source.CRLs = nil // the node must keep following the CRL file of the open listener
	t, err := source.Resolve(l.Key(), *l.TLS)
	if err == nil {
		_, err = t.Config()
	}
	return err
}

// mqttListeners returns the open MQTT listeners. The caller must not modify the slice.
func (s *Set) mqttListeners() []*mqttListener {
	if open := s.mqtt.Load(); open != nil {
		return *open
	}
	return nil
}

// openMQTT binds a listener and adds it to the set. The caller holds restartMu.
func (s *Set) openMQTT(cfg config.Listener) (*mqttListener, error) {
	l := &mqttListener{clientListener: clientListener{name: Name(cfg)}}
	if err := cfg.CheckCertLogin(); err != nil {
		return nil, &startup.Error{What: "listener " + l.name, Err: err, Code: startup.ExitConfig}
	}
	opts, err := s.transportOptions(l.name, cfg.Key(), cfg)
	if err != nil {
		return nil, err
	}
	if w := cfg.WebSocket; w != nil {
		l.wsOptions = websocket.Options{Path: w.Path, MaxRequest: w.MaxHeaderSize, Forwarding: s.forwarding(l.name, cfg.Key(), w)}
		if l.upgrader, err = websocket.NewUpgrader(webSocketOptions(s.o.Config(), l.wsOptions)); err != nil {
			return nil, fmt.Errorf("listener %s: %w", l.name, err)
		}
		opts.Upgrader = l.upgrader
	}
	if l.socket, err = s.o.Driver.Open(opts); err != nil {
		return nil, openError(l.name, cfg.Address, err)
	}
	l.bound, l.requiresCert = l.socket.Addr(), opts.TLS != nil && opts.TLS.RequireCert
	if l.engine, err = s.o.Engine.AddListener(engineOptions(cfg, l.bound)); err != nil {
		return nil, errors.Join(fmt.Errorf("listener %s: %w", l.name, err), l.socket.Close())
	}
	open := append(slices.Clone(s.mqttListeners()), l)
	s.mqtt.Store(&open)
	s.Configure(s.o.Config()) // the configuration may have changed before l was in the list
	return l, nil
}

// webSocketOptions adds the settings that all WebSocket listeners share to the options of one listener.
func webSocketOptions(cfg *config.Config, o websocket.Options) websocket.Options {
	o.AnyProtocol = !cfg.Bool("mqtt.websocket_protocol_header")
	return o
}

// Configure applies the settings that can change while listeners are open. They all concern WebSocket.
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
