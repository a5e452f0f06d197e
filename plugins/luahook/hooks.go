package luahook

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

type event int

const (
	onConnected event = iota
	onDisconnected
	onSubscribe
	onUnsubscribe
	onSubscribed
	onUnsubscribed
	onPublish
	onDelivered
	onAcked
	events // the number of events
)

var functions = [events]string{
	onConnected: "on_client_connected", onDisconnected: "on_client_disconnected",
	onSubscribe: "on_client_subscribe", onUnsubscribe: "on_client_unsubscribe",
	onSubscribed: "on_session_subscribed", onUnsubscribed: "on_session_unsubscribed",
	onPublish: "on_message_publish", onDelivered: "on_message_delivered", onAcked: "on_message_acked",
}

// hooks returns the engine hooks that produce an event.
func (p *Scripts) hooks(e event) (h engine.Hooks) {
	checkFilter := func(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode { return p.filter(e, c, s) }
	notifyFilter := func(c engine.ClientName, s engine.Subscription) {
		if filter, _ := topic.CutLocal(s.Filter); !hidden(filter) {
			p.notify(e, c, lua.LString(filter))
		}
	}
	notifyMessage := func(c engine.ClientName, m *engine.Message) {
		if !hidden(m.Topic) {
			p.notify(e, c, messageOf(m).args()...)
		}
	}
	switch e {
	case onConnected:
		h.ClientConnected = func(c engine.ClientInfo) { p.notify(e, names(&c), returnCode(packet.Success)) }
		h.ClientRefused = func(c engine.ClientInfo, code packet.ReasonCode) { p.notify(e, names(&c), returnCode(code)) }
	case onDisconnected:
		h.ClientDisconnected = func(c engine.ClientInfo, reason string) { p.notify(e, names(&c), lua.LString(reason)) }
	case onSubscribe:
		h.Subscribe = checkFilter
		h.AffectsSubscription = func(_ *engine.ClientInfo, filter string) bool { return !hidden(filter) }
	case onUnsubscribe:
		h.Unsubscribing = checkFilter
	case onSubscribed:
		h.Subscribed = func(c engine.ClientName, s engine.Subscription, _ bool) { notifyFilter(c, s) }
	case onUnsubscribed:
		h.Unsubscribed = notifyFilter
	case onPublish:
		h.Publish = p.publish // no Foresee hook: a dry run has no payload, which most scripts need
		h.PublishTurn = publishTurn
	case onDelivered:
		h.DeliveredTo = notifyMessage
	case onAcked:
		h.AckedBy = notifyMessage
	}
	return h
}

// notify calls the scripts of an event and ignores their results.
func (p *Scripts) notify(e event, c engine.ClientName, args ...lua.LValue) {
	var buf [4]lua.LValue
	for _, s := range *p.bound[e].Load() {
		s.call(e, c, buf[:0], args...)
	}
}

// publishTurn assumes that a script decodes the payload as JSON.
func publishTurn(m *engine.Message) engine.Turn {
	if hidden(m.Topic) {
		return nil
	}
	bytes := sandbox.MemoryFor(m.Payload)
	if bytes <= membudget.Small {
		return nil
	}
	return func() func() {
		turn := membudget.AwaitTurn(bytes)
		return turn.Release
	}
}

// publish passes a message through each script in turn. It modifies m only at the end, because the engine calls it
// again with the same message if access rules have to be fetched. BenchmarkPublish measures its cost.
func (p *Scripts) publish(m *engine.Message) (handled bool, code packet.ReasonCode) {
	if hidden(m.Topic) {
		return false, packet.Success
	}
	if p.holds.Load() {
		return false, packet.ServerUnavailable // no MQTT 3 publisher gets an acknowledgement for that
	}
	c := engine.ClientName{ClientID: m.From, Username: m.Username, HasUsername: m.HasUsername}
	var buf [4]lua.LValue
	original := messageOf(m)
	now := original
	for _, s := range *p.bound[onPublish].Load() {
		results, ok := s.call(onPublish, c, buf[:0], now.args()...)
		if ok && cancels(results) {
			return true, packet.NoMatchingSubscribers
		}
		if ok {
			if next, err := readMessage(results); err != nil {
				s.failResult(onPublish, c, now.topic, err)
				ok = false
			} else if now = next; hidden(now.topic) {
				break
			}
		}
		if !ok && p.rejects.Load() {
			return false, packet.ImplementationSpecificError
		}
	}
	if now.topic != original.topic {
		to := strings.Clone(now.topic) // a substring of the payload would keep the whole payload in memory
		if !plugins.MayPublish(p.engine, m, to) {
			return false, packet.NotAuthorized
		}
		m.Topic = to
	}
	if now.payload != original.payload {
		m.Payload = []byte(now.payload)
	}
	m.QoS, m.Retain = now.qos, now.retain
	return false, packet.Success
}

// filter passes the topic filter of a SUBSCRIBE or UNSUBSCRIBE through each script in turn. Scripts see the filter
// without $share/group/, $queue/ or $local/, so a client cannot bypass them with a prefix.
func (p *Scripts) filter(e event, c *engine.ClientInfo, sub *engine.Subscription) packet.ReasonCode {
	if bare, _ := topic.CutLocal(sub.Filter); e == onSubscribe && !hidden(bare) && p.holds.Load() {
		return packet.ImplementationSpecificError
	}
	now := *sub
	for _, s := range *p.bound[e].Load() {
		bare, _ := topic.CutLocal(now.Filter)
		if hidden(bare) {
			break
		}
		results, ok := s.call(e, names(c), nil, lua.LString(bare))
		if ok && cancels(results) {
			return packet.ImplementationSpecificError
		}
		if ok {
			if err := readFilter(results, &now); err != nil {
				s.failResult(e, names(c), bare, err)
				ok = false
			}
		}
		if !ok && p.rejects.Load() && e == onSubscribe {
			return packet.ImplementationSpecificError
		}
	}
	if e == onSubscribe && now.Filter != sub.Filter && !p.engine.Authorized(c, engine.ActionSubscribe, now.Name()) {
		return packet.NotAuthorized
	}
	*sub = now
	return packet.Success
}

// hidden reports whether a topic is hidden from scripts. The prefix of a tenant does not hide it.
func hidden(name string) bool { return strings.HasPrefix(topic.TrimTenant(name), "$") }

func names(c *engine.ClientInfo) engine.ClientName {
	return engine.ClientName{ClientID: c.ClientID, Username: c.Username, HasUsername: c.HasUsername}
}

// returnCode returns the MQTT 3.1.1 return code for a reason code, or "not authorized" if there is no equivalent.
func returnCode(code packet.ReasonCode) lua.LValue {
	n, ok := code.ReturnCode()
	if !ok {
		n, _ = packet.NotAuthorized.ReturnCode()
	}
	return lua.LNumber(n)
}
