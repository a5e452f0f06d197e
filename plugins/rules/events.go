package rules

import (
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// hookEvents registers hooks for exactly the events that s has rules for, so that other events cost nothing. mu is held.
func (e *Engine) hookEvents(s *ruleSet) {
	for event := rulesql.MessagePublish + 1; event < rulesql.NumEvents; event++ {
		switch unhook, wanted := e.unhook[event], len(s.byEvent[event]) > 0; {
		case wanted && unhook == nil:
			e.unhook[event] = e.env.Engine.AddHooks(Name, emitter{e, event}.hooks())
		case !wanted && unhook != nil:
			unhook()
			e.unhook[event] = nil
		}
	}
}

// emitter runs the rules of one event.
type emitter struct {
	e     *Engine
	event rulesql.Event
}

func (t emitter) emit(in input, extra ...rulesql.Member) {
	s := t.e.current.Load()
	if in.m != nil && s.ignores(in.m.Topic) {
		return
	}
	x := executions.Get().(*execution)
	x.input = in
	x.e, x.event, x.at, x.extra = t.e, t.event, time.Now(), extra
	t.e.env.Engine.Derive(func(d *engine.Derivation) {
		_ = x.run(d, s.byEvent[t.event]) // an event cannot be rejected, so failures are counted instead
	})
	x.release()
}

func connectionInput(c *engine.ClientInfo) input {
	return input{client: engine.ClientName{ClientID: c.ClientID, Username: c.Username, HasUsername: c.HasUsername}, conn: c, number: c.Connection}
}

func publisherOf(m *engine.Message) engine.ClientName {
	return engine.ClientName{ClientID: m.From, Username: m.Username, HasUsername: m.HasUsername}
}

// codeName turns the name of a reason code into the one that EMQX uses.
var codeName = strings.NewReplacer("user name", "username", " ", "_")

func (t emitter) hooks() (h engine.Hooks) {
	switch t.event {
	case rulesql.MessageDelivered:
		h.DeliveredTo = t.delivery
	case rulesql.MessageAcked:
		h.AckedBy = t.delivery
	case rulesql.MessageDropped:
		h.DroppedFor = func(c engine.ClientName, m *engine.Message, reason string) {
			if reason == engine.DropNoSubscribers {
				t.emit(input{client: publisherOf(m), m: m}, field("reason", str(reason)))
			}
		}
	case rulesql.DeliveryDropped:
		h.DroppedFor = func(c engine.ClientName, m *engine.Message, reason string) {
			if c.ClientID != "" {
				t.emit(input{client: c, m: m}, field("reason", str(reason)))
			}
		}
	case rulesql.ClientConnected:
		h.ClientConnected = t.connected
	case rulesql.ClientDisconnected:
		h.ClientDisconnected = t.disconnected
	case rulesql.ClientConnack:
		h.ClientConnected = t.connected
		h.ClientRefused = func(c engine.ClientInfo, code packet.ReasonCode) {
			t.emit(connectionInput(&c), field("reason_code", str(codeName.Replace(code.String()))))
		}
	case rulesql.ClientSubscribe:
		h.Subscribe = t.request
	case rulesql.ClientUnsubscribe:
		h.Unsubscribing = t.request
	case rulesql.SessionSubscribed:
		h.Subscribed = func(c engine.ClientName, s engine.Subscription, _ bool) { t.subscription(c, s) }
	case rulesql.SessionUnsubscribed:
		h.Unsubscribed = t.subscription
	case rulesql.AccessChecked:
		h = t.accessHooks()
	}
	return h
}

func (t emitter) delivery(c engine.ClientName, m *engine.Message) { t.emit(input{client: c, m: m}) }

func (t emitter) connected(c engine.ClientInfo) {
	s, _ := t.e.env.Engine.Session(c.ClientID) // zero if the session has ended already
	t.emit(connectionInput(&c), field("reason_code", str("success")), field("connack", number(0)),
		field("expiry_interval", number(s.Expiry)), field("receive_maximum", number(s.MaxInflight)))
}

func (t emitter) disconnected(c engine.ClientInfo, reason string) {
	t.emit(connectionInput(&c), field("reason", str(backend.ReasonInEMQX(&c, reason))), field("reason_code", str(reason)))
}

// request handles one filter of a SUBSCRIBE or UNSUBSCRIBE packet.
func (t emitter) request(c *engine.ClientInfo, s *engine.Subscription) packet.ReasonCode {
	name, qos := field("topic", str(s.Name())), field("qos", number(s.QoS))
	t.emit(connectionInput(c), name, qos, field("topic_filters", rulesql.ArrayValue(object(name, qos))))
	return packet.Success
}

func (t emitter) subscription(c engine.ClientName, s engine.Subscription) {
	t.emit(input{client: c}, field("topic", str(s.Name())), field("qos", number(s.QoS)),
		field("nl", bit(s.NoLocal)), field("rap", bit(s.RetainAsPublished)), field("rh", number(s.RetainHandling)), field("rc", number(0)))
}

// accessHooks infers the decisions of the access rules from their effects, because the engine has no hook for them.
func (t emitter) accessHooks() engine.Hooks {
	checked := func(c engine.ClientName, action, topic, result string) {
		t.emit(input{client: c}, field("action", str(action)), field("topic", str(topic)), field("result", str(result)))
	}
	return engine.Hooks{
		Accepted: func(m *engine.Message) {
			if !m.Inside {
				checked(publisherOf(m), "publish", m.Topic, "allow")
			}
		},
		Subscribed: func(c engine.ClientName, s engine.Subscription, _ bool) { checked(c, "subscribe", s.Filter, "allow") },
		Happened: func(ev engine.ClientEvent) {
			switch {
			case ev.Code != packet.NotAuthorized:
			case ev.Kind == engine.PublishRefused:
				checked(ev.Client, "publish", ev.Topic, "deny")
			case ev.Kind == engine.SubscribeRefused:
				checked(ev.Client, "subscribe", ev.Topic, "deny")
			}
		},
	}
}
