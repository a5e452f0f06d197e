package features

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// site is one node, or two. Subscribers connect to far, and publishers to near.
type site struct {
	t         *testing.T
	near, far *nodetest.Broker
}

// onOneAndTwoNodes runs a test on a standalone node and on a cluster. Both have the tenants acme and bolt, each with a listener of its
// name. On the listener external, an HTTP service answers a login with its password.
func onOneAndTwoNodes(t *testing.T, test func(site), settings ...string) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := r.FormValue("password")
		if !strings.HasPrefix(answer, "{") {
			answer = "ignore"
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(service.Close)
	settings = append(settings, "auth.http.auth_req="+service.URL, "auth.http.anonymous=ignore", "auth.user.anonymous=ignore", "listener.tcp.internal=127.0.0.1:0",
		"listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme", "listener.tcp.bolt=127.0.0.1:0", "listener.tcp.bolt.tenant=bolt")
	for _, nodes := range []int{1, 2} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			t.Parallel()
			s := site{t: t}
			if nodes == 1 {
				s.near = nodetest.Start(t, settings...)
				s.far = s.near
			} else {
				both := nodetest.Cluster(t, settings, settings)
				s.near, s.far = both[0], both[1]
			}
			s.ctl("created tenant acme", "tenants", "add", "acme")
			s.ctl("created tenant bolt", "tenants", "add", "bolt")
			test(s)
		})
	}
}

// row runs a part of a test, whose clients disconnect when it ends.
func (s site) row(name string, test func(site)) {
	s.t.Run(name, func(t *testing.T) { test(site{t, s.near, s.far}) })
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

// dial connects to a listener of a node, and subscribes with QoS 1.
func (s site) dial(n *nodetest.Broker, listener string, c packet.Connect, filters ...string) nodetest.Client {
	s.t.Helper()
	client := nodetest.Dial(s.t, n.Addr("mqtt:tcp "+listener), c)
	for _, f := range filters {
		testkit.Must(s.t, client.Subscribe(f, 1))
	}
	return client
}

// refused fails the test unless the far node answers a login with the code.
func (s site) refused(want packet.ReasonCode, listener string, c packet.Connect) {
	s.t.Helper()
	conn, err := testclient.Open(s.far.Addr("mqtt:tcp "+listener), c)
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
