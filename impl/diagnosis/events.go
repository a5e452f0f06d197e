package diagnosis

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
	"unique"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/longlock"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// askEvents is the query for the events of one node. Its arguments are the API request's parameters.
const askEvents admin.Query[api.ListEventsParams, api.Events] = "events"

// eventLog records the client events of one node.
type eventLog struct {
	o       *Options
	clock   *steadyClock
	ring    *ring
	tallies *tallies

	mu     longlock.Mutex // serializes gather
	size   int            // guarded by mu
	remove func()         // guarded by mu: removes the engine hooks; nil while the log is disabled
}

func newEventLog(o *Options, clock *steadyClock) *eventLog {
	l := &eventLog{o: o, clock: clock, ring: newRing(0, clock.now()), tallies: &tallies{seed: maphash.MakeSeed()}}
	l.configure()
	return l
}

// configure applies events.size. A size of 0 removes the hooks, so that a disabled log costs nothing.
func (l *eventLog) configure() {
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
		l.remove = l.o.Engine.AddHooks("events", engine.Hooks{Happened: l.happened, Lost: l.lost})
	}
}

// run moves tallied events to the ring every second until ctx is done.
func (l *eventLog) run(ctx context.Context) {
	l.o.Engine.Scheduler().Run(ctx, time.Second, func() periodic.Pace {
		l.gather()
		return periodic.Relaxed
	})
}

// gather moves the tallied events to the ring.
func (l *eventLog) gather() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tallies.flush(l.clock.now(), func(e event) {
		if e.user == "" { // drop events carry no username, and the client may be offline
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
func (l *eventLog) happened(ev engine.ClientEvent) {
	e := event{id: ev.Client.ClientID, code: uint8(ev.Code), topic: ev.Topic, count: 1}
	rest := func(e *event) {
		e.user, e.peer = ev.Client.Username, ev.Peer
		e.at = l.clock.now()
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
	case engine.ClientCame:
		e.kind = api.EventKindConnected
		if len(ev.Login.Mountpoint) <= maxReasonLen { // it can contain the client's names
			e.login = unique.Make(ev.Login)
		}
	case engine.LoginRefused:
		e.kind, e.reason = api.EventKindRefusedLogin, withDetail(ev.Code.String(), ev.Text)
		ev.Client.Username = maskToken(ev.Client.Username)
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

// maskToken hides a username that is a JSON Web Token. A token that was refused here may be valid elsewhere, or once a ban has ended.
func maskToken(username string) string {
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
func (l *eventLog) lost(id, topic, reason string) {
	l.tallies.count(event{kind: api.EventKindDropped, id: id, topic: topic, reason: reason}, func(e *event) {
		e.at = l.clock.now()
		e.first = e.at
	})
}

// events handles askEvents on this node.
func (l *eventLog) events(_ context.Context, p api.ListEventsParams) (api.Events, error) {
	l.gather()
	offset := l.clock.offset()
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
		return e.at < before && (p.Kind == nil || e.kind == *p.Kind) && id(e.id) && user(e.user)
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

// Events lists the client events of all nodes, newest first.
func (m *Monitor) Events(ctx context.Context, p api.ListEventsParams) (api.Events, error) {
	all, err := askEvents.Ask(ctx, m.cluster, "", p)
	if err != nil {
		return api.Events{}, err
	}
	out := api.Events{Items: []api.Event{}}
	for _, of := range all {
		out.Items = append(out.Items, of.Value.Items...)
		if since := of.Value.Since; since != nil && (out.Since == nil || since.After(*out.Since)) {
			out.Since = since
		}
	}
	slices.SortStableFunc(out.Items, func(a, b api.Event) int { return b.At.Compare(a.At) })
	out.Items = out.Items[:min(len(out.Items), admin.RowLimit(p.Limit, 50))]
	return out, nil
}
