package config

import (
	"slices"
	"strconv"
	"strings"
)

// Socket describes a listener that a plugin opens. Its keys have the same meaning as those of MQTT listeners, but
// carry the names that EMQ's plugin used. By default the listener is off and accepts up to 102400 clients.
type Socket struct {
	Plugin string // plugin name without the EMQ prefix: "stomp"
	Key    string // key of the listen address: "stomp.listener", "mqtt.sn.port"
	Under  string // prefix of the listener's other keys: "mqtt.sn"; defaults to Key
	// Protocol is the listener's unique name in listener lists: "stomp".
	Protocol string
	Title    string // protocol name for client lists and the reference: "STOMP"
	Address  string // default listen address
	Most     int    // default maximum number of clients
	Packets  bool   // the listener uses UDP, so it has no TLS and no PROXY protocol
	// DTLSOf makes this the DTLS variant of the listener with that Key. It defaults to the port above that listener's
	// port, or to Address if that listener is off.
	DTLSOf string
	// Path makes this a WebSocket listener, and is its default request path. Each Write to a connection sends one
	// message: a text message if the data is UTF-8, and a binary message otherwise.
	Path         string
	Subprotocols []string // WebSocket subprotocols; a client need not offer any
	Secure       bool     // WebSocket over TLS; plain TCP listeners have the key ssl instead
	// SharedUserKey is the key of a username that several clients of the listener share, if it has one: "mqtt.sn.username".
	SharedUserKey string
}

// streamsOnly lists the keys that do not apply to UDP listeners.
var streamsOnly = []string{"acceptors", "proxy_protocol", "proxy_protocol_timeout", "tcp_keepalive", "backlog"}

// packetDocs replaces the descriptions of keys whose meaning differs for UDP listeners.
var packetDocs = map[string]string{
	"max_connections": "Maximum number of concurrent clients. Additional clients are refused.",
	"max_conn_rate":   "Maximum number of new clients per second. Additional clients are refused. 0 means no limit.",
	"recbuf":          "Socket receive buffer size. Datagrams that do not fit are dropped and counted. The operating system caps the size at net.core.rmem_max. 0 uses the system default.",
	"sndbuf":          "Socket send buffer size. 0 uses the system default.",
}

// Prefix returns the prefix of the listener's keys other than its address.
func (s Socket) Prefix() string {
	if s.Under != "" {
		return s.Under
	}
	return s.Key
}

// Keys returns the definitions of all the listener's keys.
func (s Socket) Keys() []Key {
	p := s.Prefix()
	var keys []Key
	for _, k := range streamKeys(p, s.Title+s.transportSuffix()) {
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
				k.Default, k.Doc = "", "Listen address for "+s.Title+" over DTLS, or off. The default is the port above "+s.DTLSOf+"."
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
		keys = append(keys, Key{Name: p + ".ssl", Type: Flag, Default: "off", Guards: Logins, Permissive: "false", Doc: "Whether the listener uses TLS."})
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

// transportSuffix distinguishes the listeners of one protocol in the reference.
func (s Socket) transportSuffix() string {
	switch {
	case s.Secure:
		return " over secure WebSocket"
	case s.Path != "":
		return " over WebSocket"
	}
	return ""
}

// webSocketKeys returns the keys, with the prefix p, that control the WebSocket handshake.
func webSocketKeys(p, pathKey, path string) []Key {
	return []Key{
		{Name: p + pathKey, Type: String, Default: path, Check: checkPath, Guards: Nothing,
			Doc: "URL path on which WebSocket connections are accepted, or * for any path. A trailing slash and a query string are ignored."},
		{Name: p + ".max_header_size", Type: Bytesize, Default: "8KB", Min: 1 << 10, Max: 64 << 10, Guards: Nothing,
			Doc: "Maximum size of the WebSocket handshake request, including all headers. A larger request is rejected with status 431. Raise it for browsers that send large cookies."},
		{Name: p + ".proxy_address_header", Type: String, Check: checkHeader, Guards: Identity, Permissive: WhenSet,
			Doc: "Header in which an HTTP proxy passes on the client's address, such as X-Forwarded-For or Forwarded (RFC 7239). That address is then used for access rules, bans and client lists. If the header has several addresses, the last one that is not in trusted_proxies is used. Without this key, all clients behind a proxy have the proxy's address; if that is 127.0.0.1, they get the permissions of local clients."},
		{Name: p + ".proxy_port_header", Type: String, Check: checkHeader, Guards: Nothing,
			Doc: "Header in which the proxy passes on the client's port. Note that some proxies put their own port in X-Forwarded-Port."},
		{Name: p + ".trusted_proxies", Type: List, Default: "127.0.0.0/8,::1", Check: checkProxies, Guards: Identity, Permissive: "all",
			Doc: "Addresses and CIDR ranges of the proxies whose headers are trusted. all trusts every peer, which lets any client claim any address. The proxy must set or append to the header, not just forward the client's value."},
	}
}

// dtlsKeys returns the TLS keys without those for versions, cipher suites and tickets. EMQ put keyfile and certfile directly
// under the plugin's name, so those names are aliases.
func (s Socket) dtlsKeys() (keys []Key) {
	p := s.Prefix()
	for _, k := range tlsKeys(p, "listener") {
		switch name := strings.TrimPrefix(k.Name, p); name {
		case ".tls_versions", ".ciphers", ".reuse_sessions":
			continue
		case ".keyfile", ".certfile":
			k.Aliases = []string{s.Plugin + name}
		case ".handshake_timeout": // a round trip on a cellular low-power network can take many seconds (RFC 7925, 11)
			k.Default = "60s"
		}
		keys = append(keys, k)
	}
	return append(keys, peerCertKeys(p)...)
}

// portAbove returns address with its port increased by one, or fallback if address has no port. Port 0 stays 0.
func portAbove(address, fallback string) string {
	at := strings.LastIndexByte(address, ':') + 1
	switch port, err := strconv.Atoi(address[at:]); {
	case err != nil:
		return fallback
	case port == 0:
		return address
	default:
		return address[:at] + strconv.Itoa(port+1)
	}
}

// Socket returns the resolved settings of a plugin's listener, and whether it is enabled. Type and Name are empty.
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
		l.hasKeys = c.Has(p+".psk_file") && c.String(p+".psk_file") != ""
		if l.Address == "" {
			l.Address = portAbove(c.String(s.DTLSOf), s.Address)
		}
	}
	return l, l.Address != "" && l.Address != "off"
}

// limits reads the settings under p that all listeners have, whatever their transport.
func (c *Config) limits(p string) Listener {
	l := Listener{
		MaxConnections: c.Int(p + ".max_connections"),
		MaxConnRate:    c.Int(p + ".max_conn_rate"),
		Zone:           c.String(p + ".zone"),
		Mountpoint:     c.String(p + ".mountpoint"),
		Tenant:         c.String(p + ".tenant"),
		Access:         c.Access(p),
		ReceiveBuffer:  c.Bytes(p + ".recbuf"),
		SendBuffer:     c.Bytes(p + ".sndbuf"),
	}
	l.ByteRate, l.ByteBurst = c.Rate(p + ".rate_limit")
	return l
}

// stream reads the settings under p that only TCP-based listeners have.
func (c *Config) stream(p string, l *Listener) {
	l.Acceptors, l.Backlog = c.Int(p+".acceptors"), c.Int(p+".backlog")
	l.ProxyProtocol, l.ProxyProtocolTimeout = c.Bool(p+".proxy_protocol"), c.Duration(p+".proxy_protocol_timeout")
	l.KeepAlive, _ = parseKeepAlive(c.String(p + ".tcp_keepalive")) // validated by parse
	l.PeerCertAsUsername, l.PeerCertLogin = c.certName(p), c.Bool(p+".peer_cert_login")
	l.UseFirstCommonName = c.Bool(p + ".peer_cert_first_cn")
}

// webSocket reads the settings that webSocketKeys defines.
func (c *Config) webSocket(p, pathKey string) *WebSocket {
	w := &WebSocket{Path: c.String(p + pathKey), AddressHeader: c.String(p + ".proxy_address_header"), PortHeader: c.String(p + ".proxy_port_header")}
	w.MaxHeaderSize = c.Size(p + ".max_header_size")
	for _, who := range c.List(p + ".trusted_proxies") {
		r, _ := parseAccess("allow " + who) // validated by parse
		w.TrustedProxies = append(w.TrustedProxies, r)
	}
	return w
}

// certName returns which part of a client certificate becomes the username, or "" for none.
func (c *Config) certName(p string) string {
	if as := c.String(p + ".peer_cert_as_username"); as != "off" {
		return as
	}
	return ""
}
