package rulesql

import (
	"slices"
	"strings"
)

// Event is a kind of input.
type Event uint8

// The events. ClientSubscribe and ClientUnsubscribe exist only in dialect 3.
const (
	MessagePublish Event = iota
	MessageDelivered
	MessageAcked
	MessageDropped
	DeliveryDropped
	ClientConnected
	ClientDisconnected
	ClientConnack
	ClientSubscribe
	ClientUnsubscribe
	SessionSubscribed
	SessionUnsubscribed
	AccessChecked
	ValidationFailed
	NumEvents // the number of events
)

// Lists of field names that several events share.
const (
	commonFields     = "event timestamp node metadata clientid username "
	messageFields    = commonFields + "id topic qos payload flags pub_props publish_received_at peerhost peername "
	deliveryFields   = messageFields + "from_clientid from_username "
	connectionFields = commonFields + "peername sockname proto_name proto_ver "
	commonFields3    = "event timestamp node client_id username "
	messageFields3   = commonFields3 + "id topic qos payload retain flags peername "
	clientFields3    = commonFields3 + "auth_result mountpoint peername "
	sessionFields3   = commonFields3 + "topic qos nl rap rc rh"
)

// events describes each event. The suffix 3 marks what applies to dialect 3, where an event's name is also its source.
var events = [NumEvents]struct {
	name, sources, fields string
	name3, fields3        string
}{
	MessagePublish:   {"message.publish", "", messageFields + "client_attrs connection", "message.publish", messageFields3},
	MessageDelivered: {"message.delivered", "message_delivered message/delivered", deliveryFields, "message.deliver", messageFields3 + "auth_result mountpoint"},
	MessageAcked:     {"message.acked", "message_acked message/acked", deliveryFields + "puback_props", "message.acked", messageFields3},
	MessageDropped:   {"message.dropped", "message_dropped message/dropped", messageFields + "reason", "message.dropped", messageFields3},
	DeliveryDropped:  {name: "delivery.dropped", sources: "delivery_dropped message/delivery_dropped", fields: deliveryFields + "reason"},
	ClientConnected: {
		"client.connected", "client_connected client/connected",
		connectionFields + "keepalive clean_start expiry_interval receive_maximum is_bridge mountpoint conn_props connected_at connection",
		"client.connected", clientFields3 + "clean_start connack connected_at is_bridge keepalive proto_ver",
	},
	ClientDisconnected: {
		"client.disconnected", "client_disconnected client/disconnected", connectionFields + "connected_at disconnected_at disconn_props reason connection",
		"client.disconnected", clientFields3 + "reason_code",
	},
	ClientConnack: {
		name: "client.connack", sources: "client_connack client/connack",
		fields: connectionFields + "reason_code keepalive clean_start expiry_interval conn_props",
	},
	ClientSubscribe:   {name3: "client.subscribe", fields3: clientFields3 + "topic_filters topic qos"},
	ClientUnsubscribe: {name3: "client.unsubscribe", fields3: clientFields3 + "topic_filters topic qos"},
	SessionSubscribed: {
		"session.subscribed", "session_subscribed session/subscribed", commonFields + "topic qos peerhost sub_props",
		"session.subscribed", sessionFields3,
	},
	SessionUnsubscribed: {
		"session.unsubscribed", "session_unsubscribed session/unsubscribed", commonFields + "topic qos peerhost unsub_props",
		"session.unsubscribed", sessionFields3,
	},
	AccessChecked: {
		name: "client.check_authz_complete", sources: "client_check_authz_complete auth/check_authz_complete client_check_acl_complete",
		fields: commonFields + "topic action result authz_source peerhost",
	},
	ValidationFailed: {
		name: "schema.validation_failed", sources: "schema_validation_failed schema_validation/failed", fields: messageFields + "validation reason",
	},
}

// absentEvents are the events of EMQX 5 and 6 that do not exist here. EMQX's dashboard selects them all for a web hook.
var absentEvents = strings.Fields(`client_check_authn_complete auth/check_authn_complete client/ping sys/alarm_activated sys/alarm_deactivated
	message_transformation_failed message_transformation/failed`)

// fieldNames holds the split field lists of each event: those of dialects 4 and 5, then those of dialect 3.
var fieldNames = func() (all [NumEvents][2][]string) {
	for e, d := range events {
		all[e] = [2][]string{strings.Fields(d.fields), strings.Fields(d.fields3)}
	}
	return all
}()

// Name returns the value of the field "event", or "" if the dialect does not have the event.
func (e Event) Name(d Dialect) string {
	switch {
	case d == 3:
		return events[e].name3
	case d == 4 && e == AccessChecked:
		return "client.check_acl_complete"
	}
	return events[e].name
}

// Fields returns the names of the event's fields. The caller must not change them.
func (e Event) Fields(d Dialect) []string {
	if d == 3 {
		return fieldNames[e][1]
	}
	return fieldNames[e][0]
}

// source parses one item of the FROM clause.
func (p *parser) source() {
	if k := p.token.kind; k != tokenQuoted && k != tokenString && k != tokenWord {
		p.expected("a topic filter or an event in quotes")
	}
	t, s := p.next(), p.s
	event := NumEvents
	name, isEvent := strings.CutPrefix(t.text, "$events/")
	for e, d := range events {
		if s.Dialect == 3 && d.name3 == t.text && t.text != "" || s.Dialect > 3 && isEvent && slices.Contains(strings.Fields(d.sources), name) {
			event = Event(e)
		}
	}
	switch {
	case event != NumEvents:
	case s.Dialect == 3:
		p.failAt(t.start, `unknown event %s: in dialect 3, FROM names an event such as "message.publish"`, excerpt(t.text))
	case isEvent && slices.Contains(absentEvents, name):
		s.Sources, s.AbsentEvents = append(s.Sources, t.text), append(s.AbsentEvents, t.text)
		return
	case isEvent:
		p.failAt(t.start, "unknown event %s", excerpt(t.text))
	case !validFilter(t.text):
		p.failAt(t.start, "%s is not a valid topic filter", excerpt(t.text))
	case strings.HasPrefix(t.text, "$share/") || strings.HasPrefix(t.text, "$queue/"):
		p.failAt(t.start, "a rule cannot use a shared subscription: remove the prefix from %s", excerpt(t.text))
	default:
		event, s.Filters = MessagePublish, append(s.Filters, t.text)
	}
	s.Sources = append(s.Sources, t.text)
	if !slices.Contains(s.Events, event) {
		s.Events = append(s.Events, event)
	}
}

func validFilter(filter string) bool {
	for rest, more := filter, true; more; {
		var level string
		level, rest, more = strings.Cut(rest, "/")
		if level != "+" && (level != "#" || more) && strings.ContainsAny(level, "+#\x00") {
			return false
		}
	}
	return filter != ""
}

// matchTopic reports whether a topic matches a filter. A leading wildcard does not match a topic that starts with "$".
func matchTopic(topic, filter string) bool {
	if strings.HasPrefix(topic, "$") && !strings.HasPrefix(filter, "$") {
		return false
	}
	for {
		want, filterRest, moreFilter := strings.Cut(filter, "/")
		if want == "#" {
			return !moreFilter
		}
		level, topicRest, moreTopic := strings.Cut(topic, "/")
		switch {
		case want != "+" && want != level:
			return false
		case !moreTopic:
			return !moreFilter || filterRest == "#"
		case !moreFilter:
			return false
		}
		topic, filter = topicRest, filterRest
	}
}
