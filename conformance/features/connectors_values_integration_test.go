//go:build integration

package features

import (
	"bytes"
	"database/sql"
	"encoding/binary"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

// A sample is a random message. Its payload is binary data, or a JSON object with any value in the field v.
type sample struct {
	payload, correlation []byte
	note                 string // a user property
	value                string // the JSON text of v
	state                string // the JSON text of the field state, which is one of a few values
	at                   time.Time
}

type sampler struct{ *rand.Rand }

func (r sampler) bytes() []byte {
	b := make([]byte, 1+r.IntN(20))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func (r sampler) text(from ...string) (s string) {
	for range r.IntN(12) {
		s += from[r.IntN(len(from))]
	}
	return s
}

func (r sampler) digits(n int) string {
	b := []byte{'1' + byte(r.IntN(9))}
	for range r.IntN(n) {
		b = append(b, '0'+byte(r.IntN(10)))
	}
	return string(b)
}

func (r sampler) json(depth int) string {
	sign := []string{"", "-"}[r.IntN(2)]
	switch r.IntN(9 - 2*min(depth/2, 1)) {
	case 0:
		return []string{"null", "true", "false", "0", "0.0", "1e400", "1e-400", "9007199254740993", "-9223372036854775809", `"21.5"`, `"n/a"`}[r.IntN(11)]
	case 1:
		return sign + r.digits(24)
	case 2:
		return sign + r.digits(12) + "." + r.digits(14)
	case 3:
		return fmt.Sprintf("%s%se%d", sign, r.digits(18), r.IntN(80)-40)
	case 4:
		return strconv.FormatFloat(r.NormFloat64()*math.Pow10(r.IntN(30)-15), 'g', -1, 64)
	case 5, 6:
		return `"` + r.text("a", "7", " ", "'", `\"`, `\\`, `\n`, `\u0000`, "é", "😀", `\ud83d\ude00`, "${v}", "?", ",", "=", "a longer run of text",
			"+", "#", "/", "<", "&", "]]>", `\t`, `\r`, `\u001b`, `\",\"urgent\":true,\"x\":\"`) + `"`
	case 7:
		return "[" + r.json(depth+1) + ", " + r.json(depth+1) + "]"
	}
	return `{"a":` + r.json(depth+1) + `,"é\"":` + r.json(depth+1) + "}"
}

const microTime = "15:04:05.000000"

// Some states are among the members, but at other positions than their numbers.
const members = "('true','2','on','0','false','1.5')"

var states = []string{"true", "false", "0", "1", "2", "3", "1.5", `"on"`, `"2"`, `"4"`, `"off"`}

func (r sampler) sample() sample {
	s := sample{payload: r.bytes(), correlation: r.bytes(), note: r.text("a", `"`, `\`, "é", "<", " ")}
	if r.IntN(2) == 0 {
		s.correlation = []byte("id-" + r.digits(5))
	}
	if r.IntN(4) > 0 {
		s.value, s.state = r.json(0), states[r.IntN(len(states))]
		s.at = time.UnixMicro(1e15 + r.Int64N(1e15)).UTC()
		s.payload = fmt.Appendf(nil, `{"v":%s,"state":%s,"date":%q,"time":%q,"year":%d}`, s.value, s.state, s.at.Format(time.DateOnly), s.at.Format(microTime), s.at.Year())
	}
	return s
}

// exactNumber is a number in lowest terms.
type exactNumber string

// exactly decodes JSON so that equal values are deeply equal. Text that is not JSON gives an error.
func exactly(text string) (v any) {
	d := json.NewDecoder(strings.NewReader(text))
	if d.UseNumber(); d.Decode(&v) != nil || d.More() {
		return fmt.Errorf("not JSON: %s", text)
	}
	var convert func(any) any
	convert = func(v any) any {
		switch v := v.(type) {
		case json.Number:
			n, _ := new(big.Rat).SetString(v.String())
			return exactNumber(n.String())
		case []any:
			for i := range v {
				v[i] = convert(v[i])
			}
		case map[string]any:
			for key := range v {
				v[key] = convert(v[key])
			}
		}
		return v
	}
	return convert(v)
}

// isText reports whether stored is the value in a text column.
func (s sample) isText(stored string) bool {
	if text, isString := exactly(s.value).(string); isString {
		return stored == text
	}
	return s.value != "null" && reflect.DeepEqual(exactly(stored), exactly(s.value))
}

var mysqlBooleans = map[string]string{"true": "1", "false": "0"}

// number returns the value as a numeric column reads it.
func (s sample) number() string {
	if text, isString := exactly(s.value).(string); isString {
		return strings.TrimSpace(text)
	}
	if bit, isBool := mysqlBooleans[s.value]; isBool {
		return bit
	}
	return s.value
}

func (s sample) isDecimal(stored string) bool {
	return reflect.DeepEqual(exactly(stored), exactly(s.number()))
}

func (s sample) isDouble(stored string) bool {
	want, err := strconv.ParseFloat(s.number(), 64)
	got, _ := strconv.ParseFloat(stored, 64)
	return err == nil && got == want
}

func (s sample) isInteger(stored string) bool {
	want, isNumber := new(big.Rat).SetString(s.number())
	got, _ := new(big.Rat).SetString(stored)
	return isNumber && want.Abs(want.Sub(want, got)).Cmp(big.NewRat(1, 2)) <= 0
}

// isJSON reports whether stored is the value in a JSON column, whose numbers may be doubles.
func (s sample) isJSON(stored string) bool {
	var got, want any
	err := errors.Join(json.Unmarshal([]byte(stored), &got), json.Unmarshal([]byte(s.value), &want))
	return err == nil && isClose(got, want) || reflect.DeepEqual(exactly(stored), exactly(s.value))
}

// isClose compares decoded JSON. MySQL's parser can miss a double by a few of its last bits.
func isClose(got, want any) bool {
	switch want := want.(type) {
	case float64:
		got, ok := got.(float64)
		return ok && math.Abs(got-want) <= math.Abs(want)*1e-15
	case []any:
		got, ok := got.([]any)
		return ok && slices.EqualFunc(got, want, isClose)
	case map[string]any:
		got, ok := got.(map[string]any)
		return ok && maps.EqualFunc(got, want, isClose)
	}
	return got == want
}

// wholeMessage is a row of SELECT *, or an event of the web hook.
type wholeMessage struct {
	Topic, Payload string
	Binary         []byte `json:"payload_base64"`
	Properties     struct {
		Correlation string            `json:"Correlation-Data"`
		Binary      []byte            `json:"Correlation-Data-Base64"`
		User        map[string]string `json:"User-Property"`
	} `json:"pub_props"`
}

// isEncoded reports whether want is in the text field if it is UTF-8, and otherwise in the binary one.
func isEncoded(want []byte, text string, binary []byte) bool {
	if utf8.Valid(want) {
		return text == string(want) && binary == nil
	}
	return bytes.Equal(binary, want)
}

func (s sample) isEvent(text string) bool {
	var m wholeMessage
	return json.Unmarshal([]byte(text), &m) == nil && isEncoded(s.payload, m.Payload, m.Binary)
}

func (s sample) isRow(text string) bool {
	var m wholeMessage
	p := &m.Properties
	return json.Unmarshal([]byte(text), &m) == nil && s.isEvent(text) && isEncoded(s.correlation, p.Correlation, p.Binary) && p.User["note"] == s.note
}

// A destination is where one connector writes.
type destination struct {
	name      string
	settings  []string // of a sink
	onlyJSON  bool     // it gets the field v of the JSON payloads
	mayReject bool
	read      func(n int) (byTopic map[string]string) // returns the n values that have arrived
	matches   func(sample, string) bool
}

// A column is the type of a table's column v, with the SQL of its value.
type column struct {
	definition, value string
	matches           func(sample, string) bool
}

func commonColumns(row, binary, double string) []column {
	return []column{
		{row, "${.}", sample.isRow},
		{binary, "${payload}", func(s sample, stored string) bool { return stored == string(s.payload) }},
		{"varchar(60)", "${v}", sample.isText},
		{double, "${v}", sample.isDouble},
	}
}

// mysqlColumns returns a column of each kind, except for the spatial ones. Rounding to the precision of a column is not an error.
func mysqlColumns() []column {
	isState := func(s sample, stored string) bool { return stored == strings.Trim(s.state, `"`) }
	isTime := func(layout string) func(sample, string) bool {
		return func(s sample, stored string) bool { return stored == s.at.Format(layout) }
	}
	return append(commonColumns("text", "blob", "double"),
		column{"longtext", "${v}", sample.isText},
		column{"varbinary(60)", "${v}", sample.isText},
		column{"char(5)", "${state}", isState},
		column{"json", "${v}", sample.isJSON},
		column{"enum" + members, "${state}", isState},
		column{"set" + members, "${state}", isState},
		column{"bigint", "${v}", sample.isInteger},
		column{"decimal(65,0)", "${v}", sample.isInteger},
		column{"float", "${year}", isTime("2006")},
		column{"bit(16)", "${year}", func(s sample, stored string) bool { return int(binary.BigEndian.Uint16([]byte(stored))) == s.at.Year() }},
		column{"year", "${year}", isTime("2006")},
		column{"date", "${date}", isTime(time.DateOnly)},
		column{"time(6)", "${time}", isTime(microTime)},
		column{"datetime(6)", "'${date} ${time}'", isTime(time.DateOnly + " " + microTime)},
		column{"timestamp(6)", "'${date} ${time}'", isTime(time.DateOnly + " " + microTime)},
	)
}

func databaseDestinations(t *testing.T, prefix string, db *servertest.Server, kind, url string, columns []column) (all []destination) {
	for i, c := range columns {
		table := fmt.Sprint(prefix, i, "_", strings.FieldsFunc(c.definition, unicode.IsPunct)[0])
		db.Exec("CREATE TABLE " + table + " (topic varchar(20), v " + c.definition + " NOT NULL)")
		all = append(all, destination{
			name: table, onlyJSON: c.value != "${.}" && c.value != "${payload}", mayReject: c.value == "${v}" || strings.HasSuffix(c.definition, members), matches: c.matches,
			settings: []string{"type=" + kind, "url=" + url, "sql=INSERT INTO " + table + " VALUES (${topic}, " + c.value + ")"},
			read:     func(n int) map[string]string { return readTable(t, db.DB, table, n) },
		})
	}
	return all
}

func readTable(t *testing.T, db *sql.DB, table string, want int) map[string]string {
	rows, err := db.Query("SELECT topic, v FROM " + table)
	testkit.Must(t, err)
	defer rows.Close()
	all := map[string]string{}
	for ; rows.Next(); want-- {
		var topic, v string
		testkit.Must(t, rows.Scan(&topic, &v))
		all[topic] = v
	}
	if testkit.Must(t, rows.Err()); want != 0 {
		t.Errorf("%s has %d rows too few", table, want)
	}
	return all
}

// readJSON reads texts that have a field topic.
func readJSON(t *testing.T, next func() string) func(int) map[string]string {
	return func(n int) map[string]string {
		all := map[string]string{}
		for range n {
			var m wholeMessage
			text := next()
			testkit.Must(t, json.Unmarshal([]byte(text), &m))
			all[m.Topic] = text
		}
		return all
	}
}

func openV5(t *testing.T, address, id string) *bridgetest.Remote {
	c, err := testclient.Open(address, packet.Connect{Version: packet.V5, ClientID: id, CleanStart: true})
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return bridgetest.Over(t, c)
}

func subscribeV5(t *testing.T, address, filter string) (next func() *packet.Publish) {
	c := openV5(t, address, filter)
	c.MustSend(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: filter}}})
	bridgetest.Next[*packet.Suback](c)
	return func() *packet.Publish { return bridgetest.Next[*packet.Publish](c) }
}

func kafkaDestination(t *testing.T) destination {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "rows"))
	testkit.Must(t, err)
	t.Cleanup(cluster.Close)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.ConsumeTopics("rows"))
	testkit.Must(t, err)
	t.Cleanup(consumer.Close)
	return destination{
		name: "kafka", settings: []string{"type=kafka", "url=kafka://" + cluster.ListenAddrs()[0], "topic=rows"}, matches: sample.isRow,
		read: readJSON(t, func() string { return string(consumer.PollRecords(t.Context(), 1).Records()[0].Value) }),
	}
}

func influxDestination(t *testing.T) destination {
	address, query := servertest.InfluxDB(t)
	query("CREATE DATABASE iot")
	return destination{
		name: "influx", settings: []string{"type=influxdb", "url=http://" + address + "/write?db=iot", `line=m,topic=${topic} v="${v}"`},
		onlyJSON: true, mayReject: true, matches: sample.isText,
		read: func(int) map[string]string {
			all := map[string]string{}
			for _, point := range query("SELECT topic, v FROM m") {
				all[fmt.Sprint(point[1])] = fmt.Sprint(point[2])
			}
			return all
		},
	}
}

// TestValuesArriveUnchanged sends random messages through every kind of connector. Each value must arrive as it was sent, or become a
// dead letter at a column that cannot hold it.
func TestValuesArriveUnchanged(t *testing.T) {
	t.Parallel()
	postgres, far := servertest.PostgreSQL(t), startMosquitto(t)
	all := databaseDestinations(t, "pg", postgres, "postgresql", "postgres://root@"+postgres.Addr+"/mqtt",
		append(commonColumns("json", "bytea", "float8"), column{"numeric", "${v}", sample.isDecimal}))
	const utc = "--default-time-zone=+00:00"
	for prefix, db := range map[string]*servertest.Server{
		"mysql": servertest.MySQL(t, utc), "mariadb": servertest.MariaDB(t, utc), "lenient": servertest.MariaDB(t, "--sql-mode=NO_ENGINE_SUBSTITUTION"),
	} {
		columns := mysqlColumns()
		if prefix == "lenient" {
			columns = commonColumns("text", "blob", "double")
		}
		all = append(all, databaseDestinations(t, prefix, db, "mysql", "mysql://mqtt:public@"+db.Addr+"/mqtt", columns)...)
	}
	rows, values, events := newReceiver(t, httptest.NewServer, nil), newReceiver(t, httptest.NewServer, nil), newReceiver(t, httptest.NewServer, nil)
	bodies := func(r *receiver) func(int) map[string]string {
		return readJSON(t, func() string { return r.next().body })
	}
	sunk, bridged := subscribeV5(t, far.address, "sunk"), subscribeV5(t, far.address, "t/#")
	describe := func(payload, correlation []byte, note string) string {
		return fmt.Sprintf("%q %q %q", payload, correlation, note)
	}
	all = append(all, kafkaDestination(t), influxDestination(t),
		destination{name: "http", settings: []string{"type=http", "url=" + rows.URL}, read: bodies(rows), matches: sample.isRow},
		destination{
			name: "template", settings: []string{"type=http", "url=" + values.URL, `body={"topic":"${topic}","v":${v}}`}, onlyJSON: true, read: bodies(values),
			matches: func(s sample, body string) bool {
				return reflect.DeepEqual(exactly(body).(map[string]any)["v"], exactly(s.value))
			},
		},
		destination{
			name: "mqtt", settings: []string{"type=mqtt", "url=mqtt://" + far.address, "topic=sunk"}, matches: sample.isRow,
			read: readJSON(t, func() string { return string(sunk().Payload) }),
		},
		destination{name: "web_hook", read: bodies(events), matches: sample.isEvent},
		destination{
			name: "far", matches: func(s sample, got string) bool { return got == describe(s.payload, s.correlation, s.note) },
			read: func(n int) map[string]string {
				all := map[string]string{}
				for range n {
					m := bridged()
					for _, note := range m.Properties.User() {
						all[string(m.Topic)] = describe(m.Payload, m.Properties.CorrelationData(), string(note))
						break
					}
				}
				return all
			},
		})

	settings := append(bridge(far.address, "proto_ver=mqttv5", "forwards=t/#"), events.hook(published)[1:]...)
	for _, d := range all {
		for _, setting := range d.settings {
			settings = append(settings, "sink."+d.name+"."+setting)
		}
		sql := `SELECT * FROM "t/#"`
		if d.onlyJSON {
			sql = `SELECT topic, payload.v AS v, payload.state AS state, payload.date AS date, payload.time AS time, payload.year AS year FROM "t/json/#"`
		}
		if d.settings != nil {
			settings = append(settings, "rule."+d.name+".sql="+sql, "rule."+d.name+".sink="+d.name)
		}
	}
	b := start(t, append(settings, "plugins.loaded=management,web_hook,bridge_mqtt")...)

	const total = 160
	random, device := sampler{testkit.Random(testkit.RandomSeed(t))}, openV5(t, b.Address(), "device")
	sent, withJSON := map[string]sample{}, 0
	for i := range total {
		s, topic := random.sample(), fmt.Sprint("t/binary/", i)
		if s.value != "" {
			topic, withJSON = fmt.Sprint("t/json/", i), withJSON+1
		}
		sent[topic] = s
		properties := packet.Properties(nil).AddCorrelationData(s.correlation).AddContentType("application/octet-stream").AddUser("note", s.note)
		device.MustSend(&packet.Publish{Topic: []byte(topic), Payload: s.payload, Properties: properties, QoS: 1, PacketID: 1})
		device.WantAck(packet.TypePuback, 1)
	}

	var connectors []api.Connector
	testkit.Retry(t, func() error {
		b.pollRow()
		list, err := apiclient.Fetch[api.Connectors](b.api.Lacewing.ListConnectors(t.Context()))
		connectors = list.Value.Items
		if i := slices.IndexFunc(connectors, func(c api.Connector) bool { return c.Queue > 0 }); i >= 0 {
			return fmt.Errorf("%s has not delivered its queue", connectors[i].Name)
		}
		return err
	})
	for _, d := range all {
		want, dead := total, *connectors[slices.IndexFunc(connectors, func(c api.Connector) bool { return c.Name == d.name })].DeadLetters
		if d.onlyJSON {
			want = withJSON
		}
		got := d.read(want - dead)
		t.Logf("%s: %d values and %d dead letters", d.name, len(got), dead)
		if len(got)+dead != want || dead > 0 && !d.mayReject || len(got) < want/8 {
			t.Errorf("%s: got %d values and %d dead letters for %d messages", d.name, len(got), dead, want)
		}
		for topic, value := range got {
			if s := sent[topic]; !d.matches(s, value) {
				t.Errorf("%s: %q has become %q", d.name, s.payload, value)
			}
		}
	}
}

// reencoding removes the field state from each message below lua/.
const reencoding = `
	local json = require "json"
	function on_message_publish(clientid, username, topic, payload, qos, retain)
	  if topic:sub(1, 4) == "lua/" then
	    local reading = json.decode(payload)
	    reading.state = nil
	    payload = json.encode(reading)
	  end
	  return topic, payload, qos, retain
	end
	function register_hook() return "on_message_publish" end`

// TestDocumentsKeepTheirStructure sends random values through republish actions and a Lua script. Each must arrive as it was sent, in the
// document that was written. If it cannot, the rule must keep its input, and the script must reject it.
func TestDocumentsKeepTheirStructure(t *testing.T) {
	t.Parallel()
	scripts := filepath.Dir(testkit.WriteFile(t, filepath.Join(t.TempDir(), "filter.lua"), []byte(reencoding)))
	settings := []string{"plugins.loaded=management,lua_hook", "lua_hook.dir=" + scripts, "lua_hook.on_error=reject", "lua_hook.max_time=1m"}
	for name, templates := range map[string][2]string{
		"json":  {"json/out", `{"urgent":false,"v":${v},"text":"${v}"}`},
		"xml":   {"xml/out", `<m v="${v}">${v}</m>`},
		"text":  {"text/out", "[${v}] is hot"},
		"topic": {"topic/out/${v}", "x"},
		"whole": {"whole/out", "${v}"},
		"join":  {"join/out/${joined}", "x"},
	} {
		key := "rule." + name + "."
		settings = append(settings, key+`sql=SELECT payload.v AS v, concat('id-', v) AS joined FROM "`+name+`/in"`, key+"dead_letters=on",
			key+"republish.topic="+templates[0], key+"republish.payload="+templates[1], key+"republish.qos=0")
	}
	b := start(t, settings...)
	device, watcher := openV5(t, b.Address(), "device"), subscribeV5(t, b.Address(), "+/out/#")
	publish := func(topic string, payload []byte) packet.ReasonCode {
		device.MustSend(&packet.Publish{Topic: []byte(topic), Payload: payload, QoS: 1, PacketID: 1})
		return bridgetest.Next[*packet.Ack](device).Code
	}
	isText := func(s sample, text string) bool { return s.isText(text) || s.value == "null" && text == "null" }
	hasRune := func(s sample, among func(rune) bool) bool {
		text, _ := exactly(s.value).(string)
		return strings.ContainsFunc(text, among)
	}
	largeExponent := regexp.MustCompile(`\de\d`) // it is written with a plus sign
	unfitForTopic := func(s sample) bool {
		return s.value == "null" || strings.ContainsAny(s.value, "+#") || hasRune(s, unicode.IsControl) || largeExponent.MatchString(s.value)
	}
	routes := []struct {
		name, topic string
		mayFail     func(sample) bool
		matches     func(sample, *packet.Publish) bool
	}{
		{"json", "json/in", func(sample) bool { return false }, func(s sample, m *packet.Publish) bool {
			got, _ := exactly(string(m.Payload)).(map[string]any)
			return len(got) == 3 && got["urgent"] == false && reflect.DeepEqual(got["v"], exactly(s.value)) && isText(s, got["text"].(string))
		}},
		{"xml", "xml/in", func(s sample) bool {
			return hasRune(s, func(c rune) bool { return c == 0 || c == 0x1b })
		}, func(s sample, m *packet.Publish) bool {
			var got struct {
				Attribute string `xml:"v,attr"`
				Text      string `xml:",chardata"`
			}
			return xml.Unmarshal(m.Payload, &got) == nil && isText(s, got.Text) && got.Attribute == got.Text
		}},
		{"text", "text/in", func(sample) bool { return false }, func(s sample, m *packet.Publish) bool {
			return isText(s, strings.TrimSuffix(string(m.Payload[1:]), "] is hot"))
		}},
		{"whole", "whole/in", func(sample) bool { return false }, func(s sample, m *packet.Publish) bool { return isText(s, string(m.Payload)) }},
		{"join", "join/in", unfitForTopic, func(s sample, m *packet.Publish) bool {
			return s.value != "null" && s.isText(strings.TrimPrefix(string(m.Topic), "join/out/id-"))
		}},
		{"topic", "topic/in", unfitForTopic, func(s sample, m *packet.Publish) bool {
			return s.isText(strings.TrimPrefix(string(m.Topic), "topic/out/")) && !bytes.ContainsAny(m.Topic, "+#") && !bytes.ContainsFunc(m.Topic, unicode.IsControl)
		}},
		{"lua", "lua/out", func(s sample) bool { return strings.Contains(s.value, "1e400") }, func(s sample, m *packet.Publish) bool {
			want := exactly(string(s.payload)).(map[string]any)
			delete(want, "state")
			return reflect.DeepEqual(exactly(string(m.Payload)), want)
		}},
	}
	random, failures := sampler{testkit.Random(testkit.RandomSeed(t))}, map[string]int{}
	for range 300 {
		s := random.sample()
		if s.value == "" {
			continue
		}
		for _, r := range routes {
			code := publish(r.topic, s.payload)
			publish("end/out", nil)
			m := watcher()
			if string(m.Topic) == "end/out" {
				if failures[r.name]++; !r.mayFail(s) || code.Failed() != (r.name == "lua") {
					t.Errorf("%s: %s has not arrived, and got %v", r.name, s.value, code)
				}
				continue
			}
			if !r.matches(s, m) {
				t.Errorf("%s: %s has become %q at %q", r.name, s.value, m.Payload, m.Topic)
			}
			watcher()
		}
	}
	// Without the field, a longer payload still arrives. Nothing is published under an invented topic, or as an invented payload.
	for name, want := range map[string]string{
		"json": `{"urgent":false,"v":null,"text":"undefined"}`, "xml": `<m v="undefined">undefined</m>`, "text": "[undefined] is hot",
		"topic": "", "whole": "", "join": "",
	} {
		publish(name+"/in", []byte("{}"))
		publish("end/out", nil)
		if m := watcher(); string(m.Payload) != want {
			t.Errorf("%s: a missing value has become %q at %q", name, m.Payload, m.Topic)
		} else if want == "" {
			failures[name]++
			continue
		}
		watcher()
	}
	t.Log("failures:", failures)
	for _, name := range []string{"json", "xml", "text", "topic", "whole", "join"} {
		letters, err := apiclient.Fetch[api.DeadLetters](b.api.Lacewing.ListDeadLetters(t.Context(), api.KindRule, name, &api.ListDeadLettersParams{Limit: new(1000)}))
		if got := len(letters.Value.Items); got != failures[name] {
			t.Errorf("%s: got %d dead letters (%v) for %d failures", name, got, err, failures[name])
		}
	}
}
