package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/control"
)

var (
	errNoListener     = fmt.Errorf("%w is open", control.ErrNoListener)
	errNotConfigured  = fmt.Errorf("%w is configured", control.ErrNoListener)
	errPluginListener = errors.New("it belongs to a plugin: unload or load that one")
)

// stopListener closes an MQTT listener, which is named as in Addr or by its type and address.
func (n *Node) stopListener(name string) error {
	if strings.HasPrefix(name, "http") {
		return errPluginListener
	}
	n.switching.Lock()
	defer n.switching.Unlock()
	if err := n.serves(); err != nil {
		return err
	}
	l := n.openAs(name)
	if l == nil {
		return cmp.Or(n.pluginHas(name), errNoListener)
	}
	return n.closeListener(l)
}

// restartListener opens an MQTT listener as it is configured, after it has closed it where it is open.
func (n *Node) restartListener(name string) error {
	if strings.HasPrefix(name, "http") {
		return errPluginListener
	}
	n.switching.Lock()
	defer n.switching.Unlock()
	if err := n.serves(); err != nil {
		return err
	}
	old := n.openAs(name)
	if old != nil {
		name = old.name
	}
	all := n.Config().Listeners()
	i := slices.IndexFunc(all, func(l config.Listener) bool { return isCalled("mqtt:"+l.Type, l.Name, l.Address, name) })
	if i < 0 {
		return cmp.Or(n.pluginHas(name), errNotConfigured)
	}
	if old != nil {
		if err := n.closeListener(old); err != nil {
			return err
		}
	}
	l, err := n.openListener(all[i])
	if err != nil {
		return err
	}
	open := append(slices.Clone(n.mqttListeners()), l)
	n.mqtt.Store(&open)
	n.configureWebSocket(n.Config())
	if err := l.serve(); err != nil {
		return errors.Join(err, n.closeListener(l))
	}
	n.log.Info("listening", "listener", l.name, "address", l.addr().String())
	return nil
}

// openAs finds an open MQTT listener; nil is none.
func (n *Node) openAs(name string) *mqttListener {
	for _, l := range n.mqttListeners() {
		kind, own, _ := strings.Cut(l.name, " ")
		if isCalled(kind, own, l.addr().String(), name) {
			return l
		}
	}
	return nil
}

// pluginHas says that a listener is a plugin's.
func (n *Node) pluginHas(name string) error {
	for _, a := range n.sockets.list() {
		if isCalled(a.name, "", a.addr().String(), name) {
			return errPluginListener
		}
	}
	return nil
}

// closeListener closes an MQTT listener and takes it off the list.
func (n *Node) closeListener(l *mqttListener) error {
	open := slices.DeleteFunc(slices.Clone(n.mqttListeners()), func(o *mqttListener) bool { return o == l })
	n.mqtt.Store(&open)
	n.log.Info("listener closed", "listener", l.name, "address", l.addr().String())
	return l.close()
}

// isCalled says whether a listener of a kind, mqtt:tcp, is meant by "mqtt:tcp external", "mqtt:tcp 1883" or "mqtt:tcp 0.0.0.0:1883".
func isCalled(kind, name, address, asked string) bool {
	askedKind, which, _ := strings.Cut(asked, " ")
	if askedKind != kind && "mqtt:"+askedKind != kind {
		return false
	}
	if which == name || which == address {
		return true
	}
	_, port := splitAddress(address)
	host, askedPort := splitAddress(which)
	return port == askedPort && port != "0" && host == ""
}

// splitAddress cuts an address, which may be a port alone.
func splitAddress(address string) (host, port string) {
	if host, port, err := net.SplitHostPort(address); err == nil {
		return host, port
	}
	return "", address
}
