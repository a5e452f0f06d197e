package node

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// engineSettings converts the broker-wide keys to engine settings.
func engineSettings(cfg *config.Config) engine.Settings {
	s := engine.DefaultSettings()
	s.AllowAnonymous = false // each zone has its own value
	s.ACLUnmounted = !cfg.Bool("mqtt.acl_include_mountpoint")
	s.VerifyUsernames = !cfg.Bool(config.TrustUsernamesKey)
	s.ACLWholeFilters = cfg.HasOriginalDefaults()
	s.ACLNoMatch, s.ACLAllowLists = engine.Allow, cfg.IsAuto(config.NoMatchKey)
	if cfg.String(config.NoMatchKey) == "deny" {
		s.ACLNoMatch = engine.Deny
	}
	s.ACLDenyAction = engine.DenyAction(cfg.String("acl_deny_action"))
	s.ACLCache = engine.ACLCache{
		Enabled: cfg.Bool("mqtt.cache_acl"),
		Size:    cfg.Int("acl_cache_max_size"),
		TTL:     cfg.Duration("acl_cache_ttl"),
	}
	s.AuthLimits = engine.AuthLimits{
		Concurrent: cfg.Int("auth.max_concurrent"), Queue: cfg.Int("auth.max_queue_len"),
		QueueTimeout: cfg.Duration("auth.queue_timeout"), Timeout: cfg.Duration("auth.timeout"),
	}
	s.TenantRequired = cfg.Bool("tenants.required")
	s.AckDelay = cfg.Duration("store.ack_delay")
	s.SlowDelivery = cfg.Duration("events.slow_threshold")
	s.SysInterval = cfg.Duration("broker.sys_interval")
	s.SysHeartbeat = cfg.Duration("broker.sys_heartbeat")
	s.SysMosquitto, s.NoSysEMQ = cfg.Bool("broker.sys_mosquitto"), !cfg.Bool("broker.sys_emq")
	if cfg.String("compat.release") == string(config.Release2) {
		s.SysNames = engine.SysNames23
	}
	s.SharedStrategy = engine.SharedStrategy(cfg.String("broker.shared_subscription_strategy"))
	s.QueueLowMark = cfg.Float("mqtt.mqueue.low_watermark")
	s.QueueHighMark = cfg.Float("mqtt.mqueue.high_watermark")
	return s
}

// groupStrategies returns the strategies of individual share groups.
func groupStrategies(cfg *config.Config) map[string]engine.SharedStrategy {
	byGroup := map[string]engine.SharedStrategy{}
	for name, strategy := range cfg.GroupStrategies() {
		byGroup[name] = engine.SharedStrategy(strategy)
	}
	return byGroup
}

// reportedRelease returns the EMQ release that $SYS reports as the broker's version, as the APIs do.
func reportedRelease(cfg *config.Config) string {
	v2, v3, _ := strings.Cut(Compatible, ", ")
	if cfg.String("compat.release") == string(config.Release2) {
		return v2
	}
	return v3
}

// zones converts the configured zones to engine zones.
func zones(cfg *config.Config) map[string]engine.Zone {
	out := make(map[string]engine.Zone)
	for _, name := range cfg.Zones() {
		out[name] = zone(cfg.Zone(name))
	}
	for _, l := range cfg.Listeners() { // a listener may use a zone that has no keys
		if _, ok := out[l.Zone]; !ok {
			out[l.Zone] = zone(cfg.Zone(l.Zone))
		}
	}
	return out
}

func zone(c config.Zone) engine.Zone {
	z := engine.DefaultZone()
	z.IdleTimeout = c.IdleTimeout
	z.KeepAliveBackoff = c.KeepAliveBackoff
	z.ServerKeepAlive = uint16(min(c.ServerKeepAlive, math.MaxUint16))
	z.MaxKeepAlive = uint16(min(c.MaxKeepAlive, math.MaxUint16))
	z.AllowAnonymous = new(c.Anonymous == config.AllAnonymous)
	switch c.Anonymous {
	case config.LocalUntilPlugin:
		z.Newcomers = engine.LocalNewcomers
	case config.AllUntilPlugin:
		z.Newcomers = engine.AllNewcomers
	}
	z.SkipAuthenticators, z.Authenticators, z.ClientAttributes = !c.EnableAuthn, c.AuthPlugins, c.ClientAttributes
	z.EnableACL, z.ACLWideFilters, z.ACLSuspendFilters = c.EnableACL, c.ACLWideFilters, c.ACLSuspendFilters
	z.EnableBan = c.EnableBan
	z.StrictTopics, z.StrictMessages, z.MaxPayloadSize = c.StrictTopics, c.StrictMessages, int(c.MaxPayloadSize)
	z.Origin, z.TrustOrigin = c.Origin, c.TrustOrigin
	z.HideFigures = !c.EnableStats
	z.ACLDenyAction = engine.DenyIgnore
	if c.ACLDisconnect {
		z.ACLDenyAction = engine.DenyDisconnect
	}
	z.UseUsernameAsID = c.UsernameAsClientID
	z.RejectOtherUser, z.ProtectSessions = c.RejectOtherUser, c.ProtectSessions
	switch c.Release {
	case config.Release2:
		z.Lenient, z.RefusedLogin = true, packet.BadUserNameOrPassword
	case config.Release3:
		z.Lenient, z.RefusedLogin = true, packet.NotAuthorized
	case config.Release4, config.Release5:
		z.RejectExclusive, z.DenyActionCoversSubscribe = true, true
	}
	if c.HidesLoginFailure {
		z.RefusedLogin = packet.NotAuthorized
	}
	z.Mountpoint = c.Mountpoint
	z.IgnoreLoopDeliver = c.IgnoreLoopDeliver
	z.WildcardSubscription = c.WildcardSubscription
	z.SharedSubscription = c.SharedSubscription
	z.RetainAvailable = c.RetainAvailable
	z.MaxPacketSize = int(c.MaxPacketSize)
	z.MaxClientIDLen = c.MaxClientIDLen
	z.MaxTopicLevels = c.MaxTopicLevels
	z.MaxQoS = packet.QoS(c.MaxQoS)
	z.MaxTopicAlias = uint16(c.MaxTopicAlias)
	z.MaxInflight, z.AdaptInflight = c.MaxInflight, c.AdaptInflight
	z.RetryInterval = c.RetryInterval
	z.MaxAwaitingRel = c.MaxAwaitingRel
	z.AwaitRelTimeout = c.AwaitRelTimeout
	z.MaxSubscriptions = c.MaxSubscriptions
	z.UpgradeQoS = c.UpgradeQoS
	const never = math.MaxUint32 * time.Second // as MQTT 5.0 encodes it
	z.SessionExpiry, z.MaxSessionExpiry = cmp.Or(c.SessionExpiry, never), cmp.Or(c.MaxSessionExpiry, never)
	z.ExtendSessions = c.ExtendSessions
	if c.MqueueLenSet {
		z.MaxQueueLen = c.MaxMqueueLen
	}
	z.MaxQueueBytes = engine.DefaultQueueBytes
	if c.QueueBytesSet {
		z.MaxQueueBytes = cmp.Or(int(min(c.MaxQueueBytes, math.MaxInt)), math.MaxInt) // with 0, the engine would apply a limit of its own
		if limit := cmp.Or(c.MaxQueueBytes, math.MaxInt64); limit > int64(z.MaxQueueBytes) {
			z.MaxQueueBytes64 = limit
		}
	}
	z.RefuseWhenFull = c.MqueueRefuses
	z.QueuePriorities = c.MqueuePriorities
	if !c.MqueueDefaultLowest {
		z.DefaultPriority = 255
	}
	z.StoreQoS0 = c.MqueueStoreQoS0
	z.PublishLimit = engine.RateLimit{Rate: c.PublishRate, Burst: float64(c.PublishBurst)}
	return z
}
