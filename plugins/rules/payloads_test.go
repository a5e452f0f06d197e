package rules

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/delayedpublish"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func unhex(digits string) string {
	b, _ := hex.DecodeString(digits) // the tests compare the results
	return string(b)
}

// Eclipse Tahu has encoded these payloads. The birth gives the Int32 Motor/Temp the alias 0. The data has no types, and has -12 for
// that alias, true for Running, and 5 for the unknown alias 9.
var (
	tahuBirth = unhex("08808ca1cbb63312190a0a4d6f746f722f54656d70100018808ca1cbb6332003501412160a0752756e6e696e67100118808ca1cbb633200b7000")
	tahuData  = unhex("08808ca1cbb633120f100018808ca1cbb63350f4ffffff0f12120a0752756e6e696e6718808ca1cbb6337001120b100918808ca1cbb6335005")
)

// besideSparkplug is a rule engine that takes the plugin sparkplug for loaded.
type besideSparkplug struct{ *Engine }

func (e besideSparkplug) Start(ctx context.Context, env plugins.Env) error {
	env.Active = func(string) bool { return true }
	return e.Engine.Start(ctx, env)
}

func sparkplugDescriptor(e *Engine) plugins.Descriptor {
	d := Descriptor()
	d.New = func() plugins.Plugin { return besideSparkplug{e} }
	return d
}

func retainBirth(t testing.TB, e *engine.Engine, name, payload string, at time.Time) {
	testkit.Must(t, e.EnableRetainer(engine.RetainerOptions{}))
	testkit.Must(t, e.Retain(&engine.Message{Topic: "$sparkplug/certificates/spBv1.0/g/" + name, Payload: []byte(payload), At: at}))
}

const firstMetric = `rule.r.sql=SELECT first(spb_metrics(payload)) AS m FROM "spBv1.0/#"`

func TestCertificatesAreIgnoredWithoutThePlugin(t *testing.T) {
	b := start(t, firstMetric, "rule.r.republish.topic=out/r", "rule.r.republish.payload=${m.name}")
	retainBirth(t, b.Engine, "NBIRTH/e", tahuBirth, b.Now())
	b.pub.Publish("spBv1.0/g/NDATA/e", tahuData, false)
	b.sub.Want("out/r", "null")
}

func TestBirthCacheIsLimited(t *testing.T) {
	c, payload := birthCache{entries: map[string]parsedBirth{}}, make([]byte, 1<<20)
	for i := range 100 {
		_, err := c.get(fmt.Sprint(i), &engine.Message{Topic: fmt.Sprint(i), Payload: payload}, false)
		testkit.Must(t, err)
	}
	if c.size > maxBirthCache || len(c.entries) != 63 {
		t.Errorf("got %d entries with %d bytes", len(c.entries), c.size)
	}
}

const protobufFile = "schema_registry.schemas.p.file=internal/schema/testdata/reading.pb"

func TestDecodeRecognizesFormats(t *testing.T) {
	b := start(t, "schema_registry.schemas.p.type=protobuf", protobufFile,
		"schema_validation.v.topics=proto", "schema_validation.v.schema=p", "schema_validation.v.message_type=Reading")
	for _, c := range [][3]string{
		{"t", "\xa1\x61t\x01", `cbor {"t":1}`}, {"t", "\x81\xa1t\x01", `msgpack {"t":1}`}, {"proto", "\x10\x05", `protobuf {"celsius":0.0,"offset":-3,`},
		{"t", "\x81\x18\x2a", "cbor [42]"}, {"t", "\x81\xa2\x00\x61t\x02\x17", `cbor [{"0":"t","2":23}]`},
		{"t", `{"t":1}`, ""}, {"t", "\xff", ""}, {"t", "\xa1\x61t\x01\x02", ""},
	} {
		d, ok := b.engine().Decode(c[0], []byte(c[1]), b.Now(), Place{})
		if got := d.Format + " " + string(d.JSON); ok != (c[2] != "") || !strings.HasPrefix(got, c[2]) {
			t.Errorf("%q: got %s, %v, want %s", c[1], got, d.Err, c[2])
		}
	}
}

func TestBinaryPayloadsInTestsAndActions(t *testing.T) {
	b := start(t, "schema_registry.schemas.p.type=protobuf", protobufFile)
	for sql, want := range map[string]string{
		"payload AS v": `{"v":"\\x0D0000C03F"}`,
		"map_get('celsius', schema_decode('p', payload, 'Reading')) AS v":                 `{"v":1.5}`,
		"[schema_check('p', payload, 'Reading'), schema_check('p', 'x', 'Reading')] AS v": `{"v":[true,false]}`,
		"schema_check('typo', payload) AS v":                                              `there is no schema`,
	} {
		o, _, err := b.engine().Test(Rule{Dialect: 5, SQL: "SELECT " + sql + ` FROM "#"`}, []byte(`{"payload_hex":"0x0d 00 00 C0 3F"}`))
		if got := fmt.Sprintf("%s %s", o.Rows, o.Error); err != nil || !strings.Contains(got, want) {
			t.Errorf("%s: got %s, %v, want %s", sql, got, err, want)
		}
	}
	b.republish("r", 5, `SELECT payload AS raw FROM "in"`, "out/r")
	b.republish("whole", 5, `SELECT payload FROM "in"`, "out/whole")
	b.pub.Publish("in", "\xa1\xff", false)
	b.sub.Want("out/whole", `{"payload_base64":"of8="}`)
	b.sub.WantNothing("JSON cannot hold the payload")
	if s := b.stats("r"); len(s.Errors) != 1 || !strings.Contains(string(s.Errors[0].Input), `"payload_hex":"A1FF"`) {
		t.Errorf("got %+v", s)
	}
}

func startValidating(t *testing.T, more ...string) *bench {
	return start(t, append([]string{
		"schema_registry.schemas.s.type=json", `schema_registry.schemas.s.source={"required":["t"],"properties":{"t":{"type":"number"}}}`,
		"schema_validation.v.topics=out/checked/#", "schema_validation.v.schema=s",
	}, more...)...)
}

func TestValidationComesBeforeAllEffects(t *testing.T) {
	b := startValidating(t, `rule.copy.sql=SELECT 1 AS n FROM "out/checked/#"`, "rule.copy.log=off",
		`rule.why.sql=SELECT validation, reason FROM "$events/schema_validation_failed"`, "rule.why.republish.topic=out/why", "rule.why.republish.payload=${validation} ${reason}")
	testkit.Must(t, b.Engine.EnableRetainer(engine.RetainerOptions{}))
	var accepted atomic.Int64
	b.Engine.AddHooks("test", engine.Hooks{Accepted: func(m *engine.Message) {
		if strings.HasPrefix(m.Topic, "out/checked") {
			accepted.Add(1)
		}
	}})
	const why = "v at '/t': got string, want number"
	samples := `,"w":[` + strings.Repeat("1.5,", 12000) + "1]}" // too slow for an event loop
	for _, payload := range []string{`{"t":"x"}`, `{"t":"x"` + samples} {
		for _, qos := range []packet.QoS{1, 2} {
			if code := b.pub.PublishWithQoS("out/checked/a", payload, qos, true); code != packet.PayloadFormatInvalid {
				t.Errorf("got %v", code)
			}
			b.sub.Want("out/why", why)
		}
	}
	_, err := b.Engine.Publish(&engine.Message{Topic: "out/checked/a", Payload: []byte(`{"t":"x"}`), Retain: true})
	if !errors.Is(err, packet.PayloadFormatInvalid) {
		t.Errorf("the API got %v", err)
	}
	b.sub.Want("out/why", why)
	device := plugintest.Anonymous("device")
	device.Will = &packet.Will{Topic: "out/checked/a", Payload: []byte(`{"t":"x"}`), Retain: true}
	b.Connect(device).Close()
	b.sub.Want("out/why", why)
	b.sub.WantNothing("all messages are invalid")
	if accepted.Load() != 0 || b.stats("copy").Matched != 0 || b.Engine.RetainedOf("out/checked/a") != nil || !b.alarmed("validation_failures.v") {
		t.Errorf("%d accepted, %+v, alarms %+v", accepted.Load(), b.stats("copy"), b.Engine.Alarms().List())
	}

	for _, m := range [][2]string{{"out/checked/a", `{"t":1}`}, {"out/checked/a", `{"t":1` + samples}, {"out/checked/a", ""}, {"out/other", "text"}} {
		b.pub.Publish(m[0], m[1], true)
		b.sub.Want(m[0], m[1])
	}
	if got := b.engine().Validations(); got[0].Passed != 2 || got[0].Failed != 6 || len(got[0].Failures) != 6 || accepted.Load() != 3 {
		t.Errorf("got %+v, and %d accepted", got, accepted.Load())
	}
}

func TestAnswersToInvalidMessages(t *testing.T) {
	const reason = "the payload fails the validation v: missing property 't'"
	for name, c := range map[string]struct {
		action    string
		connect   packet.Connect
		want      packet.Ack
		delivered bool
	}{
		"MQTT 5":          {"drop", packet.Connect{Version: packet.V5}, packet.Ack{Code: packet.PayloadFormatInvalid, Reason: reason}, false},
		"no problem info": {"drop", packet.Connect{Version: packet.V5, NoProblemInfo: true}, packet.Ack{Code: packet.PayloadFormatInvalid}, false},
		"small packets":   {"drop", packet.Connect{Version: packet.V5, MaximumPacketSize: 50}, packet.Ack{Code: packet.PayloadFormatInvalid}, false},
		"MQTT 3":          {"drop", packet.Connect{Version: packet.V311}, packet.Ack{}, false},
		"disconnect":      {"disconnect", packet.Connect{Version: packet.V311}, packet.Ack{}, false},
		"ignore":          {"ignore", packet.Connect{Version: packet.V5}, packet.Ack{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := startValidating(t, "schema_validation.v.failure_action="+c.action)
			c.connect.ClientID, c.connect.CleanStart = "device", true
			device := b.Connect(&c.connect)
			testkit.Must(t, device.Send(&packet.Publish{Topic: []byte("out/checked/a"), Payload: []byte("{}"), QoS: 1, PacketID: 1}))
			if ack, ok := device.Next().(*packet.Ack); !ok || ack.Code != c.want.Code || ack.Reason != c.want.Reason {
				t.Errorf("got %+v, want %+v", ack, c.want)
			}
			if _, connected := b.Engine.Client("device"); connected == (c.action == "disconnect") {
				t.Errorf("connected is %t", connected)
			}
			if c.delivered {
				b.sub.Want("out/checked/a", "{}")
			}
			b.sub.WantNothing("the message is invalid")
		})
	}
}

// addPlugin starts another plugin on the bench's engine.
func (b *bench) addPlugin(d plugins.Descriptor) (stop func()) {
	table, err := config.NewTable(config.Core(), d.Keys)
	testkit.Must(b.t, err)
	cfg, err := config.Load(table, config.LoadOptions{})
	testkit.Must(b.t, err)
	p := d.New()
	testkit.Must(b.t, p.Start(b.t.Context(), plugins.Env{Engine: b.Engine, Config: cfg, Logger: slog.New(slog.DiscardHandler)}))
	stop = sync.OnceFunc(func() { testkit.Must(b.t, p.Stop(context.Background())) })
	b.t.Cleanup(stop)
	return stop
}

// endings complete a JSON object. The second makes its check too slow for an event loop.
var endings = []string{"}", `,"w":[` + strings.Repeat("1.5,", 12000) + "1]}"}

func TestWillsAreCheckedAtConnect(t *testing.T) {
	for refuse, want := range map[string]packet.ReasonCode{"off": packet.Success, "on": packet.PayloadFormatInvalid} {
		b := startValidating(t, "schema_validation.v.refuse_wills="+refuse)
		for _, ending := range endings {
			device := plugintest.Anonymous("device")
			device.Will = &packet.Will{Topic: "out/checked/a", Payload: []byte(`{"t":"x"` + ending)}
			if _, code := b.Login(device); code != want || !b.alarmed("invalid_wills.v") {
				t.Errorf("refuse_wills = %s: got %v, and the alarms %v", refuse, code, b.Engine.Alarms().List())
			}
			device.Will.Payload = []byte(`{"t":1` + ending)
			b.Connect(device).Close()
			b.sub.Want("out/checked/a", `{"t":1`+ending)
		}
	}
}

func TestDelayedMessagesAreCheckedOnArrival(t *testing.T) {
	b := startValidating(t)
	b.addPlugin(delayedpublish.Descriptor())
	const name = "$delayed/1/out/checked/a"
	for _, ending := range endings {
		for _, qos := range []packet.QoS{1, 2} {
			if code := b.pub.PublishWithQoS(name, `{"t":"x"`+ending, qos, false); code != packet.PayloadFormatInvalid {
				t.Errorf("got %v", code)
			}
			b.pub.PublishWithQoS(name, `{"t":1`+ending, qos, false)
			b.Pass(2 * time.Second)
			b.sub.Want("out/checked/a", `{"t":1`+ending)
		}
	}
	_, err := b.Engine.Publish(&engine.Message{Topic: name, Payload: []byte("junk")})
	if got := b.engine().Validations()[0]; !errors.Is(err, packet.PayloadFormatInvalid) || got.Passed != 4 || got.Failed != 5 || len(got.Failures) != 5 {
		t.Errorf("got %v and %+v", err, got)
	}
}

func TestSequenceOrdersAllMessages(t *testing.T) {
	b := start(t, `rule.r.sql=SELECT sequence FROM "status"`, "rule.r.republish.topic=out/r", "rule.r.republish.payload=${sequence}")
	var last int64
	for i := range 9 {
		if i%3 == 0 {
			_, err := b.Engine.Publish(&engine.Message{Topic: "status"})
			testkit.Must(t, err)
		} else {
			b.pub.Publish("status", "", false)
		}
		n, err := strconv.ParseInt(string(b.sub.Message().Payload), 10, 64)
		if err != nil || n <= last {
			t.Errorf("got %d, %v after %d", n, err, last)
		}
		last = n
	}
}

func TestUnknownSchemaIsAWarning(t *testing.T) {
	b := startValidating(t, `rule.r.sql=SELECT schema_check('typo', payload) AS a, schema_check('s', payload, 'M') AS b FROM "in"`)
	if r, _ := b.engine().Rule("r"); len(r.Warnings) != 2 || len(b.engine().Schemas()[0].Warnings) != 1 || !strings.Contains(r.Warnings[0], `"typo" does not exist`) {
		t.Errorf("got %q", r.Warnings)
	}
}

func TestSchemaFiles(t *testing.T) {
	path := testkit.WriteFile(t, filepath.Join(t.TempDir(), "s.json"), []byte("\uFEFF{\"type\":\r\n\"number\"}\r\n"))
	keys := map[string]string{
		"schema_registry.schemas.s.type": "json", "schema_registry.schemas.s.file": path, "schema_validation.v.topics": "in", "schema_validation.v.schema": "s",
	}
	b := start(t)
	b.Configure(keys)
	for key, wrong := range map[string]string{
		"schema_registry.schemas.s.file": path + ".missing", "schema_registry.schemas.s.type": "protobuf", "schema_validation.v.schema": "typo",
		"schema_validation.v.topics": `["in"]`, "schema_validation.v.message_type": "Reading",
	} {
		changed := map[string]string{key: wrong}
		for k, v := range keys {
			if k != key {
				changed[k] = v
			}
		}
		if b.TryConfigure(changed) == nil {
			t.Errorf("%s = %s is accepted", key, wrong)
		}
	}
	if !b.pub.Publish("in", `"text"`, false).Failed() || b.pub.Publish("in", "1", false).Failed() {
		t.Error("the first schema is not in effect")
	}
}

func TestMessagesWaitForADeferredWill(t *testing.T) {
	b := plugintest.StartWithStore(t, store.NewMemory(true), Descriptor(), "mqtt.allow_anonymous=true",
		`rule.r.sql=SELECT first(jq('.online', payload)) AS online FROM "status"`, "rule.r.republish.topic=out/r", "rule.r.republish.payload=${online}")
	t.Cleanup(outbox.Go(func(ctx context.Context) { _ = b.Engine.Run(ctx) })) // it ends with the context
	sub := b.Connect(plugintest.Anonymous("sub"))
	sub.Subscribe("out/#")
	device := plugintest.Anonymous("device")
	device.Will = &packet.Will{Topic: "status", Payload: []byte(`{"online":false}`)}
	c := b.Connect(device)
	for range 20 {
		c.Close()
		c = b.Connect(device)
		c.Publish("status", `{"online":true}`, false)
		sub.Want("out/r", "false")
		sub.Want("out/r", "true")
	}
}

// BenchmarkSparkplugMetrics compares a rule that yields a row for each of 20 aliased metrics with the same rule on JSON. The ratio
// must be at most 1.
func BenchmarkSparkplugMetrics(b *testing.B) {
	varint := func(dst []byte, field protowire.Number, n uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(dst, field, protowire.VarintType), n)
	}
	const now, metricsTag, floatType = 1767000000000, 2<<3 | 2, 9
	birth, data := varint(nil, 1, now), varint(nil, 1, now)
	var objects []string
	for i := range uint64(20) {
		name, value := fmt.Sprint("Line 1/Motor ", i), 20.1+float32(i)
		birth = protowire.AppendBytes(append(birth, metricsTag), varint(varint(protowire.AppendString([]byte{1<<3 | 2}, name), 2, i), 4, floatType))
		metric := protowire.AppendTag(varint(varint(nil, 2, i), 3, now), 12, protowire.Fixed32Type)
		data = protowire.AppendBytes(append(data, metricsTag), protowire.AppendFixed32(metric, math.Float32bits(value)))
		objects = append(objects, fmt.Sprintf(`{"name":%q,"timestamp":%d,"value":%v}`, name, now, value))
	}
	run := func(array, payload string) func() {
		e := new(Engine)
		broker := plugintest.Start(b, sparkplugDescriptor(e), "rule.r.sql=FOREACH "+array+` AS m DO m.name AS name, m.value AS value, m.timestamp AS at INCASE is_str(m.name) FROM "spBv1.0/#"`)
		retainBirth(b, broker.Engine, "NBIRTH/e", string(birth), broker.Now())
		retainBirth(b, broker.Engine, "DBIRTH/e/d", string(birth), broker.Now())
		m, sent := &engine.Message{Topic: "spBv1.0/g/DDATA/e/d", Payload: []byte(payload)}, int64(0)
		b.Cleanup(func() {
			if rows := e.Stats("r")["r"].Rows; rows != 20*sent {
				b.Errorf("got %d rows for %d messages", rows, sent)
			}
		})
		return func() {
			for range window {
				_, _ = broker.Engine.Publish(m) // the rows are counted
				sent++
			}
		}
	}
	ns := sideBySide(b, run("payload.metrics", `{"metrics":[`+strings.Join(objects, ",")+"]}"), run("spb_metrics(payload)", string(data)))
	b.ReportMetric(ns[0], "ns/json")
	b.ReportMetric(ns[1], "ns/sparkplug")
	b.ReportMetric(ns[1]/ns[0], "ratio")
}

// BenchmarkUnvalidatedTopics compares the cost of a message without validations and with one on other topics.
func BenchmarkUnvalidatedTopics(b *testing.B) {
	payload := string(make([]byte, 64))
	ns := sideBySide(b, forwarder(b, 100, payload), forwarder(b, 100, payload,
		"schema_registry.schemas.s.type=json", "schema_registry.schemas.s.source={}", "schema_validation.v.topics=plant/#", "schema_validation.v.schema=s"))
	b.ReportMetric(ns[0], "ns/msg-without")
	b.ReportMetric(ns[1], "ns/msg-with")
	b.ReportMetric(ns[1]/ns[0], "ratio")
}
