package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// This file tests what the operator of two servers and a tiebreaker sees, and follows docs/guides/two-servers.md.

func readChecklist(t *testing.T, n *clustertest.Node) (list lacewing.Checklist) {
	t.Helper()
	testkit.Must(t, n.Get("/api/lacewing/v1/checklist", &list))
	return list
}

// No alert or alarm may appear, and no item of the checklist may find fault with the tiebreaker unless it does so with the servers too.
func TestNothingComplainsOfATiebreaker(t *testing.T) {
	dir, ca := testkit.Certificates(t), testkit.NewCA(t)
	mutualTLS := []string{
		"listener.tcp.external=off", "listener.ssl.external=8883", "listener.ssl.external.verify=verify_peer",
		"listener.ssl.external.certfile=" + filepath.Join(dir, "cert.pem"), "listener.ssl.external.keyfile=" + filepath.Join(dir, "key.pem"),
		"listener.ssl.external.cacertfile=" + testkit.WriteFile(t, filepath.Join(dir, "clients.pem"), ca.PEM()),
		"listener.ssl.external.crlfile=" + testkit.WriteFile(t, filepath.Join(dir, "crl.pem"), ca.CRL(t, time.Now())),
	}
	for name, c := range map[string]struct {
		all, servers, tiebreaker []string
		commands                 [][]string // for the first server
	}{
		"defaults":                          {},
		"the same file with TLS":            {all: mutualTLS},
		"TLS only on the servers":           {servers: mutualTLS},
		"default listeners on the servers":  {servers: []string{"listener.tcp.external="}, tiebreaker: []string{"listener.tcp.external=off"}},
		"default listeners on a tiebreaker": {servers: []string{"listener.tcp.external=off", "listener.tcp.plant=2000"}, tiebreaker: []string{"listener.tcp.external="}},
		"gateways and authentication":       {all: []string{"plugins.loaded=dashboard,management,retainer,auth_username,stomp", "mqtt.allow_anonymous=false"}},
		"a small store":                     {tiebreaker: []string{"store.max_bytes=64MB"}},
		"changes at runtime": {commands: [][]string{
			{"config", "set", "listener.tcp.plant=2000", "listener.tcp.external=off"}, {"plugins", "load", "auth_username", "--all-nodes"},
			{"streams", "add", "readings", "sensors/#"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simcluster.Bubble(t, func(t *testing.T) {
				cl := clustertest.Simulated.New(t, 3, c.all...)
				server, tiebreaker := cl.Nodes[0], cl.Nodes[2]
				server.Set(c.servers...)
				cl.Nodes[1].Set(c.servers...)
				tiebreaker.Set(append(c.tiebreaker, clustertest.Tiebreaker)...)
				tiebreaker.Machine.Disk.Size.Store(2 << 30)
				cl.Start(cl.Nodes...)
				cl.AwaitCopies(3, cl.Nodes...)
				cl.AwaitHealthy(cl.Nodes...)
				for _, command := range c.commands {
					server.MustCtl(command...)
				}
				time.Sleep(45 * time.Second) // simulated; longer than the delays of the alarms that compare nodes
				for _, n := range cl.Nodes {
					n.WantCtl("ready", "health")
					for _, a := range n.Running().Engine().Alarms().List() {
						t.Errorf("%s has the alarm %s: %s", n.Name, a.ID, a.Summary)
					}
				}
				if alerts, err := tiebreaker.Alerts(); alerts != "" || err != nil {
					t.Errorf("got the alerts %q, %v", alerts, err)
				}
				if list := server.MustCtl("listeners"); strings.Contains(list, "not open") {
					t.Errorf("a listener appears to have failed:\n%s", list)
				}
				if tiebreaker.HasLogged("the node is a tiebreaker, which serves no clients") {
					t.Error("the tiebreaker has logged that it is not ready")
				}
				for _, item := range readChecklist(t, tiebreaker).Items {
					mustPass := slices.Contains([]string{"cluster_size", "same_access", "replication", "failover", "serving", "alerts"}, item.Id)
					for _, f := range item.Findings {
						if mustPass || slices.Equal(f.Nodes, []string{tiebreaker.Name}) && item.Id != "disk" { // that item measures the real disk
							t.Errorf("the item %s has the finding %+v", item.Id, f)
						}
					}
				}
			})
		})
	}
}

func TestOperatorSeesTheTiebreaker(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		first, second, tiebreaker := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		wantRole := func(state string) {
			t.Helper()
			first.AwaitCtl(",tiebreaker "+state, "cluster", "status")
			var nodes lacewing.Nodes
			testkit.Must(t, first.Get("/api/lacewing/v1/nodes", &nodes))
			for _, n := range nodes.Items {
				if n.Tiebreaker != (n.Node == tiebreaker.Name) {
					t.Errorf("the API lists %+v", n)
				}
			}
		}
		wantRole("running")
		tiebreaker.AwaitProbe("/readyz", "the node is a tiebreaker")
		for _, n := range cl.Nodes {
			n.AwaitProbe("/readyz/role", "ok")
			n.AwaitCtl("it is safe to stop", "cluster", "safe-to-stop")
		}

		// The tiebreaker is no place for clients.
		second.MustCall("POST", "/api/node/cluster/drain", nil)
		first.WantCtl("Only 0 of the 2 nodes would serve clients", "cluster", "safe-to-stop") // before a heartbeat has told it
		first.WantCtl("no other node serves clients ("+second.Name+" is draining, "+tiebreaker.Name+" is a tiebreaker)", "cluster", "drain")
		second.AwaitCtl("it is safe to stop", "cluster", "safe-to-stop")
		first.MustCtl("cluster", "drain", "--force")
		tiebreaker.AwaitAlert("no_serving_node")
		tiebreaker.MustCtl("cluster", "drain")
		wantRole("draining")
		tiebreaker.WantCtl("it accepts no clients", "cluster", "drain", "--stop")
		first.MustCtl("cluster", "drain", "--stop")
		second.MustCtl("cluster", "drain", "--stop")

		cl.Kill(tiebreaker)
		wantRole("down")
		first.AwaitAlert("node_away.*It is the tiebreaker and has no clients, but the cluster cannot lose a server now")
		first.WantCtl("it is not safe to stop", "cluster", "safe-to-stop")
		cl.Start(tiebreaker)
		cl.AwaitHealthy(cl.Nodes...)

		cl.Kill(first, second)
		time.Sleep(10 * time.Second) // simulated; a server would hold out for a minute
		tiebreaker.WantCtl("the tiebreaker has no contact with a leader", "health")
		if _, err := tiebreaker.Dial("device"); err == nil {
			t.Error("the tiebreaker has admitted a client")
		}
	})
}

// The console shows the worst state that a connector has on any node.
func TestBridgeIsOnStandbyOnATiebreaker(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4)
		members, tiebreaker, remote := cl.Nodes[:3], cl.Nodes[2], cl.Nodes[3]
		cl.SetSeeds(members...)
		remote.Set("mqtt.allow_anonymous=true") // its clients are other nodes
		startAlone(cl, remote)
		tiebreaker.Set(clustertest.Tiebreaker)
		cl.Start(members...)
		cl.AwaitHealthy(members...)
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#")
		tiebreaker.AwaitCtl("running", "bridges", "list")
		tiebreaker.WantCtl(tiebreaker.Name+" standby", "bridges", "list")
		tiebreaker.AwaitCtl("passed alerts", "checklist")
	})
}

func TestTiebreakerWithoutServersIsUnhealthy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 1, clustertest.Tiebreaker)
		cl.Start(cl.Nodes...)
		cl.Nodes[0].AwaitCtl("its cluster has no server", "health")
	})
}

func TestAlertAboutATiebreakerThatIsBehind(t *testing.T) {
	const alert = "under_replicated.*The tiebreaker n3@10.0.0.3 has fallen behind, so the cluster cannot lose a server now"
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		server, tiebreaker := cl.Nodes[0], cl.Nodes[2]
		sessions := cl.NewOfflineSessions(server, "news", 1)
		tiebreaker.Machine.Disk.Stalled.Store(true)
		sessions.Publish(server, 5)
		server.AwaitAlert(alert)
		server.WantCtl("it is not safe to stop", "cluster", "safe-to-stop")
		tiebreaker.Machine.Disk.Stalled.Store(false)
		server.AwaitNoAlert("under_replicated")
		server.AwaitCtl("it is safe to stop", "cluster", "safe-to-stop")
	})
}

func TestAlertsAboutABrokenLinkToTheTiebreaker(t *testing.T) {
	for i, name := range []string{"from the leader", "from the follower"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, tiebreaker := startPairAndTiebreaker(t)
			server := []*clustertest.Node{first, second}[i]
			sessions := cl.NewOfflineSessions(server, "news", 1)
			cutBetween(cl, server, tiebreaker, simnet.Path{Cut: true})
			sessions.Publish(server, 5)
			time.Sleep(45 * time.Second) // simulated
			for _, n := range cl.Nodes {
				n.AwaitAlert("under_replicated.*The tiebreaker " + tiebreaker.Name + " has no link to " + server.Name)
				if alerts, _ := n.Alerts(); strings.Contains(alerts, "force-leave") || strings.Contains(alerts, "fallen behind") {
					t.Errorf("%s has the alerts %s", n.Name, alerts)
				}
				expected := []string{"link_broken", "under_replicated"}
				if n == tiebreaker && server == first {
					expected = append(expected, "cluster_no_leader")
				}
				for _, a := range n.Running().Engine().Alarms().List() {
					if kind, _, _ := strings.Cut(a.ID, "."); !slices.Contains(expected, kind) {
						t.Errorf("%s has the alarm %s: %s", n.Name, a.ID, a.Summary)
					}
				}
				if n.HasLogged("cannot complete the adoption") {
					t.Errorf("%s has logged a failed adoption", n.Name)
				}
			}
		})
	}
}

func TestBackupNeedsNoLinkToTheTiebreaker(t *testing.T) {
	for i, name := range []string{"from the leader", "from the follower"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, tiebreaker := startPairAndTiebreaker(t)
			servers := []*clustertest.Node{first, second}
			sessions := cl.NewOfflineSessions(first, "news", 2)
			cutBetween(cl, servers[i], tiebreaker, simnet.Path{Cut: true})
			sessions.Resume(second)
			sessions.Publish(first, 3)
			file := ""
			for _, n := range servers {
				file = filepath.Join(t.TempDir(), "backup")
				n.MustCtl("backup", "--full", file)
			}
			cl.Site.Heal()
			cl.AwaitHealthy(cl.Nodes...)
			tiebreaker.MustCtl("backup", "--full", file+"2")
			first.MustCtl("restore", "--replace", file)
			sessions.Resume(first)
			cl.AwaitHealthy(cl.Nodes...)
		})
	}
}

func TestTiebreakerWithAFullDiskIsUnhealthy(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, _, tiebreaker := startPairAndTiebreaker(t)
		cl.NewOfflineSessions(first, "news", 1)
		tiebreaker.Machine.Disk.Full.Store(true)
		publisher := first.Connect("sensor")
		for range 100 {
			testkit.Must(t, publisher.Publish("news", 1, false, strings.Repeat("x", 200<<10)))
		}
		tiebreaker.AwaitCtl("the tiebreaker has no room for its copies", "health")
		first.AwaitCtl("it is not safe to stop", "cluster", "safe-to-stop")
		tiebreaker.Machine.Disk.Full.Store(false)
		tiebreaker.AwaitProbe("/readyz/role", "ok")
	})
}

func TestAdviceForATiebreakerThatHasLeft(t *testing.T) {
	const advice = "to use it by itself, run lacewing ctl cluster standalone, remove cluster.role, and restart it"
	simcluster.Bubble(t, func(t *testing.T) {
		cl, _, _, tiebreaker := startPairAndTiebreaker(t)
		tiebreaker.WantCtl("remove cluster.role, and restart it", "cluster", "leave")
		tiebreaker.WantCtl(advice, "health")
		tiebreaker.WantCtl("it serves clients once you remove cluster.role and restart it", "cluster", "standalone")
		tiebreaker.AwaitCtl("or remove cluster.role and restart it", "health")
		tiebreaker.Set("cluster.role=")
		cl.Restart(tiebreaker)
		tiebreaker.Connect("device")
	})
}

func TestOneServerMustCarryEverything(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t, "listener.tcp.external.max_connections=6", "store.max_bytes=1000000GB")
		server, tiebreaker := cl.Nodes[0], cl.Nodes[2]
		awaitShortages := func(n *clustertest.Node, count int) {
			t.Helper()
			n.AwaitReplication(fmt.Sprint("there are ", count, " shortages"), func(r api.Replication) bool { return r.Shortages != nil && len(*r.Shortages) == count })
		}
		for i := range 6 {
			cl.Nodes[i%2].Connect(fmt.Sprint("device", i))
		}
		server.AwaitCtl("passed failover", "checklist")
		server.Connect("extra")
		awaitShortages(server, 1)
		awaitShortages(cl.Nodes[1], 1)
		awaitShortages(tiebreaker, 0)
		server.AwaitAlert("failover_shortage.*would refuse 1 of its clients")
		server.WantCtl("FAILED failover", "checklist")

		list, _ := json.Marshal(readChecklist(t, server))
		isVolatile := strings.Contains(string(list), "The data directory is on ") // then the size of the disk does not matter
		if !isVolatile && !strings.Contains(string(list), "a server's store can grow to 1024000000 MB") {
			t.Errorf("the checklist accepts the tiebreaker's disk: %s", list)
		}
		cl.Kill(tiebreaker)
		server.AwaitReplication("the answer is unknown", func(r api.Replication) bool { return r.Shortages == nil })
	})
}

// A rollout stops at a server that cannot open a listener, although only one of the other two members has that listener.
func TestTiebreakerHasNoSayAboutListeners(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		const key = "listener.ssl.plant"
		dir := testkit.Certificates(t)
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		server := cl.Nodes[0]
		server.MustCtl("config", "set", key+"=8883", key+".certfile="+filepath.Join(dir, "cert.pem"), key+".keyfile="+filepath.Join(dir, "key.pem"))
		testkit.Must(t, os.Remove(filepath.Join(dir, "key.pem")))
		cl.Restart(server)
		server.AwaitProbe("/readyz", "cannot open "+key)
	})
}

func TestRecoverFromATiebreaker(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		servers, tiebreaker := cl.Nodes[:2], cl.Nodes[2]
		var sessions []*clustertest.OfflineSessions
		for i, n := range servers {
			sessions = append(sessions, cl.NewOfflineSessions(n, fmt.Sprint("news", i), 5))
			sessions[i].Publish(servers[1-i], 10)
		}
		testkit.Must(t, servers[0].Connect("sensor").Publish("state", 1, true, "on"))
		servers[0].AddUser("kept")
		time.Sleep(3 * time.Second) // simulated; until the tiebreaker has everything on its disk
		cl.Kill(servers...)
		for _, n := range servers {
			cl.Destroy(n)
		}
		tiebreaker.AwaitAlert("no_majority.*on a server that is started with this tiebreaker's data directory")
		tiebreaker.WantCtl("start its data directory without cluster.role", "cluster", "recover", "--force")

		// The larger machine has another name and address.
		testkit.Must(t, cl.Stop(tiebreaker))
		large := servers[0]
		testkit.Must(t, os.CopyFS(large.Dir, os.DirFS(tiebreaker.Dir)))
		cl.Destroy(tiebreaker)
		cl.Start(large)
		large.AwaitCtl("is now a single-node cluster", "cluster", "recover", "--force")
		large.AwaitProbe("/readyz", "ok")
		for _, s := range sessions {
			s.Resume(large)
		}
		var inbox clustertest.Inbox
		testkit.Must(t, inbox.Collect(large.Connect("reader")).Subscribe("state", 1))
		testkit.Eventually(t, "the retained message arrives", func() bool { return inbox.Has("on") })
		if !large.HasUser("kept") {
			t.Error("the user is lost")
		}
		cl.Start(servers[1], tiebreaker)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.AwaitHealthy(cl.Nodes...)
		awaitTiebreakers(t, large, tiebreaker.Name)
	})
}

func TestRestartBehindABrokenLinkToTheTiebreaker(t *testing.T) {
	for _, how := range []string{"killed", "stopped", "killed for long", "stopped for long"} {
		for i, role := range []string{"leader", "follower"} {
			simcluster.RunBubble(t, role+" "+how, func(t *testing.T) {
				cl, first, second, tiebreaker := startPairAndTiebreaker(t)
				servers := []*clustertest.Node{first, second}
				server, other := servers[i], servers[1-i]
				sessions := cl.NewOfflineSessions(server, "news", 2)
				cutBetween(cl, server, tiebreaker, simnet.Path{Cut: true})
				sessions.Publish(server, 3)
				time.Sleep(20 * time.Second) // simulated
				if strings.HasPrefix(how, "killed") {
					cl.Kill(server)
				} else {
					testkit.Must(t, cl.Stop(server))
				}
				if stopped := time.Now(); strings.HasSuffix(how, "for long") {
					sessions.Resume(other)
					if took := time.Since(stopped); took > 12*time.Second {
						t.Errorf("the sessions were served again after %v", took)
					}
				}
				cl.Start(server)
				wantService(sessions, server, other)
				cl.Site.Heal()
				cl.AwaitCopies(3, cl.Nodes...)
				cl.AwaitHealthy(cl.Nodes...)
			})
		}
	}
}
