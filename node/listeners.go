package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/node/websocket"
)

// clientListener is one open address for clients: the socket of the transport and the
// engine's side of it.
type clientListener struct {
	name   string // as in Addr: "mqtt:tcp external"; of a plugin its protocol: "stomp"
	bound  net.Addr
	socket *transport.Listener // nil for datagrams
	dtls   *certificate        // nil but for datagrams with DTLS
	side   *engine.Listener
	proven bool // only clients with a certificate get in
}

func (l *clientListener) addr() net.Addr { return l.bound }

// reload reads certificates again.
func (l *clientListener) reload() error {
	if l.dtls != nil {
		return l.dtls.reload()
	}
	if l.socket == nil {
		return nil
	}
	return l.socket.Reload()
}

// close stops listening; connections stay until the engine ends them.
func (l *clientListener) close() error {
	l.side.Remove()
	if l.socket == nil {
		return nil
	}
	return l.socket.Close()
}

// clientListeners returns the open addresses for clients: those of MQTT, then those of plugins.
func (n *Node) clientListeners() []*clientListener {
	var out []*clientListener
	for _, l := range n.mqttListeners() {
		out = append(out, &l.clientListener)
	}
	for _, a := range n.sockets.list() {
		out = append(out, &a.clientListener)
	}
	return out
}

// mqttListener is an address for MQTT.
type mqttListener struct {
	clientListener
	ws  websocket.Options   // without what is common to all
	web *websocket.Upgrader // nil without WebSocket
}

func (l *mqttListener) serve() error { return l.socket.Serve(l.side) }

// openMQTT opens every MQTT listener of the configuration. On an error those that were
// opened are closed again.
func (n *Node) openMQTT() error {
	var open []*mqttListener
	var imported []config.Listener
	own := n.ownConfig()
	for _, l := range n.Config().Listeners() {
		if own.isImported(l) {
			imported = append(imported, l)
			continue
		}
		one, err := n.openListener(l)
		if err != nil {
			for _, o := range open {
				err = errors.Join(err, o.close())
			}
			return err
		}
		open = append(open, one)
	}
	for _, l := range imported { // the old broker may have the address still, or one of the node's own
		if one, err := n.openListener(l); err != nil {
			n.logging.always.Warn("an imported listener stays closed", "node", n.name, "listener", listenerKey(l), "err", err)
		} else {
			open = append(open, one)
		}
	}
	n.mqtt.Store(&open)
	n.configureWebSocket(n.Config()) // which may have changed meanwhile
	return nil
}

// mqttListeners returns the open MQTT listeners, none before the node serves. A list
// never changes: there is a new one when an operator closes or opens one of them.
func (n *Node) mqttListeners() []*mqttListener {
	if open := n.mqtt.Load(); open != nil {
		return *open
	}
	return nil
}

func (n *Node) openListener(l config.Listener) (*mqttListener, error) {
	name := "mqtt:" + l.Type + " " + l.Name
	if err := l.CheckCertLogin(); err != nil {
		return nil, &StartError{What: "listener " + name, Err: err, Code: ExitConfig}
	}
	opts, err := n.listenOptions(name, listenerKey(l), l)
	if err != nil {
		return nil, err
	}
	var web *websocket.Upgrader
	var ws websocket.Options
	if l.WebSocket != nil {
		ws = websocket.Options{Path: l.WebSocket.Path, MaxRequest: l.WebSocket.MaxHeaderSize, Forwarding: n.forwarding(name, listenerKey(l), l.WebSocket)}
		if web, err = websocket.NewUpgrader(webSocketOptions(n.Config(), ws)); err != nil {
			return nil, fmt.Errorf("listener %s: %w", name, err)
		}
		opts.Upgrader = web
	}
	socket, err := n.driver.Open(opts)
	if err != nil {
		return nil, openError(name, l.Address, err)
	}
	side, err := n.engine.AddListener(listenerOptions(l, shownAddress(l.Address, socket.Addr())))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listener %s: %w", name, err), socket.Close())
	}
	proven := opts.TLS != nil && opts.TLS.RequireCert
	return &mqttListener{clientListener{name: name, bound: socket.Addr(), socket: socket, side: side, proven: proven}, ws, web}, nil
}

// webSocketOptions adds what all WebSocket listeners have in common to the options of one.
func webSocketOptions(cfg *config.Config, o websocket.Options) websocket.Options {
	o.AnyProtocol = !cfg.Bool("mqtt.websocket_protocol_header")
	return o
}

// configureWebSocket brings the WebSocket listeners to a configuration.
func (n *Node) configureWebSocket(cfg *config.Config) {
	for _, l := range n.mqttListeners() {
		if l.web == nil {
			continue
		}
		if err := l.web.Configure(webSocketOptions(cfg, l.ws)); err != nil {
			n.log.Error("listener not configured", "listener", l.name, "err", err)
		}
	}
}

// listenOptions cuts a listener into the transport's form. key is what its keys begin with.
func (n *Node) listenOptions(name, key string, l config.Listener) (transport.ListenOptions, error) {
	o := transport.ListenOptions{
		Name:          name,
		Address:       l.Address,
		ProxyProtocol: l.ProxyProtocol,
		ProxyTimeout:  l.ProxyProtocolTimeout,
		Access:        access(l.Access),
		Refused:       n.fullLine(name, key, l),
		KeepAlive:     transport.KeepAlive{Off: l.KeepAlive.Probes == 0, Idle: l.KeepAlive.Idle, Interval: l.KeepAlive.Interval, Probes: l.KeepAlive.Probes},
		Backlog:       l.Backlog,
		ReceiveBuffer: int(l.ReceiveBuffer),
		SendBuffer:    int(l.SendBuffer),
	}
	if l.TLS != nil {
		t, err := n.tlsFiles(key, *l.TLS)
		if err != nil {
			return o, err
		}
		o.TLS, o.HandshakeTimeout = &t, l.TLS.HandshakeTimeout
	}
	return o, nil
}

// access cuts the rules on addresses into the transport's form.
func access(rules []config.AccessRule) transport.Access {
	out := accessRules(rules)
	if len(rules) > 0 { // an address without a rule is let in
		out = append(out, transport.AccessRule{Allow: true})
	}
	return out
}

// knownCiphers leaves out the cipher suites that Go has not, which the files of EMQ
// name, as long as one is left.
func (n *Node) knownCiphers(names []string) ([]string, error) {
	var known, unknown []string
	for _, name := range names {
		if _, ok := transport.CipherSuite(name); ok {
			known = append(known, name)
		} else {
			unknown = append(unknown, name)
		}
	}
	if len(unknown) == 0 {
		return known, nil
	}
	if len(known) == 0 {
		return nil, &StartError{What: "none of the cipher suites is known: " + strings.Join(unknown, ", "), Code: ExitConfig}
	}
	n.logging.always.Warn("cipher suites that do not exist here are left out", "node", n.name, "left_out", strings.Join(unknown, ","))
	return known, nil
}

func accessRules(rules []config.AccessRule) (a transport.Access) {
	for _, r := range rules {
		a = append(a, transport.AccessRule{Allow: r.Allow, Prefix: r.Net})
	}
	return a
}

// tlsFiles names the files and rules of the TLS listener with a configuration key; without
// configured files those are the node's own, made when they are missing.
func (n *Node) tlsFiles(key string, c config.TLS) (transport.TLS, error) {
	t := transport.TLS{
		CertFile: c.CertFile, KeyFile: c.KeyFile, CAFile: c.CAFile,
		Verify: c.VerifyPeer, RequireCert: c.VerifyPeer && c.FailIfNoPeerCert,
	}
	var err error
	if t.Ciphers, err = n.knownCiphers(c.Ciphers); err != nil {
		return t, err
	}
	t.MinVersion, t.MaxVersion = tlsVersions(c.Versions)
	if t.MinVersion != 0 && t.MinVersion < tls.VersionTLS12 {
		n.logging.always.Warn(key + ".tls_versions allows " + tls.VersionName(t.MinVersion) + ", which is not safe any more: keep it for devices that know nothing newer")
	}
	switch {
	case t.CertFile == "" && t.KeyFile == "":
		dir := n.data.file("certs")
		t.CertFile, t.KeyFile = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
		old := transport.KeyPair{CertFile: filepath.Join(dir, "cert-rsa.pem"), KeyFile: filepath.Join(dir, "key-rsa.pem")}
		if err := ensureSelfSigned(t.CertFile, t.KeyFile, n.host(), newECDSA); err != nil {
			return t, err
		}
		if err := ensureSelfSigned(old.CertFile, old.KeyFile, n.host(), newRSA); err != nil {
			n.log.Warn("no certificate with RSA for older devices", "err", err) // the folder may be the operator's, and not to be written
		} else {
			t.Others = []transport.KeyPair{old}
		}
	case t.CertFile == "" || t.KeyFile == "":
		return t, &StartError{What: "TLS needs certfile and keyfile together; only one of them is configured", Code: ExitConfig}
	}
	for _, f := range []struct{ what, name string }{{"certificate", t.CertFile}, {"key", t.KeyFile}, {"CA file", t.CAFile}} {
		if f.name == "" {
			continue
		}
		if err := readable(f.name); err != nil {
			return t, &StartError{What: "TLS " + f.what + " " + f.name + " cannot be read", Err: reason(err), Code: ExitConfig}
		}
	}
	n.warnExpired(t)
	return t, n.authorities(key, t)
}

// openError says for an operator why a listener was not opened.
func openError(name, address string, err error) error {
	if _, ok := errors.AsType[*net.OpError](err); ok || isSystem(err) {
		return listenError(name, address, err)
	}
	return &StartError{What: "listener " + name + " cannot be opened", Err: err, Code: ExitConfig}
}

// shownAddress is what the lists show of a listener: a bare port stays one, with the
// real number in place of 0.
func shownAddress(configured string, bound net.Addr) string {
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
