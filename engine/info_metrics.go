package engine

import (
	"sync/atomic"
)

// Metric identifies a counter. Counters start at 0 when the engine is created.
type Metric int

// The metrics. The first [NumMetricsV30] are in the order of the EMQ X 3.0 documentation.
const (
	BytesReceived Metric = iota
	BytesSent
	PacketsReceived
	PacketsSent
	PacketsConnect
	PacketsConnack
	PacketsPublishReceived
	PacketsPublishSent
	PacketsPubackReceived
	PacketsPubackSent
	PacketsPubackMissed
	PacketsPubrecReceived
	PacketsPubrecSent
	PacketsPubrecMissed
	PacketsPubrelReceived
	PacketsPubrelSent
	PacketsPubrelMissed
	PacketsPubcompReceived
	PacketsPubcompSent
	PacketsPubcompMissed
	PacketsSubscribe
	PacketsSuback
	PacketsUnsubscribe
	PacketsUnsuback
	PacketsPingreq
	PacketsPingresp
	PacketsDisconnectReceived
	PacketsDisconnectSent
	PacketsAuth
	MessagesReceived
	MessagesSent
	MessagesQoS0Received
	MessagesQoS0Sent
	MessagesQoS1Received
	MessagesQoS1Sent
	MessagesQoS2Received
	MessagesQoS2Sent
	MessagesQoS2Dropped
	MessagesQoS2Expired
	MessagesRetained // a gauge
	MessagesDropped
	MessagesExpired
	MessagesForward

	// Further counters. The first ten correspond to metrics of EMQ X 3.2.
	AuthAnonymous
	ConnackError
	ConnackAuthError
	PublishError
	PublishAuthError
	SubscribeError
	SubscribeAuthError
	UnsubscribeError
	AuthReceived
	AuthSent
	OutputDropped     // QoS 0 messages dropped because the queue of a connected client was full
	OutputTooLarge    // messages dropped because they exceed the client's Maximum Packet Size
	RetainedDropped   // messages not retained because of a retainer limit
	SessionsRefused   // CONNECTs rejected because of MaxSessions, a failing store or memory pressure
	SessionsDropped   // sessions that expired
	RateHolds         // times that a connection was paused by a rate limit, or by a congested store or link
	OutputHolds       // times that a connection was paused because the client did not read its output
	SharedRedelivered // shared-subscription messages that were redelivered to another member
	RetainedRepaired  // retained messages that anti-entropy updated from another node
	RetainedAhead     // retained-message changes with a timestamp in the future
	RetainedForgotten // tombstones of retained messages that were evicted early
	AuthQueueFull     // clients rejected because an authenticator's queue was full
	AuthTimeout       // clients rejected because an authenticator timed out
	AccessQueueFull   // access checks that failed because the source's queue was full
	AccessTimeout     // access checks that failed because the source timed out
	AccessError       // attempts to fetch access rules that returned an error
	AccessUnknown     // messages, subscriptions, wills and logins that failed because their authorization was unknown
	AccessFailOpen    // times that an unreachable source of access rules was skipped
	SessionsRechecked // sessions that a client resumed under another username
	SessionsOtherUser // CONNECTs rejected because of Zone.RejectOtherUser
	HomeWaits         // CONNECTs that were asked to retry because the client's home node was down
	SessionsLost      // clients that got an empty session because their home node was down
	MessagesLost      // messages queued for such a session, or for a node that was removed; also in MessagesDropped
	MemoryRejected    // messages that were rejected or dropped under memory pressure
	DelayedRejected   // delayed messages that were rejected at a limit of DelayedOptions
	MessagesUnmatched // messages that had no subscriber; also in MessagesDropped
	AccessChecks      // access decisions that were not in a connection's cache
	SessionsCreated   // new sessions of clients
	SessionsDiscarded // sessions that a new connection with the same client ID replaced
	DelayedAccepted   // messages that were scheduled for later publication
	ReplaysRejected   // replay subscriptions that were rejected at MaxStreamReaders

	MessagesUnconfirmed      // QoS 1 and 2 messages that were accepted while the subscriptions of other nodes may have been missing
	SubscriptionsUnconfirmed // SUBACKs that did not wait for unreachable nodes, because this node had no quorum
	SubscriptionsRefused     // subscriptions that were refused because a node that is marked up did not acknowledge them
	RetainedIncomplete       // catch-ups that ended without all retained messages of another node
	OrderAbandoned           // times that the order of messages was given up, because earlier ones were held up for too long
	TakeoversForced          // takeovers that dropped the blocked input of the old connection
	PublishesPostponed       // times that a publisher had to wait because its messages have many receivers, or rules are busy
	RetainedUntracked        // outdated retained values that were sent while too many others awaited their correction
	InputDropped             // messages that were read, and dropped because the engine ended their publisher's connection
	MessagesWithheld         // deliveries whose topic an access rule hides from the subscriber; not in MessagesDropped
	PayloadReceived          // bytes of the payloads of MessagesReceived
	PayloadSent              // bytes of the payloads of MessagesSent
	NumMetrics
)

// NumMetricsV30 is the number of leading metrics that EMQ X 3.0 documents.
const NumMetricsV30 = int(MessagesForward) + 1

var metricNames = [NumMetrics]string{
	"bytes/received", "bytes/sent", "packets/received", "packets/sent", "packets/connect", "packets/connack",
	"packets/publish/received", "packets/publish/sent",
	"packets/puback/received", "packets/puback/sent", "packets/puback/missed",
	"packets/pubrec/received", "packets/pubrec/sent", "packets/pubrec/missed",
	"packets/pubrel/received", "packets/pubrel/sent", "packets/pubrel/missed",
	"packets/pubcomp/received", "packets/pubcomp/sent", "packets/pubcomp/missed",
	"packets/subscribe", "packets/suback", "packets/unsubscribe", "packets/unsuback",
	"packets/pingreq", "packets/pingresp", "packets/disconnect/received", "packets/disconnect/sent", "packets/auth",
	"messages/received", "messages/sent", "messages/qos0/received", "messages/qos0/sent",
	"messages/qos1/received", "messages/qos1/sent", "messages/qos2/received", "messages/qos2/sent",
	"messages/qos2/dropped", "messages/qos2/expired", "messages/retained", "messages/dropped", "messages/expired",
	"messages/forward",
	"auth/mqtt/anonymous", "packets/connack/error", "packets/connack/auth_error",
	"packets/publish/error", "packets/publish/auth_error", "packets/subscribe/error", "packets/subscribe/auth_error",
	"packets/unsubscribe/error", "packets/auth/received", "packets/auth/sent",
	"output/dropped", "output/too_large", "retained/dropped", "sessions/refused", "sessions/expired",
	"limits/rate_held", "limits/output_held", "messages/shared/redelivered",
	"retained/repaired", "retained/ahead", "retained/forgotten",
	"auth/queue_full", "auth/timeout", "access/queue_full", "access/timeout",
	"access/error", "access/unknown", "access/fail_open", "sessions/rechecked", "sessions/other_user_refused",
	"sessions/home_waits", "sessions/lost", "messages/lost", "limits/memory_rejected", "limits/delayed_rejected",
	"messages/no_subscribers", "access/checks", "sessions/created", "sessions/discarded", "messages/delayed",
	"limits/replays_rejected",
	"messages/unconfirmed", "subscriptions/unconfirmed", "subscriptions/refused", "retained/incomplete", "messages/order_abandoned",
	"sessions/takeovers_forced", "messages/postponed", "retained/untracked", "input/dropped", "messages/withheld",
	"payload/received", "payload/sent",
}

// Name returns the metric's name in the style of EMQ X 3.0, such as "packets/publish/received". Metrics from EMQ X 3.2
// have their names from that release, with slashes as separators.
func (m Metric) Name() string { return metricNames[m] }

// Metrics is a snapshot of all metrics, indexed by [Metric]. It is not atomic, so related counters may differ by the
// work in progress.
type Metrics [NumMetrics]int64

// counterShard is one copy of the counters; see Engine.makeShards.
type counterShard struct {
	counts     [NumMetrics]atomic.Int64
	deliveries [NumReceivers]deliveryCounts
	_          cacheLinePad
}

// Metrics returns a snapshot of all metrics.
func (e *Engine) Metrics() (m Metrics) {
	for i := range e.counters {
		for j := range m {
			m[j] += e.counters[i].counts[j].Load()
		}
	}
	m[MessagesRetained] = e.gauges.retained.count.Load()
	return m
}

// count increments a counter outside of a Batch.
func (e *Engine) count(m Metric) { e.counters[0].counts[m].Add(1) }

// Stat is the current value of a gauge and its maximum since the engine was created.
type Stat struct {
	Count, Max int64
}

// Stats is a snapshot of all gauges.
type Stats struct {
	Connections         Stat // connected clients
	Sessions            Stat
	SessionsPersistent  Stat // sessions of clients that connected without clean start
	Topics              Stat // distinct topic filters
	Subscribers         Stat // equal to Subscriptions on a single node
	Subscriptions       Stat // pairs of session and filter
	SubscriptionsShared Stat // shared subscriptions among them
	Routes              Stat // entries in the route table
	Retained            Stat
	Delayed             Stat // messages that wait for later publication
}

// gauge holds a value and its maximum.
type gauge struct {
	count, max atomic.Int64
}

func (g *gauge) set(n int64) {
	g.count.Store(n)
	g.raiseMax(n)
}

func (g *gauge) add(d int64) { g.raiseMax(g.count.Add(d)) }

func (g *gauge) raiseMax(n int64) {
	for {
		m := g.max.Load()
		if n <= m || g.max.CompareAndSwap(m, n) {
			return
		}
	}
}

func (g *gauge) read() Stat {
	n := g.count.Load()
	return Stat{n, max(n, g.max.Load())}
}

// StoreStats returns the store's statistics and why it cannot commit. Without a store, Durability is "memory".
func (e *Engine) StoreStats() (StoreStats, error) {
	store := e.durable.store
	if store == nil {
		return StoreStats{Durability: "memory"}, nil
	}
	st := store.Stats()
	st.Live = e.usedDisk()
	if err := e.durable.holdCause(); err != nil {
		return st, err
	}
	return st, store.Err()
}

// gauges holds the values of Stats. They are updated on every change, so reading them is cheap.
type gauges struct {
	connections, sessions, persistent, topics, subscriptions, shared, routes, retained gauge
}

// Stats returns a snapshot of all gauges.
func (e *Engine) Stats() Stats {
	g := &e.gauges
	delayed := e.delayed.status()
	return Stats{
		Connections: g.connections.read(), Sessions: g.sessions.read(), SessionsPersistent: g.persistent.read(),
		Topics: g.topics.read(), Subscribers: g.subscriptions.read(), Subscriptions: g.subscriptions.read(),
		SubscriptionsShared: g.shared.read(), Routes: g.routes.read(), Retained: g.retained.read(), Delayed: Stat{int64(delayed.waiting), int64(delayed.most)},
	}
}
