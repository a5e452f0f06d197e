package features

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// site is one node, or two. Subscribers connect to far, and publishers to near.
type site struct {
	t         testing.TB
	near, far anyNode
}

// standalone returns the node of a site that is no cluster.
func (s site) standalone() *nodetest.Broker { return s.near.(*nodetest.Broker) }

// onOneAndTwoNodes runs a test on a standalone node and on a cluster. Both have the tenants acme and bolt, each with a listener of its
// name.
func onOneAndTwoNodes(t *testing.T, kind clustertest.Kind, test func(site), settings ...string) {
	settings = append(settings, "auth.user.anonymous=ignore", "mqtt.allow_anonymous=true", "listener.tcp.internal=127.0.0.1:0", "zone.internal.enable_acl=off",
		"listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme", "listener.tcp.bolt=127.0.0.1:0", "listener.tcp.bolt.tenant=bolt")
	withTenants := func(s site) {
		s.ctl("created tenant acme", "tenants", "add", "acme")
		s.ctl("created tenant bolt", "tenants", "add", "bolt")
		test(s)
	}
	t.Run("one node", func(t *testing.T) {
		b := nodetest.Start(t, settings...)
		withTenants(site{t, b, b})
	})
	onCluster := func(t *testing.T) {
		both := kind.StartValidated(t, settings, settings).Nodes
		withTenants(site{t, both[0], both[1]})
	}
	if kind == clustertest.Simulated {
		simcluster.RunBubble(t, "two nodes", onCluster)
	} else {
		t.Run("two nodes", onCluster)
	}
}

// row runs a part of a test, whose clients disconnect when it ends. It is no subtest, because a bubble cannot have any.
func (s site) row(name string, test func(site)) {
	s.t.Log(name)
	part := &testPart{TB: s.t}
	defer part.end()
	test(site{part, s.near, s.far})
}

// A testPart is a part of a test that has its own cleanup.
type testPart struct {
	testing.TB
	cleanups []func()
}

func (p *testPart) Cleanup(f func()) { p.cleanups = append(p.cleanups, f) }

func (p *testPart) end() {
	for _, f := range slices.Backward(p.cleanups) {
		f()
	}
}

// try returns the output or the error of lacewing ctl on the near node. Every password is "secret".
func (s site) try(args ...string) string {
	return ctlOutput(s.t, s.near, args...)
}

func (s site) check(want string, args ...string) error {
	if got := strings.Join(strings.Fields(s.try(args...)), " "); !strings.Contains(got, want) {
		return fmt.Errorf("ctl %q: got %q, want %q", args, got, want)
	}
	return nil
}

// ctl fails the test unless the output of a command contains want.
func (s site) ctl(want string, args ...string) {
	s.t.Helper()
	testkit.Must(s.t, s.check(want, args...))
}

// await repeats a command until its output contains want.
func (s site) await(want string, args ...string) {
	s.t.Helper()
	testkit.Retry(s.t, func() error { return s.check(want, args...) })
}

func (s site) load(plugins ...string) {
	s.t.Helper()
	for _, name := range plugins {
		s.ctl("loaded", "plugins", "load", name, "--all-nodes")
	}
}

func hello(id string) packet.Connect { return packet.Connect{ClientID: id, CleanStart: true} }

func persistent(id string) packet.Connect { return packet.Connect{ClientID: id, SessionExpiry: 3600} }

func login(id, username, password string) packet.Connect {
	c := hello(id)
	c.Username, c.HasUsername, c.Password, c.HasPassword = username, true, []byte(password), true
	return c
}

func (s site) logIn(n anyNode, listener string, c packet.Connect) (*testclient.Conn, error) {
	s.t.Helper()
	socket, err := n.DialListener("mqtt:tcp " + listener)
	testkit.Must(s.t, err)
	return testclient.Over(socket, c)
}

// dial connects to a listener of a node, and subscribes with QoS 1.
func (s site) dial(n anyNode, listener string, c packet.Connect, filters ...string) nodetest.Client {
	s.t.Helper()
	conn, err := s.logIn(n, listener, c)
	testkit.Must(s.t, err)
	client := nodetest.NewClient(s.t, testclient.Run(conn, c.KeepAlive))
	for _, f := range filters {
		testkit.Must(s.t, client.Subscribe(f, 1))
	}
	return client
}

// refused fails the test unless the far node answers a login with the code.
func (s site) refused(want packet.ReasonCode, listener string, c packet.Connect) {
	s.t.Helper()
	conn, err := s.logIn(s.far, listener, c)
	if err == nil {
		conn.Close()
	}
	if !errors.Is(err, want) {
		s.t.Fatalf("login of %q as %q: got %v, want %v", c.ClientID, c.Username, err, want)
	}
}

// quiet fails the test if a client of the tenant, which has subscribed to "end", has received anything else. The marker takes the
// same path as the messages before it.
func (s site) quiet(tenant string, c nodetest.Client) {
	s.t.Helper()
	s.dial(s.near, tenant, hello("marker")).Say("end", 1, "end")
	c.Want("end", 1, "end")
}
