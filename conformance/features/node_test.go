package features

import (
	"fmt"
	"net"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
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

// anyNode is a standalone node, or a simulated or real node of a cluster.
type anyNode interface {
	Addr(listener string) string
	DialListener(name string) (net.Conn, error)
	Target() apiclient.Target
}

// remoteControl operates a node and its first connector through the API.
type remoteControl struct {
	t        testing.TB
	api      *apiclient.Node
	nodeName string
}

func controlOf(t testing.TB, n anyNode) remoteControl {
	t.Helper()
	clients, err := n.Target().Connect()
	testkit.Must(t, err)
	name, err := clients.Name(t.Context())
	testkit.Must(t, err)
	return remoteControl{t, clients, name}
}

// broker is a standalone node with a connector.
type broker struct {
	*nodetest.Broker
	remoteControl
}

func start(t testing.TB, settings ...string) *broker {
	t.Helper()
	b := nodetest.Start(t, settings...)
	return &broker{b, remoteControl{t, b.API, b.Name()}}
}

// member is a node of a cluster with a connector.
type member struct {
	*clustertest.Node
	remoteControl
}

// startProcesses starts a real cluster, because connectors cannot use the simulated network.
func startProcesses(t *testing.T, each ...[]string) (cl *clustertest.Cluster, nodes []member) {
	t.Helper()
	cl = clustertest.Processes.StartValidated(t, each...)
	for _, n := range cl.Nodes {
		nodes = append(nodes, member{n, controlOf(t, n)})
	}
	return cl, nodes
}

// metadata returns the metadata that the node has.
func (b remoteControl) metadata() raftstore.View {
	b.t.Helper()
	resp, err := b.api.Control.Backup(b.t.Context())
	testkit.Must(b.t, err)
	defer resp.Body.Close()
	view, err := raftstore.ViewBackup(resp.Body)
	testkit.Must(b.t, err)
	return view
}

func (b remoteControl) importSession(s nodeapi.ImportSession) nodeapi.ImportTally {
	b.t.Helper()
	batch := nodeapi.ImportBatch{Sessions: []nodeapi.ImportSession{s}, Again: true} // the engine decides, not an earlier receipt
	done, err := apiclient.Fetch[nodeapi.ImportTallies](b.api.Control.ImportBatch(b.t.Context(), batch))
	testkit.Must(b.t, err)
	return done.Value["sessions"]
}

// row is what the API says of the first connector of this node.
func (b remoteControl) row() api.Connector {
	b.t.Helper()
	all, err := apiclient.Fetch[api.Connectors](b.api.Lacewing.ListConnectors(b.t.Context()))
	testkit.Must(b.t, err)
	for _, c := range all.Value.Items {
		if c.Node == b.nodeName {
			return c
		}
	}
	return api.Connector{}
}

// pollRow is row for a long wait, whose validated API calls would otherwise cost more CPU time than the connector.
func (b remoteControl) pollRow() api.Connector {
	b.t.Helper()
	time.Sleep(75 * time.Millisecond)
	return b.row()
}

func (b remoteControl) await(state api.ConnectorState) {
	b.t.Helper()
	testkit.Eventually(b.t, "the state "+string(state), func() bool { return b.row().State == state })
}

func (b remoteControl) awaitError(words string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the error "+words, func() bool {
		c := b.row()
		return c.Error != nil && strings.Contains(*c.Error, words)
	})
}

func (b remoteControl) awaitEmpty() {
	b.t.Helper()
	testkit.Eventually(b.t, "the queue is empty", func() bool { return b.pollRow().Queue == 0 })
}

func (b *broker) awaitAlarm(prefix string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the alarm "+prefix, func() bool { return strings.Contains(fmt.Sprint(b.Engine().Alarms().List()), prefix) })
}

func (b remoteControl) act(verb api.ConnectorVerb, topic string) {
	b.t.Helper()
	c := b.row()
	testkit.Must(b.t, apiclient.Do(b.api.Lacewing.ActOnConnector(b.t.Context(), c.Kind, c.Name, api.ConnectorAction{Action: verb, Topic: &topic})))
}

// numbers are the texts from first up to end.
func numbers(first, end int) (all []string) {
	for i := first; i < end; i++ {
		all = append(all, fmt.Sprint(i))
	}
	return all
}
