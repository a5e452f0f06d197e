package features

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestDeletionWaitsForANodeThatIsDown(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 3, "listener.tcp.acme=1884", "listener.tcp.acme.tenant=acme")
		near, far := cl.Nodes[0], cl.Nodes[2]
		far.MQTT = far.Machine.Address(1884)
		near.WantCtl("created", "tenants", "add", "acme")
		offline := dialSimulated(t, far, persistent("offline"))
		testkit.Must(t, offline.Subscribe("t", 1))
		offline.Leave()
		dialSimulated(t, far, persistent("publisher")).Say("t", 1, "counted")
		near.MustCtl("plugins", "load", "auth_username")
		testkit.Must(t, cl.Stop(far))
		near.AwaitCtl("messages in 1 ", "tenants", "show", "acme")
		near.WantCtl("the result is incomplete", "tenants", "show", "acme")
		near.AwaitCtl("closed tenant acme", "tenants", "delete", "acme")
		near.WantCtl("acme deleting", "tenants", "list")
		near.WantCtl("tenant acme is not exported", "export")
		near.WantCtl("is being deleted", "users", "add", "acme:late", "secret")
		near.WantCtl("is being deleted", "tenants", "add", "acme")
		near.WantCtl("only while every node is up", "tenants", "add", "bolt")
		cl.Start(far)
		near.AwaitCtl("no tenants", "tenants", "list")
		near.AwaitCtl("created", "tenants", "add", "acme")
	})
}
