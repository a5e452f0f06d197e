package rules

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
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
