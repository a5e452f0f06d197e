package permission

import (
	"maps"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// ClientInfo describes a connected client.
type ClientInfo struct {
	ClientID    string
	Username    string
	HasUsername bool
	Peer        netip.AddrPort
	Local       netip.AddrPort
	CleanStart  bool
	ProtoName   string         // "MQTT", "MQIsdp", or ListenerOptions.ProtoName
	ProtoVer    packet.Version // 3, 4 or 5
	KeepAlive   uint16         // the effective value in seconds
	ConnectedAt time.Time
	Zone        string
	Listener    string // name of the listener
	Protocol    string // the listener's protocol, such as "mqtt:tcp"
	Mountpoint  string // "" if there is none
	Tenant      string // "" if there is none; otherwise ClientID and Username have its prefix, and Mountpoint is within it
	Superuser   bool
	Bridge      bool // the client set the bridge bit of the protocol level
	PeerCert    *PeerCert
	Attributes  *Attributes // set by the authenticator; may be nil
	WillTopic   string      // "" if there is no will
	Counters    ClientCounters
	// Connection orders the connections of a client: it is greater than that of every earlier connection, on any node.
	// It is less than 2^53.
	Connection int64
	// FoldUsername and FoldClientID say that the client's login may accept other spellings of the name, so deny rules
	// and bans compare it by its folded key (ignoring case, accents, blanks and width).
	FoldUsername, FoldClientID bool
	// UnverifiedUsername says that the client could have sent any username. An Authorizer or a source must not grant anything
	// because of it, but applies the denials for it. See Settings.VerifyUsernames.
	UnverifiedUsername bool
	// FalseLoopback says that Peer is a loopback address, although the client has come through a proxy. An Authorizer must not grant
	// anything because of that address.
	FalseLoopback bool
}

// OwnNames returns the client ID and the username as the client knows them, which is without the prefix of its tenant.
func (c *ClientInfo) OwnNames() topic.Owner {
	return topic.Owner{ClientID: tenantname.Trim(c.Tenant, c.ClientID), Username: tenantname.Trim(c.Tenant, c.Username)}
}

// WithoutUnverifiedUsername returns c without its username, if that is unverified, and without a false loopback address. Stores and other
// nodes get the author of a will in this form, because they do not record what its login has verified.
func (c *ClientInfo) WithoutUnverifiedUsername() *ClientInfo {
	if !c.UnverifiedUsername && !c.FalseLoopback {
		return c
	}
	verified := *c
	if c.UnverifiedUsername {
		verified.Username, verified.HasUsername, verified.UnverifiedUsername = "", false, false
	}
	if c.FalseLoopback {
		verified.Peer, verified.FalseLoopback = netip.AddrPort{}, false
	}
	return &verified
}

// ClientCounters counts the traffic of one connection.
type ClientCounters struct {
	BytesReceived, BytesSent       int64
	PacketsReceived, PacketsSent   int64
	MessagesReceived, MessagesSent int64
	BytesWaiting                   int64 // pending output
}

// PeerCert holds the parts of a verified client certificate that the engine uses.
type PeerCert struct {
	CommonName      string // the last one, if the subject has several
	FirstCommonName string // empty if a load balancer does not forward the certificate
	Subject         string // distinguished name, or the common name if a load balancer forwards only that
	DER             string // raw certificate; empty if a load balancer does not forward it
	// AltNames is empty if a load balancer does not forward the certificate.
	AltNames certname.AltNames
	// Trust is set if the listener itself has verified the certificate.
	Trust interface{ HasEnded(der string) bool }
}

// HasLostCA reports whether the listener no longer trusts the issuer of c, which may be nil.
func (c *PeerCert) HasLostCA() bool { return c != nil && c.Trust != nil && c.Trust.HasEnded(c.DER) }

// Attributes are facts about a client that its zone or its authenticator provides, such as the claims of a token. They are
// immutable. A nil *Attributes is valid and empty.
type Attributes struct {
	m       map[string]string
	initial *Attributes // the part that the zone has provided, or nil
}

// NewAttributes returns Attributes with a copy of m, or nil if m is empty.
func NewAttributes(m map[string]string) *Attributes {
	if len(m) == 0 {
		return nil
	}
	return &Attributes{m: maps.Clone(m)}
}

// Get returns the value of an attribute and whether it exists.
func (a *Attributes) Get(name string) (value string, ok bool) {
	if a == nil {
		return "", false
	}
	value, ok = a.m[name]
	return value, ok
}

// Map returns a copy of the attributes, which is never nil.
func (a *Attributes) Map() map[string]string {
	if a == nil {
		return map[string]string{}
	}
	return maps.Clone(a.m)
}

// With returns the attributes of a connecting client together with those of its login, which take precedence.
func (a *Attributes) With(ofLogin *Attributes) *Attributes {
	if a == nil {
		return ofLogin
	}
	merged := &Attributes{m: a.m, initial: a}
	if ofLogin != nil {
		merged.m = a.Map()
		maps.Copy(merged.m, ofLogin.m)
	}
	return merged
}

// RenewAttributes returns the attributes after a re-authentication, which replaces only those of the previous login.
func RenewAttributes(a, ofLogin *Attributes) *Attributes {
	if a == nil {
		return ofLogin
	}
	return a.initial.With(ofLogin)
}
