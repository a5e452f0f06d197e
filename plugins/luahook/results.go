package luahook

import (
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook/internal/sandbox"
)

// message is the part of a message that scripts see.
type message struct {
	topic, payload string
	qos            packet.QoS
	retain         bool
}

func messageOf(m *engine.Message) message {
	return message{m.Topic, string(m.Payload), m.QoS, m.Retain}
}

func (m message) args() []lua.LValue {
	return []lua.LValue{lua.LString(m.topic), lua.LString(m.payload), lua.LNumber(m.qos), lua.LBool(m.retain)}
}

func cancels(results []lua.LValue) bool { return len(results) == 1 && results[0] == lua.LFalse }

// readMessage validates the results of on_message_publish.
func readMessage(results []lua.LValue) (m message, err error) {
	if len(results) != 4 {
		return m, fmt.Errorf("returned %s: it must return topic, payload, qos and retain, or false", describe(results...))
	}
	if m.topic, _ = sandbox.Text(results[0]); !topic.ValidName(m.topic) || !utf8.ValidString(m.topic) {
		return m, fmt.Errorf("returned %s, which is not a valid topic name", describe(results[0]))
	}
	var ok bool
	if m.payload, ok = sandbox.Text(results[1]); !ok {
		return m, fmt.Errorf("returned %s as the payload: it must be a string", describe(results[1]))
	}
	n, ok := results[2].(lua.LNumber)
	qos := math.Round(float64(n))
	if !ok || qos != 0 && qos != 1 && qos != 2 {
		return m, fmt.Errorf("returned %s as qos: it must be 0, 1 or 2", describe(results[2]))
	}
	m.qos = packet.QoS(qos)
	switch results[3] {
	case lua.LFalse, lua.LNumber(0), lua.LString("false"):
	case lua.LTrue, lua.LNumber(1), lua.LString("true"):
		m.retain = true
	default:
		return m, fmt.Errorf("returned %s as retain: it must be true or false", describe(results[3]))
	}
	return m, nil
}

// readFilter applies the result of on_client_subscribe or on_client_unsubscribe to sub. It preserves the prefixes that
// were hidden from the script.
func readFilter(results []lua.LValue, sub *engine.Subscription) error {
	if len(results) != 1 {
		return fmt.Errorf("returned %s: it must return a topic filter or false", describe(results...))
	}
	text, _ := sandbox.Text(results[0])
	group, filter, shared, ok := topic.ParseShare(strings.Clone(text))
	bare, _ := topic.CutLocal(filter)
	next := *sub
	next.Filter = filter
	if _, local := topic.CutLocal(sub.Filter); local {
		next.Filter = topic.LocalPrefix + bare
	}
	if shared {
		next.Share, next.NoLocal = group, false // [MQTT-3.8.3-4]
	}
	if !ok || !topic.ValidFilter(bare) || !utf8.ValidString(text) || len(next.Name()) > topic.MaxLength {
		return fmt.Errorf("returned %s, which is not a valid topic filter", describe(results[0]))
	}
	*sub = next
	return nil
}

// describe summarizes a script's return values for an error message.
func describe(values ...lua.LValue) string {
	if len(values) != 1 {
		return fmt.Sprintf("%d values", len(values))
	}
	switch v := values[0]; v.Type() {
	case lua.LTString:
		return fmt.Sprintf("%.60q", v.String())
	case lua.LTTable, lua.LTFunction:
		return "a " + v.Type().String()
	default:
		return v.String()
	}
}
