package engine

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/internal/tokenbucket"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/clientattr"
)

// ErrBadSetting is wrapped by every error about an invalid value in [Settings], [Zone] or [ListenerOptions].
var ErrBadSetting = errors.New("invalid setting")

// SharedStrategy selects the member of a shared subscription that receives a message.
type SharedStrategy string

// The strategies of shared subscriptions. The first three prefer members that can send a message at once. The others wait
// for a slow member.
const (
	SharedRandom     SharedStrategy = "random"      // a random member
	SharedRoundRobin SharedStrategy = "round_robin" // each member in turn
	SharedLocal      SharedStrategy = "local"       // a random member, on the publisher's node if one has room there
	SharedSticky     SharedStrategy = "sticky"      // the same member until it leaves
	SharedHash       SharedStrategy = "hash"        // by a hash of the publisher's client ID
	SharedHashTopic  SharedStrategy = "hash_topic"  // by a hash of the topic
)

func (s SharedStrategy) valid() bool {
	return s == SharedRandom || s == SharedRoundRobin || s == SharedLocal || s.keepsOrder()
}

// hashes reports whether s chooses the member by a hash.
func (s SharedStrategy) hashes() bool { return s == SharedHash || s == SharedHashTopic }

// keepsOrder reports whether s ties a message to one member, however slow that member is.
func (s SharedStrategy) keepsOrder() bool { return s == SharedSticky || s.hashes() }

const strategyNames = "random, round_robin, local, sticky, hash or hash_topic"

// DenyAction selects what happens when the access rules deny a PUBLISH.
type DenyAction string

// The deny actions.
const (
	DenyIgnore     DenyAction = "ignore"     // drop the message and acknowledge it, with 0x87 in MQTT 5.0
	DenyDisconnect DenyAction = "disconnect" // also close the connection
)

// Settings apply to the whole broker. Start from [DefaultSettings]. A limit of 0 means no limit unless noted.
type Settings struct {
	AllowAnonymous  bool       // accept a client if no authenticator decides its login
	ACLNoMatch      Verdict    // Allow or Deny; applies if no authorizer decides
	ACLAllowLists   bool       // ACLNoMatch is Deny for a client that has an [AllowList]
	ACLUnmounted    bool       // authorizers see a topic without the client's mountpoint
	VerifyUsernames bool       // a username gives rights and a mountpoint only if it is verified; see [Decision.VerifiedNames]
	ACLWholeFilters bool       // as in EMQ, a granted filter also receives the topics that rules deny
	ACLDenyAction   DenyAction // what happens after a denied PUBLISH
	ACLCache        ACLCache
	AuthLimits      AuthLimits // for Blocking authenticators without their own; 0 means DefaultAuthLimits

	// AckDelay is how long the PUBACK of a client that is in no hurry may wait, so that its message shares a commit with others. With 0,
	// which is the default, each one is committed at once. Only the stores of package store implement it.
	AckDelay time.Duration

	// SlowDelivery is the time from which a delivery is reported to Hooks.Slow. With 0, none is.
	SlowDelivery time.Duration

	SysInterval      time.Duration // interval of the $SYS topics; 0 disables them
	SysHeartbeat     time.Duration // interval of the $SYS uptime and datetime topics; 0 disables them
	SysNames         SysNames      // additional names for some $SYS metrics
	SysMosquitto     bool          // publish mosquitto's topics under $SYS/broker/
	NoSysEMQ         bool          // publish nothing under $SYS/brokers
	SharedStrategy   SharedStrategy
	QueueHighMark    float64 // fraction of a queue's limit that raises queue_high_watermark.{clientid}
	QueueLowMark     float64 // fraction at which that alarm is cleared
	MaxSessions      int     // connected and offline sessions; further clients get 0x97. No configuration key sets it.
	TenantRequired   bool    // refuses a client without a tenant, unless its zone does not check access rules
	MaxSubscriptions int     // subscriptions of all sessions together; further ones get 0x97
	MaxOutput        int     // pending bytes per connection before messages are queued; 0 means 1 MiB
	AlarmHistory     int     // number of cleared alarms to remember
}

// ACLCache configures the per-connection cache of access decisions.
type ACLCache struct {
	Enabled bool
	Size    int           // entries per connection
	TTL     time.Duration // lifetime of an entry; 0 means the lifetime of the connection
}

// DefaultSettings returns the default settings.
func DefaultSettings() Settings {
	return Settings{
		AllowAnonymous: true,
		ACLNoMatch:     Allow,
		ACLDenyAction:  DenyIgnore,
		ACLCache:       ACLCache{Enabled: true, Size: 32, TTL: time.Minute},
		AuthLimits:     DefaultAuthLimits(),
		SysInterval:    time.Minute,
		SysHeartbeat:   30 * time.Second,
		SharedStrategy: SharedRandom,
		QueueHighMark:  0.6,
		QueueLowMark:   0.2,
		MaxOutput:      1 << 20,
		AlarmHistory:   1000,
	}
}

// Validate returns all errors in s, joined. Each wraps [ErrBadSetting].
func (s Settings) Validate() error {
	var errs []error
	bad := func(field, why string) { errs = append(errs, fmt.Errorf("%w: %s %s", ErrBadSetting, field, why)) }
	if s.ACLNoMatch != Allow && s.ACLNoMatch != Deny {
		bad("ACLNoMatch", "must be allow or deny")
	}
	if s.ACLDenyAction != DenyIgnore && s.ACLDenyAction != DenyDisconnect {
		bad("ACLDenyAction", "must be ignore or disconnect")
	}
	if s.ACLCache.Size < 0 || s.ACLCache.TTL < 0 {
		bad("ACLCache", "must not have a negative size or TTL")
	}
	if err := s.AuthLimits.validate(); err != nil {
		errs = append(errs, err)
	}
	if s.AckDelay < 0 || s.SlowDelivery < 0 {
		bad("AckDelay and SlowDelivery", "must not be negative")
	}
	if s.SysInterval < 0 || s.SysHeartbeat < 0 {
		bad("SysInterval and SysHeartbeat", "must not be negative")
	}
	if !s.SharedStrategy.valid() {
		bad("SharedStrategy", "must be "+strategyNames)
	}
	if !(s.QueueLowMark >= 0 && s.QueueLowMark <= s.QueueHighMark && s.QueueHighMark <= 1) {
		bad("QueueLowMark and QueueHighMark", "must satisfy 0 <= low <= high <= 1")
	}
	for _, n := range []struct {
		name string
		v    int
	}{{"MaxSessions", s.MaxSessions}, {"MaxSubscriptions", s.MaxSubscriptions}, {"MaxOutput", s.MaxOutput}, {"AlarmHistory", s.AlarmHistory}} {
		if n.v < 0 {
			bad(n.name, "must not be negative")
		}
	}
	return errors.Join(errs...)
}

// Zone is a named set of limits and options that applies to the clients of one or more listeners. Start from
// [DefaultZone]. A change to queue and window sizes applies from a session's next message on. A change to a value that
// CONNACK announces takes effect at the client's next connection.
type Zone struct {
	IdleTimeout      time.Duration // time allowed for the CONNECT packet
	KeepAliveBackoff float64       // a client times out after 2 * backoff * keep-alive; 0.75 gives the standard's 1.5
	ServerKeepAlive  uint16        // overrides the keep-alive of MQTT 5.0 clients unless 0 [MQTT-3.2.2-21]
	MaxKeepAlive     uint16        // replaces a longer or missing keep-alive in MQTT 5.0, and refuses it in MQTT 3.x; 0 means no limit

	AllowAnonymous *bool // nil means Settings.AllowAnonymous
	// Newcomers are the anonymous clients that the zone admits in any case, until [Engine.SetHasLogins] ends that.
	Newcomers Newcomers

	EnableACL bool
	// ACLWideFilters grants a filter that the access rules deny as a whole, if allow rules overlap it. The subscription gets only the
	// topics that they allow. It has no effect with Settings.ACLWholeFilters.
	ACLWideFilters bool
	// ACLSuspendFilters grants a filter that the access rules deny, as a suspended subscription. A replay is still refused.
	ACLSuspendFilters bool
	EnableBan         bool
	ACLDenyAction     DenyAction // empty means Settings.ACLDenyAction
	// DenyActionCoversSubscribe applies the deny action to a denied SUBSCRIBE too, as EMQX 4 and 5 do.
	DenyActionCoversSubscribe bool
	// SkipAuthenticators makes every client of the zone's listeners anonymous, unless it uses an AuthMethod or a certificate login.
	SkipAuthenticators bool
	// Authenticators, unless empty, has the comma-separated names of the authenticators and the owners of AuthMethods that apply to the zone's
	// listeners. An authenticator with a dot in its name is part of a gateway, and always applies. While one is missing, nobody is anonymous.
	Authenticators string
	// ClientAttributes defines attributes for the clients of the zone's listeners, as in "site = nth(1, tokens(clientid, '-'))".
	// Semicolons separate definitions. Decision.Attributes takes precedence.
	ClientAttributes string
	attributes       clientattr.Definitions // parsed by SetZone

	UseUsernameAsID      bool              // use the username as the client ID
	RejectOtherUser      bool              // reject a client whose client ID has another user's session, even with clean start
	ProtectSessions      bool              // like RejectOtherUser, but only for a session whose username was verified
	Mountpoint           string            // prefix of all topics and filters; %c is the client ID and %u the username
	StrictMode           bool              // reject violations of the standard that brokers commonly tolerate
	StrictTopics         bool              // reject control characters and noncharacters in topics, filters, names and the properties of messages
	StrictMessages       bool              // like StrictTopics, but with an alarm, and without refusing or ending a connection
	Lenient              bool              // accept some malformed MQTT 3.x packets; see packet.Connect
	RefusedLogin         packet.ReasonCode // reason code for every rejected login; 0 uses the authenticator's code
	IgnoreLoopDeliver    bool              // treat every subscription as No Local
	WildcardSubscription bool
	SharedSubscription   bool
	RejectExclusive      bool // reject filters that begin with $exclusive/, which EMQX gives a meaning
	RetainAvailable      bool
	HideFigures          bool // report 0 for the sizes and counters in SessionInfo

	MaxPacketSize    int            // bytes per incoming packet, including the fixed header; 0 means MQTT's limit
	MaxPayloadSize   int            // bytes per payload of a message or will; 0 means no limit
	MaxClientIDLen   int            // in bytes
	MaxTopicLevels   int            // levels per topic name or filter; 0 means no limit
	MaxTopicLen      int            // bytes per topic name or filter; 0 means MQTT's limit
	MaxQoS           packet.QoS     // highest QoS that clients may use
	MaxTopicAlias    uint16         // topic aliases that a client may use; 0 disables them
	MaxTopicAliasOut uint16         // topic aliases that the broker uses per client
	ReceiveMaximum   uint16         // Receive Maximum announced to MQTT 5.0 clients; 0 means MaxAwaitingRel
	MaxInflight      int            // unacknowledged QoS 1 and 2 deliveries per client; 0 means the maximum of 32767
	RetryInterval    time.Duration  // resend interval for unacknowledged deliveries in MQTT 3.x; 0 disables resending
	MaxAwaitingRel   int            // default for ReceiveMaximum; does not apply to MQTT 3.x; 0 means no limit
	AwaitRelTimeout  time.Duration  // how long an incoming QoS 2 message waits for PUBREL; 0 means forever
	MaxSubscriptions int            // per session; 0 means no limit
	UpgradeQoS       bool           // deliver with the subscription's QoS even if the message has a lower one
	SessionExpiry    time.Duration  // session expiry in MQTT 3.x and for gateways; 0 means never
	MaxSessionExpiry time.Duration  // longest session expiry in MQTT 5.0; 0 means SessionExpiry
	ExtendSessions   bool           // MaxSessionExpiry replaces SessionExpiry, but a shortage of disk or memory can end such sessions after seven days offline
	MaxQueueLen      int            // queued messages per session, or DefaultQueueLen; 0 means no limit
	MaxQueueBytes    int            // queued bytes of topics, payloads and properties per session, or DefaultQueueBytes; 0 means no limit
	MaxQueueBytes64  int64          // replaces MaxQueueBytes unless it is 0, for limits that exceed an int
	QueuePriorities  map[string]int // priority by topic, from 1 to 255; higher ones are delivered first
	DefaultPriority  int            // priority of all other topics; 0 is the lowest
	StoreQoS0        bool           // queue QoS 0 messages for offline sessions

	// AdaptInflight makes MaxInflight the initial size of each client's in-flight window. The window grows while that makes the
	// client acknowledge faster, up to its Receive Maximum, 16,384 messages or 8 MiB. Without a Receive Maximum, it grows only if the
	// client falls behind, and beyond 1,024 messages only if its queue may overflow.
	// It has no effect if MaxInflight is 0 or QueuePriorities is set.
	AdaptInflight bool

	// RefuseWhenFull rejects a QoS 1 or 2 message for a full queue, as for a full store, instead of dropping the oldest
	// one. A message that nobody can send again, such as a will or one from another node, is queued beyond the limit.
	RefuseWhenFull bool

	// Origin gives MQTT 5.0 subscribers the origin of each message. One that a trusted sender has claimed is passed on in any case.
	// TrustOrigin believes the origins that the zone's clients claim. With either in any zone, the engine removes all others.
	Origin, TrustOrigin bool

	PublishLimit RateLimit // PUBLISH packets per client; a faster client is slowed down
}

// DefaultQueueLen and DefaultQueueBytes are the values of Zone.MaxQueueLen and Zone.MaxQueueBytes with which the queue of
// a persistent session has no limit as long as it can grow on disk; see Options.QueueMemory.
//
// Otherwise, and while the store is nearly full, DefaultQueueLen limits a queue's length only while its client is offline,
// to 1,000 messages more than it had at the disconnect, and DefaultQueueBytes limits its size to 64 MiB. A queue that is
// already larger keeps its size. With DefaultQueueLen, a MaxQueueBytes of 0 also limits a connected client to 64 MiB.
const (
	DefaultQueueLen   = -1
	DefaultQueueBytes = -1
)

// RateLimit configures a token bucket with Rate tokens per second and a capacity of Burst. The zero value means no
// limit.
type RateLimit = tokenbucket.Limit

// DefaultZone returns the default values of the zone "external". It leaves AdaptInflight off, so that MaxInflight is a fixed limit.
func DefaultZone() Zone {
	return Zone{
		IdleTimeout:          15 * time.Second,
		KeepAliveBackoff:     0.75,
		EnableACL:            true,
		EnableBan:            true,
		WildcardSubscription: true,
		SharedSubscription:   true,
		RetainAvailable:      true,
		MaxPacketSize:        1 << 20,
		MaxClientIDLen:       1024,
		MaxQoS:               2,
		MaxTopicAlias:        64,
		MaxTopicAliasOut:     16,
		MaxInflight:          32,
		MaxAwaitingRel:       100,
		AwaitRelTimeout:      300 * time.Second,
		SessionExpiry:        7 * 24 * time.Hour,
		MaxSessionExpiry:     365 * 24 * time.Hour,
		MaxQueueLen:          DefaultQueueLen,
		StoreQoS0:            true,
	}
}

// Validate returns all errors in z, joined. Each wraps [ErrBadSetting].
func (z Zone) Validate() error {
	var errs []error
	bad := func(field, why string) { errs = append(errs, fmt.Errorf("%w: %s %s", ErrBadSetting, field, why)) }
	if !(z.KeepAliveBackoff >= 0.5 && z.KeepAliveBackoff <= 1000) {
		bad("KeepAliveBackoff", "must be between 0.5 and 1000")
	}
	if !z.MaxQoS.Valid() {
		bad("MaxQoS", "must be 0, 1 or 2")
	}
	if z.ACLDenyAction != "" && z.ACLDenyAction != DenyIgnore && z.ACLDenyAction != DenyDisconnect {
		bad("ACLDenyAction", "must be ignore or disconnect")
	}
	if _, err := clientattr.Parse(z.ClientAttributes); err != nil {
		bad("ClientAttributes", "is invalid: "+err.Error())
	}
	if strings.ContainsAny(z.Mountpoint, "+#\x00") {
		bad("Mountpoint", "has a wildcard or a zero byte")
	}
	for _, d := range []struct {
		name string
		v    time.Duration
	}{{"IdleTimeout", z.IdleTimeout}, {"RetryInterval", z.RetryInterval}, {"AwaitRelTimeout", z.AwaitRelTimeout}, {"SessionExpiry", z.SessionExpiry}, {"MaxSessionExpiry", z.MaxSessionExpiry}} {
		if d.v < 0 {
			bad(d.name, "must not be negative")
		}
	}
	for _, n := range []struct {
		name   string
		v, max int
	}{
		{"MaxPacketSize", z.MaxPacketSize, packet.MaxPacket}, {"MaxClientIDLen", z.MaxClientIDLen, packet.MaxString},
		{"MaxTopicLevels", z.MaxTopicLevels, packet.MaxString}, {"MaxTopicLen", z.MaxTopicLen, packet.MaxString},
		{"MaxInflight", z.MaxInflight, 65535}, {"MaxAwaitingRel", z.MaxAwaitingRel, 65535},
		{"MaxSubscriptions", z.MaxSubscriptions, math.MaxInt32}, {"MaxPayloadSize", z.MaxPayloadSize, packet.MaxPacket},
	} {
		if n.v < 0 || n.v > n.max {
			bad(n.name, fmt.Sprintf("must be between 0 and %d", n.max))
		}
	}
	if z.maxQueueBytes() < DefaultQueueBytes {
		bad("MaxQueueBytes", "must be DefaultQueueBytes or at least 0")
	}
	if z.MaxQueueLen < DefaultQueueLen || z.MaxQueueLen > math.MaxInt32 {
		bad("MaxQueueLen", fmt.Sprintf("must be DefaultQueueLen or between 0 and %d", math.MaxInt32))
	}
	for t, p := range z.QueuePriorities {
		if t == "" || p < 1 || p > 255 {
			bad("QueuePriorities", fmt.Sprintf("entry %q must have a topic and a priority between 1 and 255", t))
		}
	}
	if z.PublishLimit.Rate < 0 || z.PublishLimit.Burst < 0 {
		bad("PublishLimit", "must not be negative")
	}
	return errors.Join(errs...)
}

// zoneRef is the handle through which listeners and sessions refer to a zone. Its value may be replaced at any time.
type zoneRef struct {
	name  string
	value atomic.Pointer[Zone]
}

func (r *zoneRef) load() *Zone { return r.value.Load() }

// connZone is the zone of a connection, which its timer may read while the login changes it.
type connZone struct{ atomic.Pointer[zoneRef] }

func (z *connZone) load() *Zone { return z.Load().load() }

// zoneTable holds all zones by name. A name keeps its zoneRef forever, so connections and sessions see a change without a lock. mu
// guards the map, and no other lock of the engine is taken under it.
type zoneTable struct {
	mu sync.Mutex
	m  map[string]*zoneRef

	refusing atomic.Bool // some zone has RefuseWhenFull
	binding  atomic.Bool // some zone has UseUsernameAsID
}

// SetZone adds or replaces a zone. If any value is invalid, it changes nothing.
func (e *Engine) SetZone(name string, z Zone) error {
	if err := z.Validate(); err != nil {
		return fmt.Errorf("zone %s: %w", name, err)
	}
	z.attributes, _ = clientattr.Parse(z.ClientAttributes) // it has been validated
	z.QueuePriorities = maps.Clone(z.QueuePriorities)
	e.zones.put(name, z, e.noteLimitsChanged)
	e.refreshOrigins()
	return nil
}

// put stores a valid zone, and then calls changed.
func (t *zoneTable) put(name string, z Zone, changed func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.m == nil {
		t.m = map[string]*zoneRef{}
	}
	set := func(name string) {
		r := t.m[name]
		if r == nil {
			r = &zoneRef{name: name}
			t.m[name] = r
		}
		r.value.Store(&z)
	}
	set(name)
	if name == DefaultZoneName {
		set(importedZone)
	}
	refusing, binding := false, false
	for _, r := range t.m {
		refusing = refusing || r.load().RefuseWhenFull
		binding = binding || r.load().UseUsernameAsID
	}
	t.binding.Store(binding)
	t.refusing.Store(refusing)
	changed()
}

// Zone returns a copy of the named zone, and whether it exists.
func (e *Engine) Zone(name string) (Zone, bool) {
	r := e.zones.get(name)
	if r == nil {
		return Zone{}, false
	}
	z := *r.load()
	z.QueuePriorities = maps.Clone(z.QueuePriorities)
	return z, true
}

// has reports whether any zone matches.
func (t *zoneTable) has(matches func(*Zone) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.m {
		if matches(r.load()) {
			return true
		}
	}
	return false
}

func (t *zoneTable) get(name string) *zoneRef {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.m[name]
}

// storedZone returns the zone of a restored session, or the default zone if that zone no longer exists.
func (e *Engine) storedZone(stored string) *zoneRef {
	name, _ := cutProof(stored)
	if z := e.zones.get(name); z != nil {
		return z
	}
	return e.zones.get(DefaultZoneName)
}

// noteLimitsChanged follows each change of a zone, a listener or a tenant.
func (e *Engine) noteLimitsChanged() {
	e.limitsVersion.Add(1)
	e.scheduler.Wake()
}
