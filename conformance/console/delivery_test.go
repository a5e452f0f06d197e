//go:build integration

package console

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestDeadLetters(t *testing.T) {
	t.Parallel()
	programs(t)
	url := endpoint(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"cluster.listen": "off", "plugins.loaded": "management,dashboard,web_hook", "stream.readings.filters": "readings/#",
		"web.hook.api.url": url, "web.hook.rule.message.publish.1": `{"action":"on_message_publish","topic":"alarms/#"}`,
		"sink.archive.type": "http", "sink.archive.url": url,
	}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "letters"}, func(string) {})
}

func TestDelivery(t *testing.T) {
	t.Parallel()
	programs(t)
	url := endpoint(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"cluster.listen": "off", "plugins.loaded": "management,dashboard,web_hook", "stream.readings.filters": "readings/#",
		"web.hook.api.url": url, "web.hook.rule.message.publish.1": `{"action":"on_message_publish","topic":"alarms/#"}`,
		"sink.archive.type": "http", "sink.archive.url": url, "sink.down.type": "http", "sink.down.url": "http://" + testkit.Address(t),
	}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "delivery"}, func(string) {})
}
