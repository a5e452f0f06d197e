package engine

import (
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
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
}

// ClientCounters counts the traffic of one connection.
type ClientCounters struct {
	BytesReceived, BytesSent       int64
	PacketsReceived, PacketsSent   int64
	MessagesReceived, MessagesSent int64
	BytesWaiting                   int64 // pending output
}

// SessionInfo describes a connected or offline session.
type SessionInfo struct {
	ClientID    string
	Username    string
	HasUsername bool
	CleanStart  bool
	Connected   bool
	Persistent  bool   // the session outlives its connection
	Expiry      uint32 // session expiry interval in seconds; 0xFFFFFFFF means never
	CreatedAt   time.Time
	Zone        string

	Subscriptions    int
	MaxSubscriptions int // 0 means no limit
	Inflight         int
	MaxInflight      int
	QueueLen         int
	MaxQueue         int // 0 means no limit
	QueueDropped     int64
	AwaitingRel      int   // QoS 2 messages from the client that await PUBREL
	MaxAwaitingRel   int   // 0 means no limit
	AwaitingAck      int   // deliveries that await PUBACK or PUBREC
	AwaitingComp     int   // deliveries that await PUBCOMP
	Delivered        int64 // messages sent to the client
	Enqueued         int64 // messages that were queued
}

// Subscription is a topic filter with its options.
type Subscription struct {
	Filter            string // without a $share/group/ or $queue/ prefix, but with any $local/ prefix
	Share             string // the share group; "" if not shared, and "$queue/" for a $queue/ subscription
	QoS               packet.QoS
	NoLocal           bool
	RetainAsPublished bool
	RetainHandling    byte   // 0, 1 or 2
	ID                uint32 // subscription identifier, or 0
}

// Name returns the filter with its share prefix: $share/group/filter, $queue/filter, or just the filter.
func (s Subscription) Name() string {
	switch s.Share {
	case "":
		return s.Filter
	case queueGroup:
		return queueGroup + s.Filter
	}
	return "$share/" + s.Share + "/" + s.Filter
}

// queueGroup is the group of $queue/ subscriptions, and equals topic.QueueGroup. It cannot collide with a $share group,
// because group names contain no slash.
const queueGroup = "$queue/"

// SubscriptionInfo is a subscription and the client that has it.
type SubscriptionInfo struct {
	ClientID string
	Subscription
	Suspended bool // the access rules deny it, so it delivers nothing
}

func (u *sub) info() SubscriptionInfo {
	return SubscriptionInfo{u.s.clientID, u.Subscription, u.isSuspended()}
}

// RouteInfo is a route: a topic filter to which a client of this node has subscribed.
type RouteInfo struct {
	Filter string
}
