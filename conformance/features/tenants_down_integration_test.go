//go:build integration

package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestDeletionWaitsForANodeThatIsDown(t *testing.T) {
	t.Parallel()
	settings := []string{"listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme"}
	nodes := nodetest.Cluster(t, settings, settings, settings)
	s := site{t, nodes[0], nodes[2]}
	s.ctl("created", "tenants", "add", "acme")
	s.dial(s.far, "acme", persistent("offline"), "t").Leave()
	s.dial(s.far, "acme", persistent("publisher")).Say("t", 1, "counted")
	s.load("auth_username")
	s.far.Stop()
	s.await("messages in 1 ", "tenants", "show", "acme")
	s.ctl("the usage is incomplete", "tenants", "show", "acme")
	s.await("closed tenant acme", "tenants", "delete", "acme")
	s.ctl("acme deleting", "tenants", "list")
	s.ctl("tenant acme is not exported", "export")
	s.ctl("is being deleted", "users", "add", "acme:late")
	s.ctl("is being deleted", "tenants", "add", "acme")
	s.ctl("only while every node is up", "tenants", "add", "bolt")
	testkit.Must(t, s.far.Start())
	s.await("no tenants", "tenants", "list")
	s.await("created", "tenants", "add", "acme")
}
