package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/tidwall/gjson"
)

// discard is a connection whose output goes nowhere.
type discard struct{}

func (discard) Write(bufs [][]byte) (n int, _ error) {
	for _, b := range bufs {
		n += len(b)
	}
	return n, nil
}
func (discard) Resume() {}
func (discard) Close()  {}

const window = 32 // messages per read

// forwarder returns a function that passes one read of QoS 0 messages from a publisher to a subscriber. It uses the
// engine alone, without sockets, which would hide the cost of rules.
func forwarder(b *testing.B, topics int, payload string, settings ...string) func() {
	return forwarderWith(b, Descriptor(), topics, payload, settings...)
}

func forwarderWith(b *testing.B, d plugins.Descriptor, topics int, payload string, settings ...string) func() {
	e := plugintest.Start(b, d, append(settings, "mqtt.allow_anonymous=true")...).Engine
	l, err := e.AddListener(engine.ListenerOptions{Name: "bench", Protocol: "mqtt:bench"})
	testkit.Must(b, err)
	batch := e.NewBatch()
	connect := func(id string) *engine.Conn {
		c, err := l.Accept(engine.ConnInfo{}, discard{})
		testkit.Must(b, err)
		c.Feed(batch, (&packet.Connect{Version: packet.V311, CleanStart: true, ClientID: id}).Append(nil, 0))
		batch.Flush()
		return c
	}
	subscribe := &packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "sensors/+/temp"}}}
	connect("subscriber").Feed(batch, subscribe.Append(nil, packet.V311))
	publisher, reads := connect("publisher"), make([][]byte, max(topics/window, 1))
	for i := range len(reads) * window {
		m := packet.Publish{Topic: fmt.Appendf(nil, "sensors/%d/temp", i%topics), Payload: []byte(payload)}
		reads[i/window] = m.Append(reads[i/window], packet.V311)
	}
	n := 0
	b.Cleanup(func() {
		if sent := e.Metrics()[engine.MessagesSent]; sent != int64(n*window) {
			b.Errorf("%d of %d messages were forwarded", sent, n*window)
		}
	})
	return func() {
		publisher.Feed(batch, reads[n%len(reads)])
		batch.Flush()
		n++
	}
}

// sideBySide runs the functions in turns, so that a busy machine affects all alike, and returns the median nanoseconds
// per message of each. A call of a function handles one window.
func sideBySide(b *testing.B, fs ...func()) []float64 {
	const calls = 4 // few, so that most samples fit between two preemptions
	times := make([][]time.Duration, len(fs))
	for b.Loop() {
		for i, f := range fs {
			start := time.Now()
			for range calls {
				f()
			}
			times[i] = append(times[i], time.Since(start))
		}
	}
	b.ReportMetric(0, "ns/op")
	var medians []float64
	for _, list := range times {
		slices.Sort(list)
		medians = append(medians, float64(list[len(list)/2])/(calls*window))
	}
	return medians
}

// BenchmarkOtherTopics compares the cost of a message without rules and with 1,000 rules on other topics. The ratio must
// be at most 1.1. With 100,000 topics, nearly every message misses the engine's topic cache.
func BenchmarkOtherTopics(b *testing.B) {
	var rules []string
	for i := range 1000 {
		filter := []string{"plant/%d/#", "plant/+/line%d", "plant/%d/state", "other%d/+"}[i%4]
		rules = append(rules, fmt.Sprintf(`rule.r%d.sql=SELECT payload.a FROM "`+filter+`"`, i, i))
	}
	for _, topics := range []int{1, 100, 100000} {
		b.Run(fmt.Sprint(topics, " topics"), func(b *testing.B) {
			payload := string(make([]byte, 64))
			ns := sideBySide(b, forwarder(b, topics, payload), forwarder(b, topics, payload, rules...))
			b.ReportMetric(ns[0], "ns/msg-without")
			b.ReportMetric(ns[1], "ns/msg-with")
			b.ReportMetric(ns[1]/ns[0], "ratio")
		})
	}
}

// reading has 200 bytes.
const reading = `{"device":"pump-0042","site":"plant-north","ts":1708675000123,"temp":21.5,"unit":"C","battery":87,` +
	`"rssi":-71,"fw":"2.4.1","position":{"lat":52.52,"lon":13.405},"humidity":48,"status":"ok","seq":18042}`

// BenchmarkTwoFields compares what a matching rule adds to a message with a bare extraction of the same two fields. The
// ratio must be below 3. The rule also checks that the whole payload is valid JSON, which gjson does not.
func BenchmarkTwoFields(b *testing.B) {
	bare := func() {
		for range window {
			if gjson.Get(reading, "temp").Float() != 21.5 || gjson.Get(reading, "humidity").Int() != 48 {
				b.Fatal("wrong values")
			}
		}
	}
	const rule = `rule.r.sql=SELECT payload.temp AS temp, payload.humidity AS humidity FROM "sensors/#"`
	ns := sideBySide(b, bare, forwarder(b, 1, reading), forwarder(b, 1, reading, rule))
	b.ReportMetric(ns[0], "ns/gjson")
	b.ReportMetric(ns[2]-ns[1], "ns/rule")
	b.ReportMetric((ns[2]-ns[1])/ns[0], "ratio")
}

// batchOfReadings has about 10 KB.
var batchOfReadings = `{"temp":21.5,"device":"pump-0042","rows":[` + strings.Repeat(`{"t": 1798282402, "v": 0.37, "q": "good"}, `, 219) + `{"t":1,"v":1}]}`

// BenchmarkRatioOfSchemas compares a validation with a rule that reads the same fields. The ratio should be at most 3 for a schema
// with one field, and 1.5 for one that describes all rows.
func BenchmarkRatioOfSchemas(b *testing.B) {
	const (
		small   = `{"type":"object","required":["temp"],"properties":{"temp":{"type":"number"}}}`
		row     = `{"type":"object","required":["t","v"],"properties":{"t":{"type":"integer"},"v":{"type":"number","minimum":0,"maximum":100},"q":{"enum":["good","bad"]}}}`
		full    = `{"type":"object","required":["temp","device"],"properties":{"temp":{"type":"number"},"device":{"type":"string"},"rows":{"type":"array","items":` + row + `}}}`
		where   = `rule.r.sql=SELECT topic FROM "sensors/#" WHERE payload.temp > 90`
		forEach = `rule.r.sql=FOREACH payload.rows DO item.t AS t, item.v AS v, item.q AS q FROM "sensors/#"`
	)
	compare := func(name string, sender func(settings ...string) func(), schema, rule string) {
		b.Run(name, func(b *testing.B) {
			ns := sideBySide(b, sender(validating(schema, "sensors/#")...), sender(rule))
			b.ReportMetric(ns[0], "ns/msg")
			b.ReportMetric(ns[0]/ns[1], "ratio")
		})
	}
	compare("200 bytes", func(settings ...string) func() { return forwarder(b, 1, reading, settings...) }, small, where)
	compare("10 KB", func(settings ...string) func() { return forwarder(b, 1, batchOfReadings, settings...) }, small, where)
	// On a busy machine, a connection would offload this check, which a forwarder cannot follow.
	compare("10 KB in full", func(settings ...string) func() {
		e, m := plugintest.Start(b, Descriptor(), settings...).Engine, &engine.Message{Topic: "sensors/1", Payload: []byte(batchOfReadings)}
		return func() {
			for range window {
				_, err := e.Publish(m)
				testkit.Must(b, err)
			}
		}
	}, full, forEach)
}

// BenchmarkRatioOfLuaJSON compares a script that adds a field to a payload with a rule that does so. The ratio must be at most 4.
func BenchmarkRatioOfLuaJSON(b *testing.B) {
	const script = `local json = require "json"
		function on_message_publish(clientid, username, topic, payload, qos, retain)
			local reading = json.decode(payload)
			reading.line = 7
			return topic, json.encode(reading), qos, retain
		end
		function register_hook() return "on_message_publish" end`
	dir := b.TempDir()
	testkit.Must(b, os.Mkdir(filepath.Join(dir, "scripts"), 0o700))
	testkit.Must(b, os.WriteFile(filepath.Join(dir, "scripts", "add.lua"), []byte(script), 0o600))
	for name, payload := range map[string]string{"200 bytes": reading, "10 KB": batchOfReadings} {
		b.Run(name, func(b *testing.B) {
			ns := sideBySide(b, forwarderWith(b, luahook.Descriptor(), 1, payload, "node.data_dir="+dir, "lua_hook.on_error=reject"), forwarder(b, 1, payload,
				`rule.r.sql=SELECT map_put('line', 7, json_decode(payload)) AS v FROM "sensors/#"`, "rule.r.republish.topic=out", "rule.r.republish.payload=${v}"))
			b.ReportMetric(ns[0], "ns/msg")
			b.ReportMetric(ns[0]/ns[1], "ratio")
		})
	}
}
