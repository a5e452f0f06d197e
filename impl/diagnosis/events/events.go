// Package events keeps the recent events of each node's clients and connectors in memory: connects, disconnects, rejections and dropped
// messages. The node that receives an API request queries all nodes and merges their events.
package events

import (
	"cmp"
	"context"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
	"unique"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/clock"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// askEvents is the query for the events of one node. Its arguments are the API request's parameters.
const askEvents admin.Query[api.ListEventsParams, api.Events] = "events"

// Options configure a [Log]. All but Now are required.
type Options struct {
	Node   string // name of this node
	Engine *engine.Engine
	Config func() *config.Config
	Now    func() time.Time // the cluster's time by default
}

// Log records the client events of one node, and queries the logs of the others. It is safe for concurrent use.
type Log struct {
	o       Options
	cluster *admin.Cluster
	clock   *clock.Steady
	ring    *ring
	tallies *tallies

	mu     longlock.Mutex // serializes gather
	size   int            // guarded by mu
	remove func()         // guarded by mu: removes the engine hooks; nil while the log is disabled
}

// New returns a Log that has begun to record, and registers its query.
func New(o Options, c *admin.Cluster) *Log {
	if o.Now == nil {
		o.Now = func() time.Time { return o.Engine.ClusterTime(time.Now()) }
	}
	l := &Log{o: o, cluster: c, clock: clock.NewSteady(o.Now), tallies: &tallies{seed: maphash.MakeSeed()}}
	l.ring = newRing(0, l.clock.Now())
	l.Configure()
	askEvents.Answer(c.Queries, l.listOwn)
	return l
}

// Configure applies events.size. Call it after each change of the configuration.
// A size of 0 removes the hooks, so that a disabled log costs nothing.
func (l *Log) Configure() {
	size := l.o.Config().Int("events.size")
	l.mu.Lock()
	defer l.mu.Unlock()
	if size == l.size {
		return
	}
	l.size = size
	l.ring.resize(size)
	if size == 0 {
		l.remove()
		l.remove = nil
	} else if l.remove == nil {
		l.remove = l.o.Engine.AddHooks("events", engine.Hooks{Happened: l.happened, Lost: l.lost, ConnectorLost: l.connectorLost, Slow: l.slow})
	}
}

// Run moves tallied events to the ring every second until ctx is done.
func (l *Log) Run(ctx context.Context) {
	l.o.Engine.Scheduler().Run(ctx, time.Second, func() periodic.Pace {
		l.gather()
		return periodic.Relaxed
	})
}

// gather moves the tallied events to the ring.
func (l *Log) gather() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tallies.flush(l.clock.Now(), func(e event) {
		if e.user == "" && e.connector == "" { // drop events carry no username, and the client may be offline
			e.user, _ = l.o.Engine.UsernameOf(e.id)
		}
		l.ring.add(truncateEvent(e))
	})
}

// truncateEvent limits the length of the strings that clients control.
func truncateEvent(e event) event {
	e.id, e.user, e.topic, e.reason = cut(e.id, maxNameLen), cut(e.user, maxNameLen), cut(e.topic, maxNameLen), cut(e.reason, maxReasonLen)
	return e
}

// cut truncates s to at most maxLen bytes, ending with an ellipsis.
func cut(s string, maxLen int) string {
	if len(s) <= maxLen {
		return s
	}
	for maxLen -= len("…"); !utf8.RuneStart(s[maxLen]); maxLen-- {
	}
	return s[:maxLen] + "…"
}

// disconnectReasons maps the engine's disconnect reasons to who ended the connection and why.
var disconnectReasons = map[string]struct {
	by  api.EventBy
	why string
}{
	engine.ReasonNormal:        {api.EventByClient, "the client sent DISCONNECT"},
	engine.ReasonClosed:        {api.EventByNetwork, "connection closed without DISCONNECT"},
	engine.ReasonKicked:        {api.EventByOperator, "kicked"},
	engine.ReasonTakenOver:     {api.EventByClient, "another connection used the same client ID"},
	engine.ReasonKeepAlive:     {api.EventByBroker, "keep-alive timeout"},
	engine.ReasonProtocol:      {api.EventByBroker, "protocol error"},
	engine.ReasonTooLarge:      {api.EventByBroker, "packet too large"},
	engine.ReasonInvalid:       {api.EventByBroker, "a payload failed its validation"},
	engine.ReasonNotAllowed:    {api.EventByBroker, "denied by the access rules"},
	engine.ReasonBadUser:       {api.EventByBroker, "wrong username or password"},
	engine.ReasonRefusedBan:    {api.EventByOperator, "banned"},
	engine.ReasonBusy:          {api.EventByBroker, "a broker limit was reached"},
	engine.ReasonAccessUnknown: {api.EventByBroker, "the client's access rules could not be fetched"},
	engine.ReasonShutdown:      {api.EventByBroker, "the node is shutting down"},
	engine.ReasonAuth:          {api.EventByBroker, "authentication failed"},
	engine.ReasonLoginExpired:  {api.EventByBroker, "the client's login expired"},
	engine.ReasonRevoked:       {api.EventByOperator, "access was revoked"},
	engine.ReasonDrained:       {api.EventByOperator, "redirected to another node"},
	engine.ReasonSessionEnded:  {api.EventByOperator, "the session was deleted"},
	engine.ReasonExpired:       {api.EventByBroker, "the client was offline for longer than its session expiry interval"},
	engine.ReasonNodeDown:      {api.EventByBroker, "the client's node went down"},
}

// happened is the engine hook for client events.
func (l *Log) happened(ev engine.ClientEvent) {
	e := event{id: ev.Client.ClientID, code: uint8(ev.Code), topic: ev.Topic, count: 1}
	rest := func(e *event) {
		e.user, e.peer = ev.Client.Username, ev.Peer
		e.at = l.clock.Now()
		e.first = e.at
	}
	switch ev.Kind {
	case engine.PublishRefused, engine.SubscribeRefused:
		e.kind, e.reason = api.EventKindRefusedPublish, cmp.Or(ev.Text, ev.Code.String())
		if ev.Kind == engine.SubscribeRefused {
			e.kind = api.EventKindRefusedSubscribe
		}
		l.tallies.count(e, rest)
		return
	case engine.SubscriptionResumed:
		e.kind, e.reason = api.EventKindSubscriptionResumed, "the access rules allow it again"
		l.tallies.count(e, rest)
		return
	case engine.ClientCame:
		e.kind = api.EventKindConnected
		if len(ev.Login.Mountpoint) <= maxReasonLen { // it can contain the client's names
			e.login = unique.Make(ev.Login)
		}
	case engine.LoginRefused:
		e.kind, e.reason = api.EventKindRefusedLogin, withDetail(ev.Code.String(), ev.Text)
		ev.Client.Username = MaskToken(ev.Client.Username)
	case engine.ClientLeft:
		end, known := disconnectReasons[ev.Reason]
		if !known {
			end.by, end.why = api.EventByBroker, ev.Reason
		}
		e.kind, e.by, e.reason = api.EventKindDisconnected, end.by, end.why
		switch {
		case ev.Reason == engine.ReasonTakenOver:
			e.kind = api.EventKindTakenOver
		case ev.Reason == engine.ReasonKicked:
			e.kind = api.EventKindKicked
		case ev.Reason == engine.ReasonNormal && ev.Code != packet.NormalDisconnection:
			e.reason = withDetail(e.reason+", "+ev.Code.String(), ev.Text)
			ev.Text = ""
		}
		e.reason = withDetail(e.reason, ev.Text)
	case engine.SessionOver:
		e.kind, e.reason = api.EventKindSessionEnded, ev.Reason
		if end, known := disconnectReasons[ev.Reason]; known {
			e.reason = end.why
		}
	default:
		return
	}
	rest(&e)
	l.ring.add(truncateEvent(e))
}

// MaskToken hides a username that is a JSON Web Token. A token that was refused here may be valid elsewhere, or once a ban has ended.
func MaskToken(username string) string {
	if strings.Contains(username, "eyJ") && strings.Count(username, ".") >= 2 { // its header begins with {"
		return "(token)"
	}
	return username
}

// withDetail appends a detail to a reason, unless it only repeats the reason.
func withDetail(reason, detail string) string {
	if detail == "" || strings.EqualFold(reason, detail) {
		return reason
	}
	return reason + ": " + detail
}

// lost is the engine hook for dropped messages. The engine holds locks while it runs.
func (l *Log) lost(id, topic, reason string) {
	l.tallies.count(event{kind: api.EventKindDropped, id: id, topic: topic, reason: reason, count: 1}, l.stamp)
}

// connectorLost is lost for the messages of a connector.
func (l *Log) connectorLost(name, topic, reason string, n int) {
	l.tallies.count(event{kind: api.EventKindDropped, connector: name, topic: topic, reason: reason, count: int64(n)}, l.stamp)
}

func (l *Log) stamp(e *event) {
	e.at = l.clock.Now()
	e.first = e.at
}

// matchesOptions reports whether an event has the connector and the topic that p asks for, if any.
func matchesOptions(p *api.ListEventsParams, connector, name string) bool {
	return (p.Connector == nil || connector == *p.Connector) && (p.Topic == nil || name == *p.Topic || name != "" && topic.Match(*p.Topic, name))
}

// listOwn handles askEvents on this node.
func (l *Log) listOwn(_ context.Context, p api.ListEventsParams) (api.Events, error) {
	l.gather()
	offset := l.clock.Offset()
	before := int64(1<<63 - 1)
	if p.Before != nil {
		before = p.Before.UnixNano() - offset
	}
	is := func(want *string) func(string) bool {
		if want == nil {
			return func(string) bool { return true }
		}
		text := cut(*want, maxNameLen)
		return func(s string) bool { return s == text }
	}
	id, user := is(p.ClientId), is(p.Username)
	found, since := l.ring.list(admin.RowLimit(p.Limit, 50), func(e *event) bool {
		return e.at < before && (p.Kind == nil || e.kind == *p.Kind) && id(e.id) && user(e.user) && matchesOptions(&p, e.connector, e.topic)
	})
	from := time.Unix(0, since+offset).UTC()
	out := api.Events{Items: make([]api.Event, len(found)), Since: &from}
	for i := range found {
		out.Items[i] = found[i].show(l.o.Node, offset)
	}
	return out, nil
}

// show converts the event to its API form. offset converts its timestamps to wall time.
func (e *event) show(node string, offset int64) api.Event {
	reason := e.reason
	if e.kind == api.EventKindDropped {
		reason = engine.DescribeDrop(reason)
	}
	out := api.Event{At: time.Unix(0, e.at+offset).UTC(), Node: node, Kind: e.kind, ClientId: e.id, Count: int(e.count),
		Username: conv.NonZero(e.user), Reason: conv.NonZero(reason), Topic: conv.NonZero(e.topic), By: conv.NonZero(e.by)}
	out.Connector = conv.NonZero(e.connector)
	if e.connector != "" && e.reason == engine.DropQueueFull {
		out.Reason = new("the connector has no room for the message")
	}
	if e.kind == api.EventKindSlow {
		out.Duration, out.Reason = new(float64(e.took.Milliseconds())), new("the slowest delivery took "+e.took.Round(time.Millisecond).String())
	}
	if e.count > 1 {
		first := time.Unix(0, e.first+offset).UTC()
		out.First = &first
	}
	if e.code != 0 {
		code := int(e.code)
		out.ReasonCode = &code
	}
	if e.peer.IsValid() {
		out.Address = conv.NonZero(e.peer.String())
	}
	return out
}

// List returns the client events of all nodes, newest first.
func (l *Log) List(ctx context.Context, p api.ListEventsParams) (api.Events, error) {
	all, err := askEvents.Ask(ctx, l.cluster, "", p)
	if err != nil {
		return api.Events{}, err
	}
	out := api.Events{Items: []api.Event{}}
	for _, of := range all {
		out.Items = append(out.Items, slices.DeleteFunc(of.Value.Items, func(e api.Event) bool { // release 0.13.0 ignores these two options
			return !matchesOptions(&p, conv.Deref(e.Connector), conv.Deref(e.Topic))
		})...)
		if since := of.Value.Since; since != nil && (out.Since == nil || since.After(*out.Since)) {
			out.Since = since
		}
	}
	slices.SortStableFunc(out.Items, func(a, b api.Event) int { return b.At.Compare(a.At) })
	out.Items = out.Items[:min(len(out.Items), admin.RowLimit(p.Limit, 50))]
	return out, nil
}

// OfClient returns a client's events of one kind from all nodes, newest first. It omits a node that does not answer.
func (l *Log) OfClient(ctx context.Context, id string, kind api.EventKind) []api.Event {
	return l.collect(ctx, api.ListEventsParams{ClientId: &id, Kind: &kind})
}

// OfUser is [Log.OfClient] for all clients with a username.
func (l *Log) OfUser(ctx context.Context, username string, kind api.EventKind) []api.Event {
	return l.collect(ctx, api.ListEventsParams{Username: &username, Kind: &kind})
}

func (l *Log) collect(ctx context.Context, p api.ListEventsParams) (all []api.Event) {
	nodes, _ := askEvents.Ask(ctx, l.cluster, "", p)
	for _, n := range nodes {
		all = append(all, n.Value.Items...)
	}
	slices.SortStableFunc(all, func(a, b api.Event) int { return b.At.Compare(a.At) })
	return all
}

// Login is what the log has recorded about a client's login.
type Login struct {
	Username string // "" if the client had none
	Peer     netip.AddrPort
	Facts    engine.LoginFacts
}

// LastLogin returns a client's latest login on this node. It reports false if there is none, or if it was too long to be recorded whole.
func (l *Log) LastLogin(id string) (Login, bool) {
	found, _ := l.ring.list(1, func(e *event) bool { return e.kind == api.EventKindConnected && e.id == id })
	if len(found) == 0 {
		return Login{}, false
	}
	last := found[0]
	isComplete := last.login != unique.Handle[engine.LoginFacts]{} && !strings.HasSuffix(last.user, "…")
	if !isComplete {
		return Login{}, false
	}
	return Login{Username: last.user, Peer: last.peer, Facts: last.login.Value()}, true
}
