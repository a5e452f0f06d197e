package rules

import (
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// The hook holds the broadcast up until Send has returned, so the test would hang if the rule ran on its publisher's goroutine.
func TestRepublishedBroadcastIsOffloaded(t *testing.T) {
	const devices = 5000
	b := start(t)
	for i := range devices {
		id := fmt.Sprint("device", i)
		b.Connect(plugintest.Anonymous(id))
		testkit.Must(t, b.Engine.Subscribe(id, engine.Subscription{Filter: "fleet/all"}))
	}
	sent := make(chan struct{})
	b.Engine.AddHooks("test", engine.Hooks{Accepted: func(m *engine.Message) {
		if m.Topic == "fleet/all" {
			<-sent
		}
	}})
	b.republish("r", 5, `SELECT payload FROM "in"`, "fleet/${payload}")
	testkit.Must(t, b.pub.Client.Send(&packet.Publish{Topic: []byte("in"), Payload: []byte("all")}))
	close(sent)
	testkit.Eventually(t, "the deliveries", func() bool { return b.Engine.Metrics()[engine.MessagesSent] == devices })
}
