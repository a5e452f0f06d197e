package admin

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// LocalOptions are the components of this node that management operations use.
type LocalOptions struct {
	Name    string // node name, such as emqx@127.0.0.1
	ID      string // node ID in the replicated store
	Release string // Lacewing version
	Engine  *engine.Engine
	Plugins *plugins.Set
	// Config returns the configuration in effect.
	Config func() *config.Config
	// Reconfigure applies the stored configuration.
	Reconfigure func(ctx context.Context) error
	// Effective waits until the stored configuration and plugin states have been applied, and returns false on a
	// timeout. It may be nil if no other node writes to the store.
	Effective func(ctx context.Context) bool
	// HTTPListeners lists the API and dashboard listeners.
	HTTPListeners func() []Listener
	Started       time.Time
}

// Local is the [Node] of this process. It calls the engine and the plugins directly.
type Local struct {
	o       LocalOptions
	queries Queries
}

// NewLocal returns a Local.
func NewLocal(o LocalOptions) *Local { return &Local{o, Queries{}} }

// Name implements [Node].
func (l *Local) Name() string { return l.o.Name }

// ID implements [Node].
func (l *Local) ID() string { return l.o.ID }

// Info implements [Node].
func (l *Local) Info(context.Context) (NodeInfo, error) {
	now := time.Now()
	f := readProcessStats()
	_, clients := l.o.Engine.Clients(0, 0)
	return NodeInfo{
		Name: l.o.Name, Running: true, Release: l.o.Release,
		Uptime: now.Sub(l.o.Started), Now: now,
		MemoryTotal: f.memoryTotal, MemoryUsed: f.memoryUsed,
		Tasks: f.tasks, MaxFiles: f.maxFiles, Load: f.load, Clients: clients,
	}, nil
}

// Clients implements [Node].
func (l *Local) Clients(_ context.Context, offset, limit int) ([]Client, int, error) {
	rows, total := l.o.Engine.Clients(offset, limit)
	return conv.Map(rows, l.client), total, nil
}

// Client implements [Node].
func (l *Local) Client(_ context.Context, id string) ([]Client, error) {
	c, ok := l.o.Engine.Client(id)
	if !ok {
		return nil, nil
	}
	return []Client{l.client(c)}, nil
}

// Kick implements [Node].
func (l *Local) Kick(_ context.Context, id string) error {
	return engineError(l.o.Engine.Kick(id), ClientOffline, id)
}

// CleanACL implements [Node].
func (l *Local) CleanACL(_ context.Context, id, topic string) error {
	return engineError(l.o.Engine.CleanACL(id, topic), ClientOffline, id)
}

// Sessions implements [Node].
func (l *Local) Sessions(_ context.Context, offset, limit int) ([]Session, int, error) {
	rows, total := l.o.Engine.Sessions(offset, limit)
	return conv.Map(rows, l.session), total, nil
}

// Session implements [Node].
func (l *Local) Session(_ context.Context, id string) ([]Session, error) {
	s, ok := l.o.Engine.Session(id)
	if !ok {
		return nil, nil
	}
	return []Session{l.session(s)}, nil
}

// Subscriptions implements [Node].
func (l *Local) Subscriptions(_ context.Context, offset, limit int) ([]Subscription, int, error) {
	rows, total := l.o.Engine.Subscriptions(offset, limit)
	return conv.Map(rows, l.subscription), total, nil
}

// SubscriptionsOf implements [Node].
func (l *Local) SubscriptionsOf(_ context.Context, id string) ([]Subscription, error) {
	return conv.Map(l.o.Engine.SubscriptionsOf(id), l.subscription), nil
}

// Subscribe implements [Node].
func (l *Local) Subscribe(_ context.Context, id, filter string, qos byte) error {
	return engineError(l.o.Engine.Subscribe(id, engine.Subscription{Filter: filter, QoS: packet.QoS(qos)}), ObjectNotFound, id)
}

// Unsubscribe implements [Node].
func (l *Local) Unsubscribe(_ context.Context, id, filter string) error {
	return engineError(l.o.Engine.Unsubscribe(id, filter), ObjectNotFound, id)
}

// Routes implements [Node].
func (l *Local) Routes(_ context.Context, offset, limit int) ([]Route, int, error) {
	rows, total := l.o.Engine.Routes(offset, limit)
	return conv.Map(rows, l.route), total, nil
}

// RoutesOf implements [Node].
func (l *Local) RoutesOf(_ context.Context, filter string) ([]Route, error) {
	return conv.Map(l.o.Engine.RoutesOf(filter), l.route), nil
}

// Publish implements [Node].
func (l *Local) Publish(ctx context.Context, m Message) error {
	if !topic.ValidName(m.Topic) {
		return FailOn(BadTopic, m.Topic, "bad topic")
	}
	_, err := l.o.Engine.PublishStored(ctx, &engine.Message{
		Topic: m.Topic, Payload: m.Payload, QoS: packet.QoS(m.QoS), Retain: m.Retain, From: m.From,
	})
	return PublishError(err, m.Topic)
}

// PublishError classifies an error of the engine for a message with the given topic. It returns nil for nil.
func PublishError(err error, name string) error {
	if invalid, ok := errors.AsType[*engine.InvalidPayload](err); ok {
		return FailBy(PublishRefused, invalid.Reason, err)
	}
	if errors.Is(err, engine.ErrTiebreaker) || errors.Is(err, engine.ErrRestoring) {
		return &Error{Kind: Retryable, Code: Unavailable, Message: err.Error(), cause: err}
	}
	if code, refused := errors.AsType[packet.ReasonCode](err); refused {
		if code == packet.TopicNameInvalid {
			return FailOn(BadTopic, name, "bad topic")
		}
		if code == packet.QuotaExceeded {
			return FailBy(Quota, "the message cannot be stored", err)
		}
		if code == packet.ServerUnavailable || code == packet.ServerBusy || code == packet.ServerShuttingDown {
			return &Error{Kind: Retryable, Code: Unavailable, Message: code.Error() + "; try again later or on another node", cause: err}
		}
		return FailBy(PublishRefused, code.Error(), err)
	}
	return engineError(err, ObjectNotFound, name)
}

// IsInvalidPayload reports whether a message was refused because of its payload, so that a retry cannot succeed.
func IsInvalidPayload(err error) bool { return errors.Is(err, packet.PayloadFormatInvalid) }

// Storage implements [Node].
func (l *Local) Storage(context.Context) (Storage, error) {
	st, err := l.o.Engine.StoreStats()
	d := func(h engine.Histogram) Distribution { return Distribution{Counts: h.Counts[:], Sum: h.Sum} }
	s := Storage{
		Durability: st.Durability, Promise: durabilityGuarantees[st.Durability],
		Bytes: st.Bytes, MaxBytes: st.MaxBytes, LiveBytes: min(st.Live, st.Bytes), PageBytes: st.PageBytes, ReservedBytes: st.Reserved, Segments: st.Segments,
		Staged: int64(st.Staged), Committed: int64(st.Committed), Commits: st.Commits, Changes: st.Records,
		CommittedBytes: st.CommittedBytes, Syncs: st.Syncs, SyncTime: st.SyncTime, RewrittenBytes: st.Rewrites, Faults: st.Faults,
		GroupSizes: d(st.GroupSizes), CommitTimes: d(st.CommitTimes),
	}
	if err != nil {
		s.Fault = err.Error()
	}
	return s, nil
}

// durabilityGuarantees describes what an acknowledged message survives in each durability mode.
var durabilityGuarantees = map[string]string{
	"fsync":    "an acknowledged message survives a crash and a power loss",
	"interval": "an acknowledged message survives a crash; a power loss can lose the messages of the last store.sync_interval",
	"off":      "an acknowledged message survives a crash; a power loss can lose any message that the operating system has not yet written",
	"memory":   "messages and sessions are lost when the process exits",
}

// awaitApplied waits until stored changes have been applied, or marks the response as stale.
func (l *Local) awaitApplied(ctx context.Context) {
	if l.o.Effective != nil && !l.o.Effective(ctx) {
		NoteStale(ctx)
	}
}

// Plugins implements [Node].
func (l *Local) Plugins(ctx context.Context) ([]Plugin, error) {
	l.awaitApplied(ctx)
	return conv.Map(l.o.Plugins.List(), describePlugin), nil
}

// LoadPlugin implements [Node].
func (l *Local) LoadPlugin(ctx context.Context, name string) error {
	return pluginError(l.o.Plugins.Load(ctx, name), name)
}

// UnloadPlugin implements [Node].
func (l *Local) UnloadPlugin(ctx context.Context, name string) error {
	return pluginError(l.o.Plugins.Unload(ctx, name), name)
}

// PluginConfig implements [Node].
func (l *Local) PluginConfig(ctx context.Context, name string) ([]PluginSetting, error) {
	l.awaitApplied(ctx)
	rows, err := l.o.Plugins.Config(name)
	if err != nil {
		return nil, pluginError(err, name)
	}
	return conv.Map(rows, func(r config.PluginRow) PluginSetting { return PluginSetting(r) }), nil
}

// Listeners implements [Node].
func (l *Local) Listeners(context.Context) ([]Listener, error) {
	rows := conv.Map(l.o.Engine.Listeners(), func(i engine.ListenerInfo) Listener {
		return Listener{
			Protocol: i.Protocol, Address: i.Address, Acceptors: i.Acceptors,
			MaxConnections: i.MaxConnections, Connections: i.CurrentConnections, Shutdowns: i.ShutdownCount,
		}
	})
	if l.o.HTTPListeners != nil {
		rows = append(rows, l.o.HTTPListeners()...)
	}
	return rows, nil
}

// Metrics implements [Node].
func (l *Local) Metrics(context.Context) (Metrics, error) {
	read := l.o.Engine.Metrics()
	m := make(Metrics, len(read))
	for i, v := range read {
		m[engine.Metric(i).Name()] = v
	}
	return m, nil
}

// Stats implements [Node].
func (l *Local) Stats(context.Context) (Stats, error) {
	s := l.o.Engine.Stats()
	out := make(Stats, 18)
	for name, g := range map[string]engine.Stat{
		"connections": s.Connections, "sessions": s.Sessions, "sessions/persistent": s.SessionsPersistent,
		"topics": s.Topics, "subscribers": s.Subscribers, "subscriptions": s.Subscriptions,
		"subscriptions/shared": s.SubscriptionsShared, "routes": s.Routes, "retained": s.Retained,
	} {
		out[name+"/count"], out[name+"/max"] = g.Count, g.Max
	}
	return out, nil
}

// Settings implements [Node].
func (l *Local) Settings(ctx context.Context, v Version) ([]Setting, error) {
	l.awaitApplied(ctx)
	running := make(map[string]bool)
	for _, p := range l.o.Plugins.List() {
		running[p.Name] = p.Active
	}
	active := func(plugin string) bool { return running[plugin] }
	rows := l.o.Config().HotV3(active)
	if v == V2 {
		rows = l.o.Config().HotV2(active)
	}
	return conv.Map(rows, func(r config.Row) Setting { return Setting(r) }), nil
}

// Reconfigure implements [Node].
func (l *Local) Reconfigure(ctx context.Context) error {
	err := l.o.Reconfigure(ctx)
	if err == nil || ctx.Err() != nil {
		return err
	}
	return Fail(Conflict, err.Error())
}

// Alarms implements [Node].
func (l *Local) Alarms(context.Context) ([]Alarm, error) {
	return conv.Map(l.o.Engine.Alarms().List(), alarm), nil
}

func (l *Local) client(c engine.ClientInfo) Client {
	row := Client{
		Node: l.o.Name, ID: c.ClientID, Username: Undefined, Peer: c.Peer, CleanStart: c.CleanStart,
		Protocol: c.ProtoName, Version: int(c.ProtoVer), KeepAlive: int(c.KeepAlive), ConnectedAt: c.ConnectedAt,
		Zone: c.Zone, Mountpoint: c.Mountpoint, Superuser: c.Superuser, Bridge: c.Bridge, WillTopic: c.WillTopic,
		Traffic: &Traffic{
			BytesReceived: c.Counters.BytesReceived, PacketsReceived: c.Counters.PacketsReceived, MessagesReceived: c.Counters.MessagesReceived,
			BytesSent: c.Counters.BytesSent, PacketsSent: c.Counters.PacketsSent, MessagesSent: c.Counters.MessagesSent, BytesWaiting: c.Counters.BytesWaiting,
		},
	}
	if c.HasUsername {
		row.Username = c.Username
	}
	if c.PeerCert != nil {
		row.PeerCert = c.PeerCert.Subject
	}
	return row
}

func (l *Local) session(s engine.SessionInfo) Session {
	row := Session{
		Node: l.o.Name, ClientID: s.ClientID, Username: Undefined, CleanStart: s.CleanStart, Connected: s.Connected,
		Expiry: int64(s.Expiry), CreatedAt: s.CreatedAt, Subscriptions: s.Subscriptions, MaxSubscriptions: s.MaxSubscriptions,
		Inflight: s.Inflight, MaxInflight: s.MaxInflight, Queue: s.QueueLen, MaxQueue: s.MaxQueue, Dropped: s.QueueDropped,
		AwaitingRel: s.AwaitingRel, MaxAwaitingRel: s.MaxAwaitingRel, AwaitingAck: s.AwaitingAck, AwaitingComp: s.AwaitingComp,
		Delivered: s.Delivered, Enqueued: s.Enqueued,
	}
	if s.HasUsername {
		row.Username = s.Username
	}
	// MQTT 3.x clients cannot send a session expiry interval. For their clean sessions, the EMQ API shows the zone's
	// configured interval.
	if !s.Persistent && s.Connected {
		if c, ok := l.o.Engine.Client(s.ClientID); ok && c.ProtoVer < 5 {
			row.Expiry = int64(l.o.Config().Duration("zone."+c.Zone+".session_expiry_interval") / time.Second)
		}
	}
	return row
}

func (l *Local) subscription(s engine.SubscriptionInfo) Subscription {
	return Subscription{Node: l.o.Name, ClientID: s.ClientID, Topic: s.Filter, QoS: byte(s.QoS)}
}

func (l *Local) route(r engine.RouteInfo) Route { return Route{Topic: r.Filter, Node: l.o.Name} }

func alarm(a engine.Alarm) Alarm {
	return Alarm{ID: a.ID, Severity: a.Severity, Title: a.Title, Summary: a.Summary, At: a.RaisedAt}
}

// engineError translates an engine error. absent is the kind to use for engine.ErrNotFound.
func engineError(err error, absent Kind, subject string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, engine.ErrNotFound):
		return FailOn(absent, subject, "not found")
	case errors.Is(err, engine.ErrBadTopic):
		return FailOn(BadTopic, subject, "bad topic")
	case errors.Is(err, engine.ErrQuota):
		return FailOn(Quota, subject, "quota exceeded")
	}
	return err
}

// pluginError translates an error from package plugins.
func pluginError(err error, name string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, plugins.ErrUnknown):
		return FailOn(UnknownPlugin, name, "unknown plugin")
	case errors.Is(err, plugins.ErrNotInstalled):
		return FailOn(PluginAbsent, name, "plugin is not installed")
	case errors.Is(err, plugins.ErrAlreadyStarted):
		return FailOn(PluginStarted, name, "plugin is already started")
	case errors.Is(err, plugins.ErrNotStarted):
		return FailOn(PluginStopped, name, "plugin is not started")
	}
	if e := StoreError(err); KindOf(e) == Retryable {
		return e
	}
	return FailBy(PluginRefused, err.Error(), err)
}

var _ Node = (*Local)(nil)

// LacksRoom reports whether err says that a full queue or store has rejected a message, as opposed to the other errors of the kind Quota.
func LacksRoom(err error) bool { return errors.Is(err, packet.QuotaExceeded) }
