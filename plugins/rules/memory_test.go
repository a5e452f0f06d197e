package rules

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// validating returns the settings for a validation with a JSON Schema.
func validating(schema, filter string) []string {
	return []string{"schema_registry.schemas.s.type=json", "schema_registry.schemas.s.source=" + schema, "schema_validation.v.topics=" + filter, "schema_validation.v.schema=s"}
}

func gzipped(text string) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return out.Bytes()
}

// The rows of the first rule need the whole budget, and its message must not wait for that budget again.
func TestLargeInputsWaitForMemory(t *testing.T) {
	membudget.SetLimit(t, 64<<20)
	defer membudget.SetLimit(t, 0)
	b := start(t, validating(`{"items":{"type":"integer"}}`, "checked")...)
	b.store(Rule{Name: "unzip", SQL: `SELECT json_decode(gunzip(payload)) AS v FROM "zipped"`, Dialect: 5,
		Actions: []Action{{Type: ActionRepublish, Topic: "checked", Payload: "${v}"}}})
	zeros := "[" + strings.Repeat("0,", 100_000) + "0]"
	watcher, client := b.Connect(plugintest.Anonymous("watcher")), b.Connect(plugintest.Anonymous("client"))
	watcher.Subscribe("checked")
	for topic, payload := range map[string][]byte{"checked": []byte(zeros), "zipped": gzipped(zeros)} {
		for source, publish := range map[string]func() error{
			"client": func() error { return client.Send(&packet.Publish{Topic: []byte(topic), Payload: payload}) },
			"API": func() error {
				_, err := b.Engine.PublishStored(t.Context(), &engine.Message{Topic: topic, Payload: payload})
				return err
			},
		} {
			everything, err := membudget.Messages.Reserve(t.Context(), membudget.Size())
			testkit.Must(t, err)
			published := make(chan error, 1)
			go func() { published <- publish() }()
			testkit.Eventually(t, "the message of the "+source+" waits", func() bool {
				waiting, _ := membudget.Messages.Stats()
				return waiting == 1
			})
			_, err = b.Engine.Publish(&engine.Message{Topic: "checked", Payload: []byte(" " + zeros)}) // it may be on an event loop
			testkit.Must(t, err)
			watcher.Want("checked", " "+zeros)
			everything.Release()
			watcher.Want("checked", zeros)
			testkit.Must(t, <-published)
		}
	}

	_, err := b.Engine.PublishStored(t.Context(), &engine.Message{Topic: "zipped", Payload: gzipped("[" + strings.Repeat("[],", 200_000) + "0]")})
	testkit.Must(t, err)
	if s := b.stats("unzip"); s.Failed != 1 || !strings.Contains(fmt.Sprint(s.Errors), "a quarter of the node's memory limit") {
		t.Errorf("got %+v, want the input to be refused", s)
	}
}

// slowSchema accepts all data. Each byte 9 takes more work than a quick attempt may do, and each other byte a tenth of that.
type slowSchema struct {
	rulesql.Schema
	attempts *atomic.Int32
}

func (s slowSchema) Decode(data rulesql.Value, _ string, spend func(int)) (rulesql.Value, error) {
	s.attempts.Add(1)
	spend(30_000*len(data.Str()) + 270_000*strings.Count(data.Str(), "9"))
	return data, nil
}

func TestSlowChecksLearnToSkipTheQuickAttempt(t *testing.T) {
	for _, source := range []string{"client", "API"} {
		b := start(t, validating(`{}`, "checked")...)
		var attempts atomic.Int32
		c, client := b.engine().current.Load().checks[0], b.Connect(plugintest.Anonymous("client"))
		c.schema = slowSchema{attempts: &attempts}
		for i, step := range []struct {
			payload  string
			attempts int32
			isLong   bool
		}{
			{"111111111111", 2, true}, {"111111111111", 1, true}, {"1111", 1, false},
			{"919", 2, false}, {"1111", 1, false}, // an expensive payload does not lower the limit
		} {
			if source == "client" {
				client.Publish("checked", step.payload, false)
			} else {
				_, err := b.Engine.PublishStored(t.Context(), &engine.Message{Topic: "checked", Payload: []byte(step.payload)})
				testkit.Must(t, err)
			}
			if got, isLong := attempts.Swap(0), c.quickLimit.IsExceededBy([]byte(step.payload)); got != step.attempts || isLong != step.isLong {
				t.Errorf("%s, step %d: got %d attempts and the limit exceeded %v, want %+v", source, i, got, isLong, step)
			}
		}
	}
}

func TestWaitingInputKeepsNoValues(t *testing.T) {
	const inputs, size = 10, 3 << 20
	membudget.SetLimit(t, int64(max(runtime.GOMAXPROCS(0), 2))*8*(8<<20)) // a first attempt can decompress the text, but not decode it
	defer membudget.SetLimit(t, 0)
	b := start(t, `rule.r.sql=SELECT json_decode(gunzip(payload)) AS v FROM "zipped"`)
	payload := gzipped(`"` + strings.Repeat("x", size) + `"`)
	live := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	awaitQueue := func(length int64) {
		testkit.Eventually(t, "the inputs wait", func() bool {
			waiting, _ := membudget.Messages.Stats()
			return waiting == length
		})
	}
	// The blocker lets all first attempts queue up, and the byte keeps the second ones from beginning.
	oneByte, _ := membudget.Messages.Reserve(t.Context(), 1)
	blocker, _ := membudget.Messages.Reserve(t.Context(), membudget.Size()-4<<20)
	before := live()
	var publishers sync.WaitGroup
	for range inputs {
		publishers.Go(func() { _, _ = b.Engine.PublishStored(t.Context(), &engine.Message{Topic: "zipped", Payload: payload}) })
	}
	awaitQueue(inputs)
	_, delayed := membudget.Messages.Stats()
	blocker.Release()
	testkit.Eventually(t, "all first attempts have failed", func() bool {
		_, now := membudget.Messages.Stats()
		return now == delayed+inputs
	})
	if grown := live() - before; grown > inputs*size/2 {
		t.Errorf("the waiting inputs keep %d MB", grown>>20)
	}
	oneByte.Release()
	publishers.Wait()
	if s := b.stats("r"); s.Passed != inputs {
		t.Errorf("got %+v, want all inputs to pass", s)
	}
}
