package features

import (
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // nodes allocate much at each start, and keep little
	m.Run()
}

type client = nodetest.Client

var (
	connect = nodetest.Connect
	bridge  = bridgetest.Settings
)

// broker is a node with a connector.
type broker struct {
	*nodetest.Broker
	t testing.TB
}

func start(t testing.TB, settings ...string) *broker {
	t.Helper()
	return &broker{nodetest.Start(t, settings...), t}
}

func cluster(t testing.TB, each ...[]string) (nodes []*broker) {
	t.Helper()
	for _, b := range nodetest.Cluster(t, each...) {
		nodes = append(nodes, &broker{b, t})
	}
	return nodes
}

// row is what the API says of the first connector of this node.
func (b *broker) row() api.Connector {
	b.t.Helper()
	all, err := apiclient.Fetch[api.Connectors](b.API.Lacewing.ListConnectors(b.t.Context()))
	testkit.Must(b.t, err)
	for _, c := range all.Value.Items {
		if c.Node == b.Name() {
			return c
		}
	}
	return api.Connector{}
}

// pollRow is row for a long wait, whose validated API calls would otherwise cost more CPU time than the connector.
func (b *broker) pollRow() api.Connector {
	b.t.Helper()
	time.Sleep(75 * time.Millisecond)
	return b.row()
}

func (b *broker) await(state api.ConnectorState) {
	b.t.Helper()
	testkit.Eventually(b.t, "the state "+string(state), func() bool { return b.row().State == state })
}

func (b *broker) awaitError(words string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the error "+words, func() bool {
		c := b.row()
		return c.Error != nil && strings.Contains(*c.Error, words)
	})
}

func (b *broker) awaitEmpty() {
	b.t.Helper()
	testkit.Eventually(b.t, "the queue is empty", func() bool { return b.pollRow().Queue == 0 })
}

func (b *broker) awaitAlarm(prefix string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the alarm "+prefix, func() bool { return strings.Contains(fmt.Sprint(b.Engine().Alarms().List()), prefix) })
}

func (b *broker) act(verb api.ConnectorVerb, topic string) {
	b.t.Helper()
	c := b.row()
	testkit.Must(b.t, apiclient.Do(b.API.Lacewing.ActOnConnector(b.t.Context(), c.Kind, c.Name, api.ConnectorAction{Action: verb, Topic: &topic})))
}

// numbers are the texts from first up to end.
func numbers(first, end int) (all []string) {
	for i := first; i < end; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}
