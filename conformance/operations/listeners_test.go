package operations

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const plantListener = "mqtt:tcp plant"

// enterPlant connects an anonymous client to the listener that these tests add.
func enterPlant(t *testing.T, n *clustertest.Node) (*testclient.Conn, error) {
	t.Helper()
	socket, err := n.DialListener(plantListener)
	testkit.Must(t, err)
	t.Cleanup(func() { socket.Close() })
	return testclient.Over(socket, packet.Connect{CleanStart: true})
}

func wantPlantRefusal(t *testing.T, want packet.ReasonCode, nodes ...*clustertest.Node) {
	t.Helper()
	for _, n := range nodes {
		if _, err := enterPlant(t, n); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", n.Name, err, want)
		}
	}
}

func wantClosed(t *testing.T, listener string, nodes ...*clustertest.Node) {
	t.Helper()
	for _, n := range nodes {
		if address := n.Running().Addr(listener); address != "" {
			t.Errorf("%s: %s is open on %s", n.Name, listener, address)
		}
	}
}

func TestListenersOfACluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		n := cl.Nodes[0].AwaitLeader()
		other := cl.Others(n)[0]
		n.WantCtl("belongs to one node", "config", "set", "listener.tcp.plant", other.Host+":2000")
		n.WantCtl(`zone "plnat" does not exist`, "config", "set", "listener.tcp.plant=2000", "listener.tcp.plant.zone=plnat")
		n.MustCtl("config", "set", "--node", other.Name, "listener.tcp.own", other.Host+":2000")
		n.WantCtl("node "+other.Name+" rejects", "config", "set", "listener.tcp.plant", "2000")
		wantClosed(t, plantListener, cl.Nodes...)
		n.MustCtl("config", "unset", "listener.tcp.own")

		n.MustCtl("config", "set", "listener.tcp.plant", "2000")
		for _, each := range cl.Nodes {
			_, err := enterPlant(t, each)
			testkit.Must(t, err)
		}
		n.WantCtl("disconnected 3 clients", "config", "set", "listener.tcp.plant.mountpoint", "plant/")
		n.AwaitCtl("listener.tcp.plant.mountpoint", "audit")

		cl.Kill(other)
		n.WantCtl(other.Name, "config", "set", "listener.tcp.plant.zone=plant", "zone.plant.allow_anonymous=false")
		cl.Start(other)
		other.AwaitProbe("/readyz", "ok")
		wantPlantRefusal(t, packet.NotAuthorized, cl.Nodes...)
		cl.AwaitServing(cl.Nodes...)
		other.MustCtl("cluster", "drain")
		wantPlantRefusal(t, packet.UseAnotherServer, other)

		n.MustCtl("config", "unset", "listener.tcp.plant", "zone.plant.allow_anonymous")
		wantClosed(t, plantListener, cl.Nodes...)
		n.WantCtl("no key has been changed", "config", "overrides")
	})
}

func TestNewNodeGetsTheAppliedListeners(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 2, clustertest.OneCopy)
		first, second := cl.Nodes[0], cl.Nodes[1]
		startAlone(cl, first, second)
		file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "cluster.yaml"), []byte(`settings:
  listener.tcp.plant.zone: plant
  listener.tcp.plant: 2000
  listener.tcp.external: off
  zone.plant.allow_anonymous: false
`))
		first.MustCtl("apply", file)
		first.MustCtl("diff", file)
		if log := first.MustCtl("audit"); strings.Count(log, "change_overrides")-strings.Count(log, "dry run of") != 1 {
			t.Errorf("the listener and its zone were not set in one request:\n%s", log)
		}
		first.MustCtl("config", "set", "listener.tcp.own", first.Host+":2001")
		joinTo(first, second)
		second.AwaitProbe("/readyz", "ok")
		wantPlantRefusal(t, packet.NotAuthorized, cl.Nodes...)
		wantClosed(t, "mqtt:tcp external", cl.Nodes...)
		wantClosed(t, "mqtt:tcp own", second)

		first.MustCtl("apply", "--prune", testkit.WriteFile(t, file, []byte("settings: {}")))
		wantClosed(t, plantListener, cl.Nodes...)
		second.Connect("device")
	})
}

func TestStoredListenerThatCannotOpenStaysClosed(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key, name = "listener.ssl.external", "mqtt:ssl external"
		dir := testkit.Certificates(t)
		cl := clustertest.Simulated.New(t, 1, key+"=8883", key+".certfile="+filepath.Join(dir, "cert.pem"), key+".keyfile="+filepath.Join(dir, "key.pem"))
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.MustCtl("config", "set", key+".verify=verify_peer", key+".cacertfile="+filepath.Join(dir, "ca.pem"))
		testkit.Must(t, os.Remove(filepath.Join(dir, "ca.pem")))
		cl.Restart(n)
		n.AwaitAlert("listener_closed.*ca.pem.*config unset " + key + ".cacertfile " + key + ".verify")
		wantClosed(t, name, n)
		n.MustCtl("config", "set", "listener.tcp.plant", "2000") // the failure does not block other listeners
		n.MustCtl("config", "unset", key+".cacertfile", key+".verify")
		n.AwaitNoAlert("listener_closed")
		if n.Running().Addr(name) == "" {
			t.Error("the listener of the file has not opened")
		}
	})
}

func TestMistakesWithClientCertificatesAreReported(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key = "listener.ssl.plant"
		dir := testkit.Certificates(t)
		caFile := filepath.Join(dir, "ca.pem")
		cl := clustertest.Simulated.StartUnreplicated(t, 2)
		n := cl.Nodes[0]
		n.WantCtl("no effect without verify", "config", "set", key+"=8884", key+".fail_if_no_peer_cert=on", key+".cacertfile="+caFile,
			key+".certfile="+filepath.Join(dir, "cert.pem"), key+".keyfile="+filepath.Join(dir, "key.pem"))
		n.WantCtl("config set "+key+".verify verify_peer", "checklist")
		n.WantCtl("until the tenant acme exists", "config", "set", key+".verify=verify_peer", key+".tenant=acme")
		n.WantCtl("session has no username", "config", "set", "zone.external.session_user_mismatch", "reject")

		testkit.WriteFile(t, caFile, testkit.NewCA(t).PEM())
		n.MustCtl("reload", "certificates")
		n.AwaitAlert("cacertfile differ.*not been reloaded")
		cl.Nodes[1].MustCtl("reload", "certificates")
		n.AwaitNoAlert("cacertfile")
	})
}

func TestWarningsBeforeDevicesAreLockedOut(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1)
		n := cl.Nodes[0]
		startAlone(cl, n)
		n.Connect("sleeper", clustertest.Persistent).Leave()
		n.AwaitCtl(`Offline sessions without a username: 1, including "sleeper"`, "checklist")
		n.WantCtl("lose their subscriptions and queued messages", "config", "set", "listener.tcp.external.mountpoint", "plant/")
		n.WantCtl("all MQTT listeners are off", "config", "set", "listener.tcp.external", "off")
		n.WantCtl("no open listener for clients", "checklist")

		expired := testkit.CATemplate("old")
		expired.NotBefore = time.Now().Add(-2 * time.Hour)
		expired.NotAfter = time.Now().Add(-time.Hour)
		ca := testkit.SelfSigned(t, expired)
		caFile, _ := ca.Write(t, t.TempDir())
		cert, key := ca.Issue(t, testkit.LeafTemplate("server")).Write(t, t.TempDir())
		n.WantCtl("a CA has expired", "config", "set", "listener.ssl.plant=8884", "listener.ssl.plant.cacertfile="+caFile,
			"listener.ssl.plant.certfile="+cert, "listener.ssl.plant.keyfile="+key)
	})
}
