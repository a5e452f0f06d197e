package admin

import (
	"context"
	"net/netip"
	"time"
)

// Node is the management interface of one node. Every list is in a fixed bytewise order, to which offset and limit
// refer. A limit of 0 returns only the total. Finding nothing yields an empty list, not an error. An error is an
// *[Error] if the caller is at fault or the node is down.
type Node interface {
	// Name returns the node's name in the cluster, such as emqx@127.0.0.1.
	Name() string
	// ID returns the key of this node's own settings in the replicated store.
	ID() string
	// Info returns the node's version and current resource usage.
	Info(ctx context.Context) (NodeInfo, error)

	// Clients lists the open connections by client ID.
	Clients(ctx context.Context, offset, limit int) ([]Client, int, error)
	// Client returns the connection with that client ID.
	Client(ctx context.Context, id string) ([]Client, error)
	// Kick closes a client's connection and returns once it is no longer listed. Errors: ClientOffline.
	Kick(ctx context.Context, id string) error
	// CleanACL drops a connection's cached ACL decisions for one topic. Errors: ClientOffline.
	CleanACL(ctx context.Context, id, topic string) error

	// Sessions lists the sessions by client ID, including those of offline clients.
	Sessions(ctx context.Context, offset, limit int) ([]Session, int, error)
	// Session returns the session with that client ID.
	Session(ctx context.Context, id string) ([]Session, error)

	// Subscriptions lists the subscriptions by client ID, then by filter.
	Subscriptions(ctx context.Context, offset, limit int) ([]Subscription, int, error)
	// SubscriptionsOf returns one client's subscriptions, sorted by filter.
	SubscriptionsOf(ctx context.Context, id string) ([]Subscription, error)
	// Subscribe adds a subscription to a session as if the client had subscribed, but sends no SUBACK. Errors:
	// ObjectNotFound, BadTopic, Quota.
	Subscribe(ctx context.Context, id, filter string, qos byte) error
	// Unsubscribe removes a subscription. Removing one that does not exist succeeds. Errors: ObjectNotFound, BadTopic.
	Unsubscribe(ctx context.Context, id, filter string) error

	// Routes lists the filters that this node has subscribers for.
	Routes(ctx context.Context, offset, limit int) ([]Route, int, error)
	// RoutesOf returns the route of exactly this filter.
	RoutesOf(ctx context.Context, filter string) ([]Route, error)

	// Publish routes a message from this node. Errors: BadTopic.
	Publish(ctx context.Context, m Message) error

	// Plugins lists the built-in plugins by name.
	Plugins(ctx context.Context) ([]Plugin, error)
	// LoadPlugin and UnloadPlugin return once the change is applied and stored. Errors: UnknownPlugin, PluginAbsent,
	// PluginStarted, PluginStopped, PluginRefused.
	LoadPlugin(ctx context.Context, name string) error
	UnloadPlugin(ctx context.Context, name string) error
	// PluginConfig lists a plugin's settings as they would appear in its configuration file.
	PluginConfig(ctx context.Context, name string) ([]PluginSetting, error)

	// Listeners lists the open listeners, including HTTP listeners.
	Listeners(ctx context.Context) ([]Listener, error)
	// Metrics returns the counters since the start.
	Metrics(ctx context.Context) (Metrics, error)
	// Stats returns the gauges with their high-water marks.
	Stats(ctx context.Context) (Stats, error)
	// Settings lists the runtime-changeable settings under the key names of API version v.
	Settings(ctx context.Context, v Version) ([]Setting, error)
	// Reconfigure applies the stored configuration. Errors: Conflict if a component rejects it.
	Reconfigure(ctx context.Context) error

	// Storage returns the statistics of the session and message store.
	Storage(ctx context.Context) (Storage, error)

	// Alarms lists the active alarms.
	Alarms(ctx context.Context) ([]Alarm, error)

	// Ask runs one of the [Queries]. A remote node returns a json.RawMessage. Callers should use [Query.Ask],
	// which decodes it.
	Ask(ctx context.Context, question string, args any) (any, error)
}

// Version is a REST API version. The versions name configuration keys differently.
type Version uint8

// The REST API versions.
const (
	V2 Version = 2
	V3 Version = 3
)

// NodeInfo describes a node.
type NodeInfo struct {
	Name        string
	Running     bool
	Release     string // Lacewing version
	Uptime      time.Duration
	Now         time.Time
	MemoryTotal int64 // bytes obtained from the operating system
	MemoryUsed  int64 // bytes of MemoryTotal in use
	Tasks       int   // goroutines
	MaxFiles    int64 // limit on open file descriptors
	Clients     int   // open connections
	Load        [3]float64
}

// Storage holds the statistics of the session and message store.
type Storage struct {
	Durability string // fsync, interval, off or memory
	Promise    string // what an acknowledged message survives in this mode
	Fault      string // why the store rejects writes, or ""

	Bytes, MaxBytes, LiveBytes int64 // size on disk; size limit, or 0; upper estimate of the live part of Bytes
	PageBytes, ReservedBytes   int64 // of this node only: the part of Bytes in page files; space for future writes
	Segments                   int
	Staged, Committed          int64 // bytes of all changes so far; the committed part of them
	Commits, Changes           int64
	CommittedBytes             int64
	Syncs                      int64
	SyncTime                   time.Duration
	RewrittenBytes             int64
	Faults                     int64
	GroupSizes, CommitTimes    Distribution // changes per commit; microseconds per commit
}

// Distribution is a histogram with power-of-two buckets. Counts[i] counts the values above 1<<(i-1) and up to 1<<i.
type Distribution struct {
	Counts []int64
	Sum    int64
}

// Total returns the number of values.
func (d Distribution) Total() (n int64) {
	for _, c := range d.Counts {
		n += c
	}
	return n
}

// Quantile returns the upper bound of the bucket that contains quantile q (0 to 1), or 0 if there are no values.
func (d Distribution) Quantile(q float64) float64 {
	total, seen := d.Total(), int64(0)
	for i, c := range d.Counts {
		if seen += c; total > 0 && float64(seen) >= q*float64(total) {
			return float64(uint64(1) << i)
		}
	}
	return 0
}

// Client is one open connection.
type Client struct {
	Node        string
	ID          string
	Username    string // [Undefined] when none was given
	Peer        netip.AddrPort
	CleanStart  bool
	Protocol    string // MQTT or MQIsdp
	Version     int    // 3, 4, 5
	KeepAlive   int    // seconds
	ConnectedAt time.Time
	Zone        string
	Mountpoint  string // "" for none
	Superuser   bool
	Bridge      bool
	PeerCert    string   // subject of the client's certificate, "" for none
	WillTopic   string   // "" for none
	Traffic     *Traffic // nil if the node's release does not report it
}

// Traffic holds the counters of a connection. Its fields must match those of the node API's PeerTraffic, in order.
type Traffic struct {
	BytesReceived    int64
	BytesSent        int64
	BytesWaiting     int64 // buffered for sending
	MessagesReceived int64
	MessagesSent     int64
	PacketsReceived  int64
	PacketsSent      int64
}

// Session is the state of one client, connected or offline.
type Session struct {
	Node             string
	ClientID         string
	Username         string // [Undefined] when none was given
	CleanStart       bool
	Connected        bool
	Expiry           int64 // seconds
	CreatedAt        time.Time
	Subscriptions    int
	MaxSubscriptions int
	Inflight         int
	MaxInflight      int
	Queue            int
	MaxQueue         int
	Dropped          int64
	AwaitingRel      int
	MaxAwaitingRel   int
	AwaitingAck      int
	AwaitingComp     int
	Delivered        int64
	Enqueued         int64
}

// Subscription is one filter of one session. Topic has no $share prefix.
type Subscription struct {
	Node     string
	ClientID string
	Topic    string
	QoS      byte
}

// Route records that a node has subscribers for a filter.
type Route struct {
	Topic string
	Node  string
}

// Message is a message published through the API. From only labels the sender.
type Message struct {
	Topic   string
	Payload []byte
	QoS     byte
	Retain  bool
	From    string
}

// Listing is a plugin's entry in the plugin list of one API version. Version is empty if the API does not list
// the plugin.
type Listing struct{ Version, Description string }

// Plugin describes a plugin of a node. Name has no prefix.
type Plugin struct {
	Name   string
	V2, V3 Listing
	Active bool
}

// PluginSetting is one setting of a plugin, with its value as it was written.
type PluginSetting struct {
	Key, Value, Desc string
	Required         bool // the setting has a value; otherwise it is only a known key
}

// Service names of listeners that do not carry MQTT.
const (
	ServiceAPI       = "api"
	ServiceDashboard = "dashboard"
)

// Listener is one open listening address.
type Listener struct {
	// Service is empty for MQTT listeners, whose Protocol is mqtt:tcp, mqtt:ssl, mqtt:ws or mqtt:wss. Otherwise it is
	// ServiceAPI or ServiceDashboard, and Protocol is http or https.
	Service  string
	Protocol string
	Address  string // a bare port when bound to every address
	// Acceptors is the configured value. It is only reported, and does not limit how connections are accepted.
	Acceptors      int
	MaxConnections int
	Connections    int
	Shutdowns      map[string]int64 // closed connections by reason
}

// Metrics are counters under their EMQ X 3.0 names, such as "packets/publish/received".
type Metrics map[string]int64

// Stats are gauges under their EMQ X 3.0 names, such as "sessions/persistent/count".
type Stats map[string]int64

// Setting is a setting that can be changed at run time.
type Setting struct{ Key, Value, Datatype, App string }

// Alarm is a condition that needs an operator's attention.
type Alarm struct {
	ID       string
	Severity string // notice, warning, error, critical
	Title    string
	Summary  string
	At       time.Time
}
