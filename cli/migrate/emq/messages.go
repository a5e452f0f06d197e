package emq

import (
	"cmp"
	"math"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/emq/internal/term"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

var sysTopics = left("$SYS topics are specific to each broker", "")

// retainedRecord parses the fields topic, message and expiry time in milliseconds. In 2.x the last field is the time of
// storage instead.
func (r *reader) retainedRecord(table string, t term.Tuple) {
	f, m := whole, message(t[2])
	if end := term.Int(t[3]); m != nil && end > 0 && table != "mqtt_retained" && !m.HasExpiry {
		m.HasExpiry, m.Expiry = true, seconds((end-m.At.UnixMilli()+999)/1000)
	}
	switch {
	case m == nil || len(m.Payload) == 0:
		f = malformed
	case topic.IsSys(m.Topic):
		f = sysTopics
	case m.Expired(r.now):
		f = left("the messages have expired", "")
	default:
		m.Retain = true
		r.Retained = append(r.Retained, m)
	}
	r.count(inventory.Retained, table, 1, f)
}

// delayedRecord parses the fields {due, id} and message.
func (r *reader) delayedRecord(table string, t term.Tuple) {
	m, due := message(t[2]), parseTime(term.At(t[1], 0))
	if m == nil || due.IsZero() {
		r.count(inventory.Delayed, table, 1, malformed)
		return
	}
	r.Delayed = append(r.Delayed, inventory.DelayedMessage{Due: due, Message: m})
	r.count(inventory.Delayed, table, 1, outcome{result: inventory.Whole, why: "only this node's delayed messages; the old broker also publishes them while it runs"})
}

// message parses a message record of any EMQ release. It returns nil for an invalid record.
func message(record any) *engine.Message {
	m := new(engine.Message)
	var qos, payload any
	switch t, _ := record.(term.Tuple); {
	case len(t) == 13 && t[0] == term.Atom("mqtt_message"):
		m.From, m.Username = cmp.Or(field(t[3], 0), field(t, 3)), field(t[3], 1)
		m.Topic, qos, payload, m.At = field(t, 4), t[5], t[11], parseTime(t[12])
	case len(t) >= 9 && t[0] == term.Atom("message"):
		flags, _ := t[4].(term.Map)
		headers, _ := t[5].(term.Map)
		m.From, m.Username, m.Retain = field(t, 3), term.Text(headers.Get("username")), flags.Get("retain") == term.Atom("true")
		m.Topic, qos, payload, m.At = field(t, 6), t[2], t[7], parseTime(t[8])
		if inner, of4 := headers.Get("properties").(term.Map); of4 {
			headers = inner
		}
		if !properties(m, headers) {
			return nil
		}
	}
	level, numeric := qos.(int64)
	body, ok := flatten(nil, payload)
	if !ok || !numeric || level < 0 || level > 2 || m.At.IsZero() || !isName(m.Topic, topic.MaxLength) || !topic.ValidName(m.Topic) {
		return nil
	}
	m.QoS, m.Payload, m.HasUsername = packet.QoS(level), body, m.Username != ""
	return m
}

// flatten appends a payload to a buffer. EMQ plugins may have built the payload from nested lists (an iolist).
func flatten(to []byte, t any) (_ []byte, ok bool) {
	switch t := t.(type) {
	case string:
		return append(to, t...), true
	case term.List:
		for _, e := range t {
			if b, is := e.(int64); is {
				to = append(to, byte(b))
			} else if to, ok = flatten(to, e); !ok {
				return nil, false
			}
		}
		return to, true
	}
	return nil, false
}

// properties sets the MQTT 5 properties of m, and reports whether they are valid in a packet.
func properties(m *engine.Message, from term.Map) bool {
	ok := true
	text := func(s string) string {
		if ok = ok && (s == "" || isName(s, packet.MaxString)); !ok {
			return ""
		}
		return s
	}
	var p packet.Properties
	if n, is := from.Get("Payload-Format-Indicator").(int64); is {
		p = p.AddPayloadFormat(n == 1)
	}
	if s, is := from.Get("Content-Type").(string); is {
		p = p.AddContentType(text(s))
	}
	if s, is := from.Get("Response-Topic").(string); is {
		p = p.AddResponseTopic(text(s))
		ok = ok && topic.ValidName(s)
	}
	if s, is := from.Get("Correlation-Data").(string); is {
		if len(s) > packet.MaxString {
			return false
		}
		p = p.AddCorrelationData([]byte(s))
	}
	pairs, _ := from.Get("User-Property").(term.List)
	for _, pair := range pairs {
		p = p.AddUser(text(field(pair, 0)), text(field(pair, 1)))
	}
	if n := term.Int(from.Get("Message-Expiry-Interval")); n > 0 { // in EMQ, 0 means no expiry
		m.HasExpiry, m.Expiry = true, seconds(n)
	}
	m.Properties = p
	return ok
}

func seconds(n int64) uint32 { return uint32(min(max(n, 0), math.MaxUint32)) }

// parseTime parses {megaseconds, seconds, microseconds}, or a Unix time whose magnitude shows whether it is in seconds
// or milliseconds. It returns the zero time for anything else.
func parseTime(t any) time.Time {
	at := time.UnixMilli(term.Int(t))
	if parts, ok := t.(term.Tuple); ok && len(parts) == 3 {
		at = time.Unix(term.Int(parts[0])*1e6+term.Int(parts[1]), term.Int(parts[2])*1e3)
	} else if term.Int(t) < 1e11 {
		at = time.Unix(term.Int(t), 0)
	}
	if at.Unix() <= 0 || at.Unix() > math.MaxInt64/int64(time.Second) {
		return time.Time{}
	}
	return at
}
