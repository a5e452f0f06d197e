package engine

import (
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/permission"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// ClientInfo describes a connected client. "go doc ./engine/internal/permission ClientInfo" lists its fields.
type ClientInfo = permission.ClientInfo

// ClientCounters counts the traffic of one connection.
type ClientCounters = permission.ClientCounters

// PeerCert holds the CommonName, the Subject and the DER form of a verified client certificate.
type PeerCert = permission.PeerCert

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
	// AwaitsAccess says that the connected client gets no messages until a source of access rules has answered, or has confirmed a denial.
	AwaitsAccess bool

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
	Suspended bool  // the access rules deny it, so it delivers nothing
	Parts     Parts // of a wide filter
}

func (u *sub) info() SubscriptionInfo {
	return SubscriptionInfo{u.s.clientID, u.Subscription, u.isSuspended(), u.parts()}
}

// RouteInfo is a route: a topic filter to which a client of this node has subscribed.
type RouteInfo struct {
	Filter string
}
