package rules

import (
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
	Values  []byte
	Samples []Samples // for Sparkplug
	Warning string    // why some values are unknown or doubtful
	Err     error
}

// Samples are samples of different Sparkplug metrics that have the same time.
type Samples struct {
	At     time.Time
	Values []byte // in the form of Decoded.Values
}

// decodeBudget limits the work of Decode, which runs on whole pages of messages. Sparkplug has the limit of a rule, so that
// each row can be a point too.
const decodeBudget = 4 << 20

var (
	decodeSparkplug   = decoding("spb_metrics(payload)")
	decodeSamples     = decoding("spb_samples(payload)")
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

// Decode decodes the payload of a message that was published at the given time. It recognizes Sparkplug by the topic, Protobuf by
// the topic's validation, and CBOR and MessagePack by trying them. ok is false if the payload has none of these formats.
func (e *Engine) Decode(topic string, payload []byte, at time.Time, place Place) (d Decoded, ok bool) {
	if len(payload) == 0 {
		return d, false
	}
	in := &input{e: e, at: at, conn: noConnection, recorded: true, place: place, m: &engine.Message{Topic: topic, Payload: payload, At: at}}
	if _, ok := spbtopic.Parse(topic); ok {
		return in.decodeMetrics(), true
	}
	if c := e.current.Load().protobufCheckOf(topic); c != nil {
		in.extra = []rulesql.Member{field("metadata", object(field("schema", str(c.Schema)), field("message_type", str(c.MessageType))))}
		d, _ = in.decodeAs("protobuf", decodeProtobuf)
		return d, true
	}
	if utf8.Valid(payload) {
		return d, false
	}
	return in.guessFormat()
}

// decodeAs runs the statement of a format. The value is undefined after an error.
func (in *input) decodeAs(format string, statement *rulesql.Statement) (d Decoded, v rulesql.Value) {
	evaluator := rulesql.Evaluator{Warn: func(text string) { d.Warning = text }} // with Warn, an unknown alias raises no alarm
	if format != FormatSparkplug {
		evaluator.Budget = decodeBudget
	}
	evaluator.Reset(in)
	rows, err := evaluator.Run(statement)
	d.Format, d.Err = format, err
	if err == nil {
		v = rows[0].Member("v")
		d.JSON = toJSON(v)
		d.Values = d.JSON
	}
	return d, v
}

func toJSON(v rulesql.Value) []byte { return rulesql.Row{Value: v}.AppendJSON(nil) }

// guessFormat decodes a payload that is exactly one map or array in CBOR, or one map in MessagePack.
func (in *input) guessFormat() (d Decoded, ok bool) {
	asCBOR, fromCBOR := in.decodeAs("cbor", decodeCBOR)
	asPack, fromPack := in.decodeAs("msgpack", decodeMessagePack)
	isCBOR, isPack := fromCBOR.Len() > 0, fromPack.Kind() == rulesql.Object
	switch {
	case isCBOR && isPack: // a short array in CBOR begins like a map in MessagePack, whose first key is normally a short string
		d = asCBOR
		if in.m.Payload[1]&0xE0 == 0xA0 {
			d = asPack
		}
		d.Warning = "the format is a guess, because the payload is valid both as CBOR and as MessagePack"
	case isCBOR:
		d = asCBOR
	case isPack:
		d = asPack
	}
	return d, isCBOR || isPack
}

// decodeMetrics decodes a Sparkplug payload.
func (in *input) decodeMetrics() Decoded {
	d, metrics := in.decodeAs(FormatSparkplug, decodeSparkplug)
	if d.Err != nil {
		return d
	}
	var byName []rulesql.Member
	hasTemplates := false
	for _, m := range metrics.Members() {
		byName = append(byName, namedValue(m))
		hasTemplates = hasTemplates || m.Member("value").Has("metrics")
	}
	d.Values = toJSON(object(byName...))
	if hasTemplates {
		var flat Decoded
		flat, metrics = in.decodeAs(FormatSparkplug, decodeSamples)
		d.Warning, d.Err = flat.Warning, flat.Err
	}
	d.Samples = groupSamples(metrics, in.at)
	return d
}

// namedValue returns the field of Decoded.Values for an element of spb_metrics or spb_samples.
func namedValue(m rulesql.Value) rulesql.Member {
	keyOf := func(name rulesql.Value) string {
		if name.Str() == "" {
			return "alias " + m.Member("alias").Text()
		}
		return name.Str()
	}
	name, value, path := m.Member("name"), m.Member("value"), m.Member("path")
	for i := path.Len() - 1; i > 0; i-- {
		name, value = path.Index(0), object(field("metrics", object(field(keyOf(path.Index(i)), value))))
	}
	return field(keyOf(name), value)
}

// groupSamples joins consecutive samples that have the same time and different names.
func groupSamples(list rulesql.Value, arrived time.Time) (all []Samples) {
	var at time.Time
	var group []rulesql.Member
	names := map[string]bool{}
	flush := func() {
		if len(group) > 0 {
			all = append(all, Samples{at, toJSON(object(group...))})
		}
		group, names = nil, map[string]bool{}
	}
	for _, m := range list.Members() {
		sample, own := namedValue(m), time.UnixMilli(m.Member("timestamp").Int())
		if own.Year() < 2000 || own.After(arrived) { // the edge node's clock is wrong
			own = arrived
		}
		if names[sample.Key] || !own.Equal(at) {
			flush()
		}
		at, group, names[sample.Key] = own, append(group, sample), true
	}
	flush()
	return all
}

func (s *ruleSet) protobufCheckOf(topic string) *check {
	for _, c := range s.checksOf(topic, nil) {
		if _, ok := c.schema.(*schema.Protobuf); ok {
			return c
		}
	}
	return nil
}
