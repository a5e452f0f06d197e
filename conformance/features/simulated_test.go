package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/openapi/openapitest"
)

// startSimulated starts a simulated cluster whose API responses are validated. The test must run in a simcluster.Bubble.
func startSimulated(t *testing.T, size int, settings ...string) *clustertest.Cluster {
	t.Helper()
	validate := openapitest.Middleware(t)
	cl := clustertest.Simulated.New(t, size, settings...)
	cl.WrapHTTP = validate
	cl.Start(cl.Nodes...)
	cl.AwaitHealthy(cl.Nodes...)
	cl.AwaitRegistry(cl.Nodes...)
	return cl
}

func memberAPI(t *testing.T, n *clustertest.Node) emqxAPI {
	return emqxAPI{t, n.Client, "http://" + n.HTTP, basic("admin", "public")}
}

// withHello replaces the whole CONNECT of a client.
func withHello(hello packet.Connect) clustertest.Option {
	return func(p *packet.Connect) { *p = hello }
}

// dialSimulated is nodetest.Dial for a simulated node.
func dialSimulated(t *testing.T, n *clustertest.Node, hello packet.Connect) nodetest.Client {
	t.Helper()
	c, err := n.Dial(hello.ClientID, withHello(hello))
	testkit.Must(t, err)
	return nodetest.NewClient(t, c)
}
