package config

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Zone holds the effective settings of a zone, including the values that it inherits.
type Zone struct {
	Name                 string
	IdleTimeout          time.Duration
	PublishRate          float64 // messages per second; 0 is no limit
	PublishBurst         int64
	Anonymous            Anonymous
	EnableAuthn          bool
	AuthPlugins          string // comma-separated, without the prefix emq_ or emqx_
	ClientAttributes     string
	EnableACL            bool
	ACLWideFilters       bool
	ACLSuspendFilters    bool
	EnableBan            bool
	EnableStats          bool
	ACLDisconnect        bool  // acl_deny_action = disconnect
	MaxPacketSize        int64 // bytes
	MaxPayloadSize       int64 // bytes; 0 is no limit
	StrictTopics         bool
	StrictMessages       bool // strict_topics = auto
	Origin               bool
	TrustOrigin          bool
	MaxClientIDLen       int // bytes
	MaxTopicLevels       int // 0 is no limit
	MaxQoS               int
	MaxTopicAlias        int
	RetainAvailable      bool
	WildcardSubscription bool
	SharedSubscription   bool
	ServerKeepAlive      int     // seconds; 0 keeps the client's value
	MaxKeepAlive         int     // seconds; 0 is no limit
	KeepAliveBackoff     float64 // the keep-alive timeout is twice this times the keep-alive
	MaxSubscriptions     int     // 0 is no limit
	UpgradeQoS           bool
	MaxInflight          int           // 0 is as many as the client accepts
	AdaptInflight        bool          // MaxInflight is only the initial size of the window
	RetryInterval        time.Duration // 0 is never
	MaxAwaitingRel       int           // 0 is no limit
	AwaitRelTimeout      time.Duration // 0 is never
	IgnoreLoopDeliver    bool
	SessionExpiry        time.Duration  // 0 means that sessions never expire
	MaxSessionExpiry     time.Duration  // for MQTT 5 clients; 0 is no limit
	ExtendSessions       bool           // MaxSessionExpiry also applies to other clients, while the node has room
	MaxMqueueLen         int            // 0 is no limit
	MqueueLenSet         bool           // MaxMqueueLen is not auto
	MqueueRefuses        bool           // mqueue_when_full = refuse
	MaxQueueBytes        int64          // 0 is no limit
	QueueBytesSet        bool           // MaxQueueBytes is not auto
	MqueuePriorities     map[string]int // nil means publish order
	MqueueDefaultLowest  bool           // mqueue_default_priority = lowest
	MqueueStoreQoS0      bool
	Mountpoint           string
	UsernameAsClientID   bool
	RejectOtherUser      bool    // session_user_mismatch = reject
	ProtectSessions      bool    // session_user_mismatch = auto
	HidesLoginFailure    bool    // every failed login gets the reason "not authorized", as in mosquitto
	Release              Release // the EMQ release to emulate toward clients; Own follows the MQTT standard
}

// Zones returns the names of all zones.
func (c *Config) Zones() []string { return c.Instances("zone.$name.idle_timeout") }

// Zone returns the settings of a zone. A zone that is not configured has the defaults.
func (c *Config) Zone(name string) Zone {
	p := "zone." + name + "."
	z := Zone{
		Name:                 name,
		Release:              c.release(),
		HidesLoginFailure:    c.Mosquitto() != nil,
		IdleTimeout:          c.Duration(p + "idle_timeout"),
		Anonymous:            c.anonymousIn(name),
		EnableAuthn:          c.Bool(p + "enable_authn"),
		AuthPlugins:          c.authPluginsOf(name),
		ClientAttributes:     c.String(p + "client_attrs"),
		EnableACL:            c.Bool(p + "enable_acl"),
		ACLWideFilters:       c.Bool(p + "acl_wide_filters"),
		ACLSuspendFilters:    c.Bool(p + "acl_suspend_filters"),
		EnableBan:            c.Bool(p + "enable_ban"),
		EnableStats:          c.Bool(p + "enable_stats"),
		ACLDisconnect:        c.String(p+"acl_deny_action") == "disconnect",
		MaxPacketSize:        c.Bytes(p + "max_packet_size"),
		MaxPayloadSize:       c.Bytes(p + "max_payload_size"),
		StrictTopics:         c.Bool(p + "strict_topics"),
		StrictMessages:       c.IsAuto(p + "strict_topics"),
		Origin:               c.Bool(p + "origin"),
		TrustOrigin:          c.Bool(p + "trust_origin"),
		MaxClientIDLen:       c.Int(p + "max_clientid_len"),
		MaxTopicLevels:       c.Int(p + "max_topic_levels"),
		MaxQoS:               c.Int(p + "max_qos_allowed"),
		MaxTopicAlias:        c.Int(p + "max_topic_alias"),
		RetainAvailable:      c.Bool(p + "retain_available"),
		WildcardSubscription: c.Bool(p + "wildcard_subscription"),
		SharedSubscription:   c.Bool(p + "shared_subscription"),
		ServerKeepAlive:      c.Int(p + "server_keepalive"),
		MaxKeepAlive:         c.Int(p + "max_keepalive"),
		KeepAliveBackoff:     c.Float(p + "keepalive_backoff"),
		MaxSubscriptions:     c.Int(p + "max_subscriptions"),
		UpgradeQoS:           c.Bool(p + "upgrade_qos"),
		MaxInflight:          c.Int(p + "max_inflight"),
		RetryInterval:        c.Duration(p + "retry_interval"),
		MaxAwaitingRel:       c.Int(p + "max_awaiting_rel"),
		AwaitRelTimeout:      c.Duration(p + "await_rel_timeout"),
		IgnoreLoopDeliver:    c.Bool(p + "ignore_loop_deliver"),
		SessionExpiry:        c.Duration(p + "session_expiry_interval"),
		MaxSessionExpiry:     c.Duration(p + "max_session_expiry_interval"),
		MaxMqueueLen:         c.Int(p + "max_mqueue_len"),
		MqueueLenSet:         !c.IsAuto(p + "max_mqueue_len"),
		MqueueRefuses:        c.String(p+"mqueue_when_full") == "refuse",
		MaxQueueBytes:        c.Bytes("mqtt.session.max_queue_bytes"),
		QueueBytesSet:        !c.IsAuto("mqtt.session.max_queue_bytes"),
		MqueueDefaultLowest:  c.String(p+"mqueue_default_priority") == "lowest",
		MqueueStoreQoS0:      c.Bool(p + "mqueue_store_qos0"),
		Mountpoint:           c.String(p + "mountpoint"),
		UsernameAsClientID:   c.Bool(p + "use_username_as_clientid"),
		RejectOtherUser:      c.String(p+"session_user_mismatch") == "reject",
		ProtectSessions:      c.IsAuto(p + "session_user_mismatch"),
	}
	z.AdaptInflight = z.Release == Own && c.must(p+"max_inflight").origin == OriginDefault
	z.ExtendSessions = z.Release == Own && c.must(p+"session_expiry_interval").origin == OriginDefault
	z.PublishRate, z.PublishBurst = c.Rate(p + "publish_limit")
	if priorities := c.queuePriorities(name); len(priorities) > 0 && c.String(p+"mqueue_type") == "priority" {
		z.MqueuePriorities = priorities
	}
	return z
}

func (c *Config) queuePriorities(zone string) map[string]int {
	priorities, _ := ParsePriorities(c.String("zone." + zone + ".mqueue_priorities")) // validated by parse
	return priorities
}

// Listener holds the effective settings of an MQTT listener.
type Listener struct {
	Type                 string // tcp, ssl, ws, wss
	Name                 string // external, internal, ...
	Address              string // as configured: "8883", "0.0.0.0:1883", "[::1]:0"
	IPv6Only             bool
	Acceptors            int
	MaxConnections       int
	MaxConnRate          int // connections per second; 0 is no limit
	Zone                 string
	Mountpoint           string
	Tenant               string
	ByteRate             float64 // bytes per second read from one connection; 0 is no limit
	ByteBurst            int64
	Access               []AccessRule // the first match decides; without a match the connection is allowed
	ProxyProtocol        bool
	ProxyProtocolTimeout time.Duration
	PeerCertAsUsername   string // "", cn, dn, rfc2253, crt, san_dns, san_uri, san_email
	PeerCertLogin        bool
	UseFirstCommonName   bool // as in mosquitto; otherwise the last one is the username
	RequireUsername      bool
	datagrams            bool // the listener uses DTLS, where a pre-shared key can replace a certificate
	hasKeys              bool // it has such keys
	TLS                  *TLS // nil for tcp and ws
	KeepAlive            KeepAlive
	Backlog              int
	ReceiveBuffer        int64      // bytes; 0 uses the system default
	SendBuffer           int64      // bytes; 0 uses the system default
	WebSocket            *WebSocket // nil for tcp and ssl
	// Guards has the values of the guards that have an effect on this MQTT listener, by the last level of their keys. It omits the address.
	Guards map[string]string
}

// Key returns the listener's configuration key, such as "listener.tcp.external".
func (l Listener) Key() string { return "listener." + l.Type + "." + l.Name }

// CertLoginNeeds begins the errors of [Listener.CheckCertLogin], so that a client of the API can tell them from a missing file.
const CertLoginNeeds = "peer_cert_login needs"

// CheckCertLogin returns an error if peer_cert_login is on but would accept no client, or would accept any client that
// has a certificate from a public CA.
func (l Listener) CheckCertLogin() error {
	verifies := l.TLS != nil && (l.TLS.VerifyPeer || l.TLS.FailIfNoPeerCert)
	switch {
	case !l.PeerCertLogin:
	case verifies && l.TLS.CAFile == "":
		return errors.New(CertLoginNeeds + " cacertfile: without it, any certificate from a public CA would log in")
	case !verifies && !l.ProxyProtocol && !l.datagrams:
		return errors.New(CertLoginNeeds + " verified client certificates: set verify = verify_peer and cacertfile, or proxy_protocol")
	}
	return nil
}

// VerifiesClients reports whether every certificate or pre-shared key of the listener's clients has been checked against a file of the
// operator. A PROXY header can name any certificate, so it counts only if the handshake requires one too.
func (l Listener) VerifiesClients() bool {
	if l.TLS == nil || !l.TLS.VerifyPeer && !l.TLS.FailIfNoPeerCert {
		return l.hasKeys
	}
	return l.TLS.CAFile != "" && (!l.ProxyProtocol || l.TLS.FailIfNoPeerCert)
}

// KeepAlive is a listener's parsed tcp_keepalive. The zero value means off.
type KeepAlive struct {
	Idle, Interval time.Duration
	Probes         int
}

// WebSocket holds the effective settings of a WebSocket listener.
type WebSocket struct {
	Path                      string
	AddressHeader, PortHeader string // "" means that no header is trusted
	TrustedProxies            []AccessRule
	MaxHeaderSize             int // bytes
}

// TLS holds the effective settings of a TLS listener.
type TLS struct {
	KeyFile, CertFile, CAFile string // "" when not configured
	CRLFile                   string // likewise
	NeedsCurrentCRL           bool   // an expired list rejects the clients of its CA, as in mosquitto
	VerifyPeer                bool
	FailIfNoPeerCert          bool
	IgnoresDemand             bool     // fail_if_no_peer_cert is on without verify_peer, which has no effect in EMQ
	Versions                  []string // tlsv1.3, tlsv1.2, ...
	Ciphers                   []string // empty selects the default suites
	NoTickets                 bool     // reuse_sessions is off
	HandshakeTimeout          time.Duration
	MaxRecordSize             int // bytes; 0 is the limit of TLS
}

// ListenAddress returns an Address value in the form that net.Listen takes:
// "8883" becomes ":8883".
func ListenAddress(address string) string {
	if address != "" && !strings.Contains(address, ":") {
		return ":" + address
	}
	return address
}

// IsTiebreaker reports whether the node has cluster.role = tiebreaker, and so opens none of its [Config.Listeners].
func (c *Config) IsTiebreaker() bool { return c.String("cluster.role") == "tiebreaker" }

// Listeners returns the MQTT listeners that are not off, ordered by type (tcp,
// ssl, ws, wss) and name.
func (c *Config) Listeners() []Listener {
	var out []Listener
	for _, typ := range listenerTypes {
		for _, name := range c.Instances("listener." + typ + ".$name") {
			p := "listener." + typ + "." + name
			l := c.limits(p)
			c.stream(p, &l)
			if l.Type, l.Name, l.Address = typ, name, c.String(p); l.Address == "" || l.Address == "off" {
				continue
			}
			// Rules that were written for this listener's earlier default, which was IPv4 only, must not let IPv6 clients in.
			if origin, _ := c.Origin(p); p == "listener.tcp.external" && origin == OriginDefault && overlooksIPv6(l.Access) {
				l.Address = "0.0.0.0:1883"
			}
			if typ == "ssl" || typ == "wss" {
				t := c.TLS(p)
				t.MaxRecordSize = c.Size(p + ".max_record_size")
				l.TLS = &t
			}
			if typ == "ws" || typ == "wss" {
				l.WebSocket = c.webSocket(p, ".mqtt_path")
			}
			l.RequireUsername, l.IPv6Only = c.Bool(p+".require_username"), c.Bool(p+".ipv6_only")
			l.Guards = c.listenerGuards(l)
			out = append(out, l)
		}
	}
	return out
}

// overlooksIPv6 reports whether rules deny some IPv4 addresses, and have no rule that denies the rest of IPv6.
func overlooksIPv6(rules []AccessRule) bool {
	return slices.ContainsFunc(rules, func(r AccessRule) bool { return !r.Allow && r.Net.Addr().Is4() }) &&
		!slices.ContainsFunc(rules, func(r AccessRule) bool { return !r.Allow && !r.Net.Addr().Is4() && r.Net.Bits() <= 0 })
}

// parseKeepAlive parses tcp_keepalive, which is "off" or "idle,interval,probes".
func parseKeepAlive(s string) (k KeepAlive, err error) {
	if s == "off" || s == "none" {
		return k, nil
	}
	words := splitList(s)
	if len(words) == 3 {
		var n [3]int
		for i, most := range [3]int{32767, 32767, 127} { // the limits of Linux
			if n[i], err = strconv.Atoi(words[i]); err != nil || n[i] < 1 || n[i] > most {
				return k, errors.New("must have times from 1 to 32767 seconds and from 1 to 127 probes")
			}
		}
		return KeepAlive{time.Duration(n[0]) * time.Second, time.Duration(n[1]) * time.Second, n[2]}, nil
	}
	return k, errors.New("is not off or three numbers (idle seconds, seconds between probes, number of probes) such as 600,60,10")
}

var listenerTypes = []string{"tcp", "ssl", "ws", "wss"}

// TLS returns the TLS settings of the listener with the given key, such as "listener.ssl.external" or
// "management.listener.https".
func (c *Config) TLS(key string) TLS {
	t := c.certificates(key)
	if c.Has(key + ".tls_versions") { // DTLS has no such keys
		t.Versions, t.Ciphers = c.List(key+".tls_versions"), c.List(key+".ciphers")
		t.NoTickets = !c.Bool(key + ".reuse_sessions")
	}
	return t
}

// certificates returns the settings that TLS and DTLS have in common.
func (c *Config) certificates(key string) TLS {
	verifies, demands := c.String(key+".verify") == "verify_peer", c.Bool(key+".fail_if_no_peer_cert")
	ignoresDemand := demands && !verifies && c.HasOriginalDefaults()
	return TLS{
		KeyFile:          c.Path(key + ".keyfile"),
		CertFile:         c.Path(key + ".certfile"),
		CAFile:           c.Path(key + ".cacertfile"),
		CRLFile:          c.Path(key + ".crlfile"),
		NeedsCurrentCRL:  c.Bool(key + ".require_current_crl"),
		VerifyPeer:       verifies,
		FailIfNoPeerCert: demands && !ignoresDemand,
		IgnoresDemand:    ignoresDemand,
		HandshakeTimeout: c.Duration(key + ".handshake_timeout"),
	}
}

// CheckClientCerts returns an error if the listener with the given key demands client certificates and would not enforce that.
func (t TLS) CheckClientCerts(key string) error {
	switch {
	case t.FailIfNoPeerCert && !t.VerifyPeer:
		return errors.New(key + ".fail_if_no_peer_cert is on, but the listener asks for no certificate; set " + key +
			".verify = verify_peer to require one, or turn fail_if_no_peer_cert off")
	case t.VerifyPeer && t.CAFile == "":
		return errors.New(key + ".verify = verify_peer has no CA to verify clients with; set " + key +
			".cacertfile to the file with the CAs that issue your client certificates, or set verify = verify_none")
	}
	return nil
}

// CheckClientCerts is [TLS.CheckClientCerts] for a TLS or DTLS listener of any kind.
func (c *Config) CheckClientCerts(key string) error { return c.certificates(key).CheckClientCerts(key) }

// Access returns, in numerical order, the address rules of the listener with the given key, such as
// "management.listener.http". It cannot use Instances, because the rule number may be the key's second placeholder.
func (c *Config) Access(listener string) []AccessRule {
	type numbered struct {
		n    int
		rule AccessRule
	}
	var rules []numbered
	for name, e := range c.set {
		rest, ok := strings.CutPrefix(name, listener+".access.")
		if !ok || e.key.Type != Access || e.value.raw == "" {
			continue
		}
		r, _ := parseAccess(e.value.raw) // validated by parse
		rules = append(rules, numbered{atoi(rest), r})
	}
	slices.SortFunc(rules, func(a, b numbered) int { return cmp.Compare(a.n, b.n) })
	var out []AccessRule
	for _, r := range rules {
		out = append(out, r.rule)
	}
	return out
}

func (c *Config) authPluginsOf(zone string) string {
	var names []string
	for _, name := range c.List("zone." + zone + ".auth_plugins") {
		names = append(names, plainApp(name))
	}
	return strings.Join(names, ",")
}
