package operations

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// secure requires passwords, and adds the users valid and revoked.
func secure(n *clustertest.Node) {
	n.MustCtl("config", "set", "mqtt.allow_anonymous", "false")
	n.MustCtl("plugins", "load", "auth_username")
	n.MustCtl("users", "add", "valid", "secret")
	n.MustCtl("users", "add", "revoked", "secret")
}

func wantLogin(t *testing.T, n *clustertest.Node, user string, want packet.ReasonCode) {
	t.Helper()
	c, err := n.Dial(user, func(p *packet.Connect) {
		p.Username, p.Password, p.HasUsername, p.HasPassword = user, []byte("secret"), true, true
	})
	if err == nil {
		c.Leave()
	}
	if (err == nil) != (want == packet.Success) || (err != nil && !errors.Is(err, want)) {
		t.Errorf("%s on %s: got %v, want %v", user, n.Name, err, want)
	}
}

func TestMembershipDecidesWhoGetsIn(t *testing.T) {
	type step func(t *testing.T, cl *clustertest.Cluster, n *clustertest.Node)
	run := func(args ...string) step {
		return func(_ *testing.T, _ *clustertest.Cluster, n *clustertest.Node) { n.MustCtl(args...) }
	}
	leave, standalone := run("cluster", "leave"), run("cluster", "standalone")
	rejoin := func(_ *testing.T, cl *clustertest.Cluster, n *clustertest.Node) { joinTo(cl.Nodes[0], n) }
	cutOff := func(_ *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
		cl.Site.SetPaths(n.Machine, simnet.Path{Cut: true})
	}
	restart := func(_ *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
		cl.Kill(n)
		cl.Start(n)
	}
	wipe := func(_ *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
		cl.Destroy(n)
		cl.Start(n)
	}
	remove := func(_ *testing.T, cl *clustertest.Cluster, n *clustertest.Node) {
		cl.Kill(n)
		cl.Nodes[0].AwaitCtl("removed "+n.Name, "cluster", "force-leave", n.Name)
		cl.Start(n)
	}
	type result struct {
		valid, revoked packet.ReasonCode
		read, secrets  int // HTTP statuses
	}
	results := map[string]result{
		"serving":  {packet.Success, packet.NotAuthorized, 200, 200},
		"isolated": {packet.Success, packet.ServerUnavailable, 200, 503},
		"draining": {packet.UseAnotherServer, packet.UseAnotherServer, 200, 200},
		"retired":  {packet.ServerUnavailable, packet.ServerUnavailable, 503, 503},
	}
	for name, c := range map[string]struct {
		steps []step
		state string
	}{
		"cut off":                {[]step{cutOff}, "isolated"},
		"drained":                {[]step{run("cluster", "drain")}, "draining"},
		"left":                   {[]step{leave, restart}, "retired"},
		"left and joined":        {[]step{leave, rejoin}, "serving"},
		"left and standalone":    {[]step{leave, standalone, restart}, "serving"},
		"removed":                {[]step{remove, cutOff, restart}, "retired"},
		"removed and standalone": {[]step{remove, standalone}, "serving"},
		"wiped":                  {[]step{wipe}, "serving"},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 3)
			first, n, want := cl.Nodes[0], cl.Nodes[2], results[c.state]
			startAlone(cl, cl.Nodes...)
			secure(first)
			joinTo(first, cl.Others(first)...)
			cl.AwaitHealthy(cl.Nodes...)
			first.MustCtl("users", "delete", "revoked")
			for _, do := range c.steps {
				do(t, cl, n)
				time.Sleep(30 * time.Second) // simulated
			}
			n.WantCtl(`"`+c.state+`"`, "status", "--json")
			wantLogin(t, n, "valid", want.valid)
			wantLogin(t, n, "revoked", want.revoked)
			for path, status := range map[string]int{"/api/v3/banned": want.read, "/api/node/backup": want.secrets, "/api/v3/nodes/" + n.Name + "/metrics": 200} {
				if r, err := n.Call("GET", path, nil); err != nil || r.Status != status {
					t.Errorf("%s: got %d %s (%v), want %d", path, r.Status, r.Body, err, status)
				}
			}
			if n.IsReady() != (c.state == "serving") {
				t.Errorf("the readiness does not match the state %s", c.state)
			}
		})
	}
}

func TestAnonymousLoginsEnd(t *testing.T) {
	for name, act := range map[string]func(t *testing.T, secured, open *clustertest.Node){
		"setting": func(_ *testing.T, _, open *clustertest.Node) {
			open.MustCtl("config", "set", "mqtt.allow_anonymous", "false")
		},
		"restore": func(t *testing.T, secured, open *clustertest.Node) {
			secured.MustCtl("config", "unset", "mqtt.allow_anonymous")
			file := filepath.Join(t.TempDir(), "backup")
			secured.MustCtl("backup", file)
			open.MustCtl("restore", file)
		},
		"join": func(t *testing.T, secured, open *clustertest.Node) {
			open.WantCtl("deletes its retained", "cluster", "join", secured.Settings["cluster.listen"])
			joinTo(secured, open)
			if n := open.Machine.Engine.Load().Contents().Retained; n != 0 {
				t.Errorf("%d retained messages of an anonymous client have entered the cluster", n)
			}
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl := clustertest.Simulated.New(t, 2)
			if name == "join" { // the messages of local clients may enter a cluster
				cl.Nodes[1].Set("mqtt.allow_anonymous=true")
			}
			startAlone(cl, cl.Nodes...)
			secure(cl.Nodes[0])
			c := cl.Nodes[1].Connect("anonymous")
			testkit.Must(t, c.Publish("dev/cmd", 1, true, "stop"))
			act(t, cl.Nodes[0], cl.Nodes[1])
			testkit.Eventually(t, "the client is disconnected", func() bool {
				_, ended := clustertest.DisconnectReason(c)
				return ended
			})
		})
	}
}

// A node that returns just after its removal can still receive it from the leader. Discovery must not take it for a new node.
func TestDiscoveryDoesNotUndoRemoval(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartUnreplicated(t, 3)
		leader := cl.Nodes[0].AwaitLeader()
		n := cl.Others(leader)[0]
		cl.Site.SetPaths(n.Machine, simnet.Path{Cut: true})
		leader.AwaitCtl("removed "+n.Name, "cluster", "force-leave", n.Name)
		cl.Site.SetPaths(n.Machine, simnet.Path{})
		time.Sleep(30 * time.Second) // simulated
		n.WantCtl(`"retired"`, "status", "--json")
		cl.AwaitMembers(2, cl.Others(n)...)
	})
}
