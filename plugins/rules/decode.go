package rules

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/spbtopic"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/schema"
)

// FormatSparkplug is a value of Decoded.Format.
const FormatSparkplug = "sparkplug"

// Decoded is a binary payload in a form that people can read.
type Decoded struct {
	Format string // FormatSparkplug, "protobuf", "cbor" or "msgpack"
	JSON   []byte // the result of the format's function; nil after an error
	// Values is the JSON in which paths find the payload's values. For Sparkplug, it has the value of each metric under its name.
	Values []byte
	Err    error
}

// decodeBudget limits the work of Decode, which runs on whole pages of messages.
const decodeBudget = 4 << 20

var (
	decodeSparkplug   = decoding("spb_metrics(payload)")
	decodeProtobuf    = decoding("schema_decode(metadata.schema, payload, metadata.message_type)")
	decodeCBOR        = decoding("cbor_decode(payload)")
	decodeMessagePack = decoding("msgpack_decode(payload)")
)

func decoding(expression string) *rulesql.Statement {
	s, err := rulesql.Compile("SELECT "+expression+` AS v FROM "#"`, 5)
	if err != nil {
		panic(err)
	}
	return s
}

// Decode decodes the payload of a message that was published at the given time. It recognizes Sparkplug by the topic, and
// Protobuf by the topic's validation. Any other payload counts as CBOR or MessagePack if it is exactly one map in that format.
// ok is false if the payload has none of these formats.
func (e *Engine) Decode(topic string, payload []byte, at time.Time) (d Decoded, ok bool) {
	if len(payload) == 0 {
		return d, false
	}
	in := input{e: e, at: at, conn: noConnection, recorded: true, m: &engine.Message{Topic: topic, Payload: payload, At: at}}
	var statement *rulesql.Statement
	if _, ok := spbtopic.Parse(topic); ok {
		d.Format, statement = FormatSparkplug, decodeSparkplug
	} else if c := e.current.Load().protobufCheckOf(topic); c != nil {
		d.Format, statement = "protobuf", decodeProtobuf
		in.extra = []rulesql.Member{field("metadata", object(field("schema", str(c.Schema)), field("message_type", str(c.MessageType))))}
	} else if first := payload[0]; utf8.Valid(payload) {
		return d, false
	} else if first >= 0xA1 && first <= 0xBF || first == 0xD9 { // 0xD9 begins the tag that marks CBOR
		d.Format, statement = "cbor", decodeCBOR
	} else {
		d.Format, statement = "msgpack", decodeMessagePack
	}
	evaluator := rulesql.Evaluator{Budget: decodeBudget, Warn: func(string) {}} // with Warn, an unknown alias raises no alarm
	evaluator.Reset(&in)
	rows, err := evaluator.Run(statement)
	var v rulesql.Value
	if err == nil {
		v = rows[0].Member("v")
	}
	switch guessed := statement == decodeCBOR || statement == decodeMessagePack; {
	case guessed && v.Kind() != rulesql.Object:
		return Decoded{}, false
	case err != nil:
		d.Err = err
		return d, true
	}
	d.JSON = rulesql.Row{Value: v}.AppendJSON(nil)
	if d.Values = d.JSON; statement == decodeSparkplug {
		var byName []rulesql.Member
		for _, m := range v.Members() {
			name := m.Member("name").Str()
			if name == "" {
				name = fmt.Sprint("alias ", m.Member("alias").Text())
			}
			byName = append(byName, field(name, m.Member("value")))
		}
		d.Values = rulesql.Row{Value: object(byName...)}.AppendJSON(nil)
	}
	return d, true
}

func (s *ruleSet) protobufCheckOf(topic string) *check {
	for _, c := range s.checksOf(topic, nil) {
		if _, ok := c.schema.(*schema.Protobuf); ok {
			return c
		}
	}
	return nil
}
