package config

import (
	"slices"
	"strconv"
	"strings"
)

// Socket is a listening address of a plugin. Its keys mean what those of MQTT listeners do, and have the names of the
// plugin's manual. The zero values of Address and Most leave the address off, and 102400 clients.
type Socket struct {
	Plugin string // without prefix: "stomp"
	Key    string // of the address: "stomp.listener", "mqtt.sn.port"
	Under  string // what its other keys begin with: "mqtt.sn"; "": Key
	// Protocol is its name in the lists of listeners: "stomp". No other address has it.
	Protocol string
	Title    string // what its clients speak, in the lists of clients and the reference: "STOMP"
	Address  string // without a configured one
	Most     int    // clients at a time, without a configured number
	Packets  bool   // over UDP: no TLS, no PROXY protocol
	// DTLSOf is the Key of the address whose protocol this one speaks within DTLS. Without a configured address it is one
	// port above that, or Address where that is off.
	DTLSOf string
	// Path makes it an address for WebSocket, and is that of its requests without a configured one. Each Write to a
	// connection is one message: text if it is UTF-8, else binary.
	Path         string
	Subprotocols []string // of WebSocket; a client need not offer any
	Secure       bool     // WebSocket within TLS; other connections have the key ssl for that
}

// streamsOnly are keys of connections that datagrams have no use for.
var streamsOnly = []string{"acceptors", "proxy_protocol", "proxy_protocol_timeout", "tcp_keepalive", "backlog"}

// packetDocs say what keys mean where there are no connections.
var packetDocs = map[string]string{
	"max_connections": "Most clients at a time; more are refused.",
	"max_conn_rate":   "Most clients that are let in in a second; more are refused. 0 is no limit.",
	"recbuf":          "Buffer of the system for what waits to be read. What does not fit is dropped and counted. 0 leaves the size to the system, which also has a largest one (net.core.rmem_max).",
	"sndbuf":          "Buffer of the system for what waits to be sent. 0 leaves the size to the system.",
}

// Prefix is what the keys of its limits begin with.
func (s Socket) Prefix() string {
	if s.Under != "" {
		return s.Under
	}
	return s.Key
}

// Keys are the rows of the table for the address.
func (s Socket) Keys() []Key {
	p := s.Prefix()
	var keys []Key
	for _, k := range streamKeys(p, s.Title+s.carrier()) {
		name := strings.TrimPrefix(strings.TrimPrefix(k.Name, p), ".")
		switch {
		case s.Packets && slices.Contains(streamsOnly, name):
			continue
		case name == "":
			k.Name, k.Default = s.Key, s.Address
			if k.Default == "" {
				k.Default = "off"
			}
			if s.DTLSOf != "" {
				k.Default, k.Doc = "", "Address for "+s.Title+" within DTLS, or off. Without one it is one port above "+s.DTLSOf+"."
			}
		case name == "max_connections" && s.Most > 0:
			k.Default = strconv.Itoa(s.Most)
		}
		if text, ok := packetDocs[name]; ok && s.Packets {
			k.Doc = text
		}
		keys = append(keys, k)
	}
	switch {
	case s.Path != "":
		keys = append(keys, webSocketKeys(p, ".path", s.Path)...)
		if s.Secure {
			keys = append(keys, tlsKeys(p, "listener")...)
		}
		keys = append(keys, peerCertKeys(p)...)
	case !s.Packets:
		keys = append(keys, Key{Name: p + ".ssl", Type: Flag, Default: "off", Doc: "Whether the listener speaks TLS."})
		keys = append(keys, tlsKeys(p, "listener")...)
		keys = append(keys, peerCertKeys(p)...)
	}
	if s.DTLSOf != "" {
		keys = append(keys, s.dtlsKeys()...)
	}
	for i := range keys {
		keys[i].Plugin = s.Plugin
	}
	return keys
}

// carrier tells the addresses of one protocol apart in the reference.
func (s Socket) carrier() string {
	switch {
	case s.Secure:
		return " over secure WebSocket"
	case s.Path != "":
		return " over WebSocket"
	}
	return ""
}

// webSocketKeys are the keys beneath p for the HTTP request that opens a connection.
func webSocketKeys(p, pathKey, path string) []Key {
	return []Key{
		{Name: p + pathKey, Type: String, Default: path, Check: checkPath,
			Doc: "Path of the requests that open a connection. A slash at the end and a query do not matter."},
		{Name: p + ".max_header_size", Type: Bytesize, Default: "8KB", Min: 1 << 10, Max: 64 << 10,
			Doc: "Largest HTTP request that opens a connection, with all of its headers. A larger one is answered with 431. Raise it for browsers that send large cookies."},
		{Name: p + ".proxy_address_header", Type: String, Check: checkHeader,
			Doc: "Header in which an HTTP proxy names the address of the client, such as X-Forwarded-For, or Forwarded as in RFC 7239. That address then counts in access rules, bans and lists. Of several the last one counts that is not itself one of trusted_proxies. Without this key all clients of a proxy have its address, and where that is 127.0.0.1 the rights of this machine."},
		{Name: p + ".proxy_port_header", Type: String, Check: checkHeader,
			Doc: "Header in which the proxy names the port of the client. Some proxies write their own port into X-Forwarded-Port."},
		{Name: p + ".trusted_proxies", Type: List, Default: "127.0.0.0/8,::1", Check: checkProxies,
			Doc: "Addresses and ranges of the proxies whose headers are believed; all believes everybody, who can then take any address. The proxy has to set the header or to add to it, not to pass on what the client sent."},
	}
}

// dtlsKeys are those of TLS without a choice of versions and suites. EMQ has the files right beneath the plugin.
func (s Socket) dtlsKeys() (keys []Key) {
	p := s.Prefix()
	for _, k := range tlsKeys(p, "listener") {
		switch name := strings.TrimPrefix(k.Name, p); name {
		case ".tls_versions", ".ciphers":
			continue
		case ".keyfile", ".certfile":
			k.Aliases = []string{s.Plugin + name}
		}
		keys = append(keys, k)
	}
	return append(keys, peerCertKeys(p)...)
}

// portAbove is the address one port above another, or instead where that has no port. Any port stays any.
func portAbove(address, instead string) string {
	at := strings.LastIndexByte(address, ':') + 1
	switch port, err := strconv.Atoi(address[at:]); {
	case err != nil:
		return instead
	case port == 0:
		return address
	default:
		return address[:at] + strconv.Itoa(port+1)
	}
}

// Socket is what the configuration says of a plugin's address; on is false where that is off. Type and Name are empty.
func (c *Config) Socket(s Socket) (l Listener, on bool) {
	p := s.Prefix()
	l = c.limits(p)
	l.Address = c.String(s.Key)
	if !s.Packets {
		c.stream(p, &l)
		if s.Path != "" {
			l.WebSocket = c.webSocket(p, ".path")
		}
		if s.Secure || s.Path == "" && c.Bool(p+".ssl") {
			t := c.TLS(p)
			l.TLS = &t
		}
	}
	if s.DTLSOf != "" {
		t := c.certificates(p)
		l.TLS, l.PeerCertAsUsername = &t, c.certName(p)
		l.PeerCertLogin, l.datagrams = c.Bool(p+".peer_cert_login"), true
		if l.Address == "" {
			l.Address = portAbove(c.String(s.DTLSOf), s.Address)
		}
	}
	return l, l.Address != "" && l.Address != "off"
}

// limits reads what the keys beneath p say of the clients of a listener, whatever carries them.
func (c *Config) limits(p string) Listener {
	l := Listener{
		MaxConnections: c.Int(p + ".max_connections"),
		MaxConnRate:    c.Int(p + ".max_conn_rate"),
		Zone:           c.String(p + ".zone"),
		Mountpoint:     c.String(p + ".mountpoint"),
		Access:         c.Access(p),
		ReceiveBuffer:  c.Bytes(p + ".recbuf"),
		SendBuffer:     c.Bytes(p + ".sndbuf"),
	}
	l.ByteRate, l.ByteBurst = c.Rate(p + ".rate_limit")
	return l
}

// stream reads what the keys beneath p say of connections.
func (c *Config) stream(p string, l *Listener) {
	l.Acceptors, l.Backlog = c.Int(p+".acceptors"), c.Int(p+".backlog")
	l.ProxyProtocol, l.ProxyProtocolTimeout = c.Bool(p+".proxy_protocol"), c.Duration(p+".proxy_protocol_timeout")
	l.KeepAlive, _ = parseKeepAlive(c.String(p + ".tcp_keepalive")) // checked when it was set
	l.PeerCertAsUsername, l.PeerCertLogin = c.certName(p), c.Bool(p+".peer_cert_login")
}

// webSocket reads the keys of webSocketKeys.
func (c *Config) webSocket(p, pathKey string) *WebSocket {
	w := &WebSocket{Path: c.String(p + pathKey), AddressHeader: c.String(p + ".proxy_address_header"), PortHeader: c.String(p + ".proxy_port_header")}
	w.MaxHeaderSize = int(c.Bytes(p + ".max_header_size"))
	for _, who := range c.List(p + ".trusted_proxies") {
		r, _ := parseAccess("allow " + who) // checked when it was set
		w.TrustedProxies = append(w.TrustedProxies, r)
	}
	return w
}

// certName says what part of a client's certificate is its user name; "" for none.
func (c *Config) certName(p string) string {
	if as := c.String(p + ".peer_cert_as_username"); as != "off" {
		return as
	}
	return ""
}
