package sink

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// Row is a result of a rule, with its origin.
type Row struct {
	rulesql.Row
	Rule     string
	ClientID string    // the rows of one client keep their order
	Time     time.Time // of the message or event
	Durable  bool      // the publisher waits for an acknowledgement; all rows are persisted, whatever its value
	Topic    string    // of the input, if it has one
	Input    []byte    // the input's payload, for dead letters
	Index    int       // among the rows of the input
	Tenant   string    // whose share of the queue the row uses, or ""
	// Message is the input if that is a published message. IsOnly says that the rule gives the sink no other row for it.
	Message *engine.Message
	IsOnly  bool
	// Origin is the message's field "origin", which is stored for a repair. It may be undefined.
	Origin rulesql.Value
	// Properties are those of the input, if it is a message.
	Properties packet.Properties
	// JSON is the result of [JSONColumns]. If it is empty, every string that is valid JSON counts as JSON.
	JSON string
	// Body is a template that takes precedence over the body of an HTTP sink. It must be a valid MQTT string.
	Body string

	cutNames uint64 // the flags of the names that an earlier row has already cut
}

// JSONColumns returns the value of Row.JSON that says that only the named columns hold JSON text.
func JSONColumns(names []string) string {
	text := ","
	for _, name := range names {
		if !strings.Contains(name, ",") && packet.ValidText(name) && len(text)+len(name) < packet.MaxString {
			text += name + ","
		}
	}
	return text
}

const (
	// rowTopic is the topic of every queued row. Under $SYS, rows do not count as sent messages in the metrics.
	rowTopic     = "$SYS/row"
	timeProperty = "time"
	jsonProperty = "json"
	viaProperty  = "via"
	bodyProperty = "body"
	// The rows of release 0.13.0 and earlier ones lack the next four.
	inputProperty    = "in"       // see appendFacts
	userProperty     = "user"     // the username of the message, if it has one
	originProperty   = "origin"   // Row.Origin as JSON
	inventedProperty = "invented" // see rulesql.Row.Marks

	maxLabel = 256     // bytes of the client ID, rule name and topic that are stored with a row
	maxInput = 1 << 10 // bytes of the input that are stored
	maxRow   = 64 << 20
)

// label returns the part of a name that is stored as a property.
func label(s string) string {
	if s = s[:min(len(s), maxLabel)]; !packet.ValidText(s) {
		return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD")
	}
	return s
}

// appendProperties appends what is stored with a row besides its values. nanoseconds is its unique time, and via is as in
// queuedRow.
func (r *Row) appendProperties(p packet.Properties, series string, number uint64, nanoseconds int64, via string) packet.Properties {
	var scratch [32]byte
	p = p.AddUser(deadletter.RowID, string(strconv.AppendUint(append(append(scratch[:0], series...), '-'), number, 10)))
	p = p.AddUser(timeProperty, string(strconv.AppendInt(scratch[:0], nanoseconds, 36)))
	p = p.AddUser(deadletter.RowClient, label(r.ClientID))
	p = p.AddUser(deadletter.RowRule, label(r.Rule))
	p = p.AddUser(deadletter.RowTopic, label(r.Topic))
	if r.JSON != "" && (r.Index == 0 || r.mayHoldJSON()) {
		p = p.AddUser(jsonProperty, r.JSON)
	}
	if r.Body != "" {
		p = p.AddUser(bodyProperty, r.Body)
	}
	if via != "" {
		p = p.AddUser(viaProperty, via)
	}
	if marks := r.Marks(); len(marks) > 0 {
		p = p.AddUser(inventedProperty, string(marks))
	}
	p = r.appendFacts(p, nanoseconds)
	if len(r.Input) > 0 && r.Index == 0 {
		p = p.AddCorrelationData(r.Input[:min(len(r.Input), maxInput)])
	}
	return p
}

// findRowTopic returns the topic of the message from which a queued row was made, or "".
func findRowTopic(m *engine.Message) string {
	for name, value := range packet.Properties(m.Properties).User() {
		if string(name) == deadletter.RowTopic {
			return string(value)
		}
	}
	return ""
}

// mayHoldJSON reports whether the row may have a string that is valid JSON. Otherwise Row.JSON makes no difference.
func (r *Row) mayHoldJSON() bool {
	for _, v := range r.Members() {
		if v.Kind() > rulesql.String {
			return true
		}
		text := v.Str()
		if text == "" {
			continue
		}
		first := rune(text[0])
		beginsWithLetter := first < utf8.RuneSelf && unicode.IsLetter(first)
		if !beginsWithLetter || slices.Contains([]string{"true", "false", "null"}, strings.TrimSpace(text)) {
			return true
		}
	}
	return false
}

// queuedRow is a row that has been read from the queue.
type queuedRow struct {
	rulesql.Row
	id, client string
	time       int64  // Unix time in nanoseconds, unique within the series
	json       string // see Row.JSON
	body       string // see Row.Body
	via        string // the MQTT sinks through which the input has come, each followed by a comma
	marks      []byte // the value of inventedProperty
	example    bool   // every placeholder has a harmless value, for checking a template

	undefinedIsEmpty bool // a placeholder without a value gives an empty string
	isUnqueued       bool // the row is republished, and so has no ID

	series string
	number uint64

	written bool  // the server has accepted the row, although it failed others of the batch
	fault   error // an unfit or an invalid, if the writer knows that this row of a batch cannot be written
}

// readProperties fills in everything except the values.
func (r *queuedRow) readProperties(properties packet.Properties) {
	for name, value := range properties.User() {
		switch string(name) {
		case deadletter.RowID:
			r.id = string(value)
		case timeProperty:
			r.time, _ = strconv.ParseInt(string(value), 36, 64) // written by appendProperties
		case viaProperty:
			r.via = string(value)
		case bodyProperty:
			r.body = string(value)
		case inventedProperty:
			r.marks = value
		case jsonProperty:
			r.json = string(value)
		case deadletter.RowClient:
			r.client = string(value)
		}
	}
	r.series, r.number = splitID(r.id)
}

// splitID returns the parts of a row's ID. The number is 0 if the ID is invalid.
func splitID(id string) (series string, number uint64) {
	series, text, _ := strings.Cut(id, "-")
	number, _ = strconv.ParseUint(text, 10, 63)
	return series, number
}

// sample returns r as it would be read from the queue, for a preview.
func (r *Row) sample() *queuedRow {
	return &queuedRow{Row: r.Row, id: "TRIAL-1", client: r.ClientID, time: r.Time.UnixNano(), json: r.JSON, body: r.Body}
}

// decode reads a queued message.
func (r *queuedRow) decode(properties packet.Properties, payload []byte) (err error) {
	r.readProperties(properties)
	if r.number == 0 {
		return fmt.Errorf("the queued row has the invalid ID %q", r.id)
	}
	if r.Row, err = rulesql.ParseStored(payload); err != nil {
		return fmt.Errorf("read the queued row: %w", err)
	}
	r.RestoreMarks(r.marks)
	return nil
}

// idPlaceholder is the name under which templates get a row's ID.
const idPlaceholder = "lacewing_id"

// value returns the value of a placeholder.
func (r *queuedRow) value(p rulesql.Part) rulesql.Value {
	if p.Name == idPlaceholder && !r.isUnqueued || r.example {
		return rulesql.StringValue(r.id)
	}
	v := p.Value(r.Row)
	if r.undefinedIsEmpty && v.Kind() == rulesql.Undefined {
		return rulesql.StringValue("")
	}
	return v
}

// holdsJSON reports whether v, the value of a placeholder, is a string that stands for JSON, such as a payload.
func (r *queuedRow) holdsJSON(p rulesql.Part, v rulesql.Value) bool {
	return v.Kind() == rulesql.String && (r.json == "" || strings.Contains(r.json, ","+p.Name+",")) &&
		utf8.ValidString(v.Str()) && json.Valid([]byte(v.Str()))
}

// exampleRow returns a row for checking the literal parts of templates.
func exampleRow() *queuedRow { return &queuedRow{id: "ID", example: true} }

func isMissing(v rulesql.Value) bool {
	return v.Kind() == rulesql.Undefined || v.Kind() == rulesql.Null
}

// FormatDeadLetter turns a stored row into JSON. The row of a rule is its input, which is shown as the original message.
func FormatDeadLetter(kind string, m *engine.Message) {
	if kind != plugins.KindSink && kind != plugins.KindRule {
		return
	}
	row, err := rulesql.ParseStored(m.Payload)
	if kind == plugins.KindRule {
		m.Topic, m.From = row.Member("topic").Str(), row.Member("clientid").Str()+row.Member("client_id").Str()
	}
	if kind == plugins.KindRule && row.Has("payload") {
		m.Payload = []byte(row.Member("payload").Str())
	} else if err == nil {
		m.Payload = row.AppendJSON(nil)
	}
}
