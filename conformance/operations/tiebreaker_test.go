package operations

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simnet"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// awaitTiebreakers waits until a node's metadata names exactly the given nodes as tiebreakers.
func awaitTiebreakers(t *testing.T, n *clustertest.Node, want ...string) {
	t.Helper()
	n.AwaitStarted()
	testkit.Must(t, testkit.Poll(t.Context(), testkit.Timeout, testkit.Check(func() bool {
		var names []string
		for _, m := range slices.DeleteFunc(n.Running().Store().Members(), func(m raftstore.Member) bool { return !m.Tiebreaker }) {
			names = append(names, m.Name)
		}
		return slices.Equal(names, want)
	})))
}

func TestTiebreakerOpensNoListenerForClients(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.StartWithTiebreaker(t)
		server, tiebreaker := cl.Nodes[0], cl.Nodes[2]
		tiebreaker.Set("cluster.role=TieBreaker", "plugins.loaded=dashboard,retainer,stomp,sn,coap,lwm2m")
		cl.Restart(tiebreaker)
		cl.AwaitHealthy(cl.Nodes...)
		server.MustCtl("config", "set", "listener.tcp.plant=1999")
		server.Addr("mqtt:tcp plant")
		if out, err := tiebreaker.Ctl("listeners", "restart", "mqtt:tcp", "external"); err == nil {
			t.Errorf("the tiebreaker has opened a listener: %s", out)
		}
		for _, l := range tiebreaker.Running().Listening() {
			if !strings.HasPrefix(l.Name, "http") {
				t.Errorf("the tiebreaker has the listener %s", l.Name)
			}
		}
		cl.Kill(tiebreaker)
		cl.Restart(server)
		awaitTiebreakers(t, server, tiebreaker.Name)
	})
}

// awaitRoleTaken waits until the leader has recorded that the tiebreaker has no sessions, and is itself a server.
func awaitRoleTaken(t *testing.T, tiebreaker *clustertest.Node) {
	t.Helper()
	testkit.Eventually(t, "the tiebreaker has taken its role", func() bool {
		s := tiebreaker.Running().Store()
		return s.View().Liveness().Tiebreaker == s.NodeID() && s.HasLeader() && !s.Leads()
	})
}

// startPairAndTiebreaker returns a settled cluster, and its nodes. The first server is the leader.
func startPairAndTiebreaker(t *testing.T, settings ...string) (cl *clustertest.Cluster, first, second, tiebreaker *clustertest.Node) {
	cl = clustertest.Simulated.StartWithTiebreaker(t, settings...)
	awaitRoleTaken(t, cl.Nodes[2])
	first = cl.Nodes[2].AwaitLeader()
	return cl, first, cl.Others(first)[0], cl.Nodes[2]
}

func wantMetric(t *testing.T, n *clustertest.Node, name, want string) {
	t.Helper()
	if got := n.Metric(name); got != want {
		t.Errorf("%s: %s is %s, want %s", n.Name, name, got, want)
	}
}

func wantPayload(t *testing.T, c *testclient.Client, want string) {
	t.Helper()
	if m, err := c.Message(); err != nil || m.Payload != want {
		t.Fatalf("got %q and %v, want %q", m.Payload, err, want)
	}
}

// cutBetween breaks the link between two nodes, or only its connections with one purpose.
func cutBetween(cl *clustertest.Cluster, a, b *clustertest.Node, path simnet.Path) (repair func()) {
	ends := []netip.Addr{a.Machine.IP, b.Machine.IP}
	return cl.Site.Impair(path, func(from, to netip.Addr) bool { return slices.Contains(ends, from) && slices.Contains(ends, to) })
}

func TestServersDoTheWorkAfterEachLoss(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		sessions := cl.NewOfflineSessions(first, "news", 20)
		wantMetric(t, tiebreaker, "lacewing_registry_entries", "0")
		for _, lost := range []*clustertest.Node{first, second, tiebreaker} {
			survivor := cl.Others(lost)[0]
			sessions.Publish(first, 3)
			cl.Destroy(lost)
			sessions.Resume(survivor)
			if lost != tiebreaker {
				awaitRoleTaken(t, tiebreaker)
				wantMetric(t, tiebreaker, "lacewing_registry_grants_total", "0")
				wantMetric(t, tiebreaker, "lacewing_replication_adoptions_total", "0")
			}
			cl.Start(lost)
			cl.AwaitCopies(3, cl.Nodes...)
			cl.AwaitHealthy(cl.Nodes...)
		}
		tiebreaker.WantCtl("send the request to a server", "publish", "news", "late", "--qos=1")
	})
}

// The server that is left lacks the end of the journal, and gets it from the tiebreaker.
func TestTiebreakerWithTheLongestCopyHandsOver(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		sessions := cl.NewOfflineSessions(first, "news", 3)
		cutBetween(cl, first, second, simnet.Path{Cut: true})
		publisher := first.Connect(findOwnClientID(first, second))
		testkit.Must(t, publisher.Publish("news", 2, false, "last"))
		cl.Destroy(first)
		s := sessions.Subscribers[0]
		testkit.Eventually(t, "the session is served", func() bool { return s.Reconnect(second) == nil })
		testkit.Must(t, s.Receive(1))
		wantMetric(t, tiebreaker, "lacewing_replication_adoptions_total", "0")
	})
}

// findOwnClientID returns a client ID whose shard belongs to n, and not to one of the other servers. The IDs of homes are random.
func findOwnClientID(n *clustertest.Node, others ...*clustertest.Node) string {
	homes := []string{n.AwaitHome().Id}
	for _, other := range others {
		homes = append(homes, other.AwaitHome().Id)
	}
	for i := 0; ; i++ {
		if id := fmt.Sprint("client", i); registry.Owner(id, homes...) == homes[0] {
			return id
		}
	}
}

// Only the tiebreaker has an intact copy. What has no session to move with reaches the server too.
func TestTiebreakerAdoptsWhenNoServerCan(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t, "plugins.loaded=dashboard,retainer,delayed_publish")
		sessions := cl.NewOfflineSessions(second, "news", 3)
		sessions.Publish(second, 5)
		watcher := first.Connect("watcher")
		testkit.Must(t, watcher.Subscribe("late", 1))
		device := second.Connect("device", func(m *packet.Connect) { m.Will = &packet.Will{Topic: "late", Payload: []byte("will"), QoS: 1} })
		testkit.Must(t, device.Publish("$delayed/30/late", 1, false, "delayed"))
		second.AwaitCaughtUp()
		damageCopy(t, first, second.AwaitHome().Id, "news")
		cl.Destroy(second)
		sessions.Resume(first)
		wantPayload(t, watcher, "will")
		wantMetric(t, tiebreaker, "lacewing_replication_adoptions_total", "1")
		first.AwaitHomeCount(2)
		testkit.Eventually(t, "the server has the delayed message", func() bool {
			count, _ := first.Running().Engine().Delayed()
			return count == 1
		})
		wantPayload(t, watcher, "delayed")
	})
}

func TestTiebreakerRelaysToAReturningServer(t *testing.T) {
	for name, grace := range map[string]string{"with its home": "1m", "with a new home": "0s"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, _ := startPairAndTiebreaker(t, "cluster.replication.restart_grace="+grace)
			testkit.Must(t, cl.Stop(second))
			if grace == "0s" {
				first.AwaitHomeCount(2)
			}
			sessions := cl.NewOfflineSessions(first, "news", 1)
			testkit.Must(t, first.Connect("setter").Publish("state", 1, true, "on"))
			time.Sleep(time.Second) // simulated; retained messages are copied after their PUBACK
			cl.Kill(first)

			second.Set("cluster.replication.restart_grace=1h") // so the routes cannot come from an adopted home
			cl.Start(second)
			reader := second.Connect("reader")
			testkit.Must(t, reader.Subscribe("state", 1))
			wantPayload(t, reader, "on")
			sessions.Publish(second, 3)
			wantMetric(t, second, "lacewing_replication_adoptions_total", "0")
			cl.Start(first)
			sessions.Resume(second)
		})
	}
}

// The tiebreaker never learns of a subscription, and the server that has acknowledged it loses its home.
func TestNewHomeDoesNotTrustALaggingTiebreaker(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		var links sync.Map
		cl.Site.OnDial = func(port uint16, purpose cluster.Purpose) { links.Store(port, purpose == cluster.Link) }
		cl.Restart(tiebreaker)
		cl.AwaitHealthy(cl.Nodes...)
		cutBetween(cl, first, tiebreaker, simnet.Path{CutIf: func(port uint16) bool {
			isLink, _ := links.Load(port)
			return isLink == true
		}})
		sessions := cl.NewOfflineSessions(first, "news", 1)
		cl.Kill(second)
		testkit.Eventually(t, "the home is adopted", func() bool { return first.Metric("lacewing_replication_adoptions_total") == "1" })
		time.Sleep(2 * time.Second) // simulated
		cl.Kill(first)
		cl.Start(second)
		sessions.Publish(second, 3)
		sessions.Resume(second)
	})
}

// exercise creates a session on one server, moves it, changes its subscriptions, and returns how long all that has taken.
func exercise(t *testing.T, id string, from, to *clustertest.Node) time.Duration {
	t.Helper()
	began := time.Now()
	for i, n := range []*clustertest.Node{from, to, from} {
		c, err := n.Dial(id, clustertest.Persistent, func(m *packet.Connect) { m.Will = &packet.Will{Topic: "gone", QoS: 1} })
		testkit.Must(t, err)
		topic := fmt.Sprint(id, "/", i)
		testkit.Must(t, c.Subscribe(topic, 1))
		testkit.Must(t, c.Publish("unheard", 0, true, id))
		testkit.Must(t, c.Publish(topic, 1, true, id))
		wantPayload(t, c, id)
		c.Leave()
	}
	return time.Since(began)
}

func TestServersDoNotWaitForTheTiebreaker(t *testing.T) {
	const delay = 200 * time.Millisecond
	for name, impair := range map[string]func(cl *clustertest.Cluster, leader, follower, tiebreaker *clustertest.Node){
		"distant and slow": func(cl *clustertest.Cluster, _, _, tiebreaker *clustertest.Node) {
			cl.Site.SetPaths(tiebreaker.Machine, simnet.Path{Latency: delay})
			tiebreaker.Machine.Disk.SyncTime.Store(int64(delay))
		},
		"hung disk": func(_ *clustertest.Cluster, _, _, tiebreaker *clustertest.Node) {
			tiebreaker.Machine.Disk.Stalled.Store(true)
		},
		"crashed": func(cl *clustertest.Cluster, _, _, tiebreaker *clustertest.Node) { cl.Kill(tiebreaker) },
		"no link to the leader": func(cl *clustertest.Cluster, leader, _, tiebreaker *clustertest.Node) {
			cutBetween(cl, leader, tiebreaker, simnet.Path{Cut: true})
		},
		"no link to the follower": func(cl *clustertest.Cluster, _, follower, tiebreaker *clustertest.Node) {
			cutBetween(cl, follower, tiebreaker, simnet.Path{Cut: true})
		},
		"wrong MTU": func(cl *clustertest.Cluster, _, _, tiebreaker *clustertest.Node) {
			cl.Site.SetPaths(tiebreaker.Machine, simnet.Path{MaxPacket: 1450})
		},
	} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, tiebreaker := startPairAndTiebreaker(t)
			impair(cl, first, second, tiebreaker)
			for i := range 20 {
				if took := exercise(t, fmt.Sprint("device", i), first, second); took >= 2*delay {
					t.Errorf("round %d has taken %v", i, took)
				}
				if !first.IsReady() || !second.IsReady() {
					t.Errorf("a server is not ready in round %d", i)
				}
				time.Sleep(time.Second) // simulated
			}
			for _, n := range []*clustertest.Node{first, second} {
				wantMetric(t, n, "lacewing_registry_sessions_leaving", "0")
				wantMetric(t, n, "lacewing_registry_sessions_arriving", "0")
			}
			for _, n := range cl.Nodes {
				if n.HasLogged("stepped aside") {
					t.Errorf("%s says that a node has stepped aside", n.Name)
				}
			}
			cl.Site.Heal()
			tiebreaker.Machine.Disk.Stalled.Store(false)
			if name == "crashed" {
				cl.Start(tiebreaker)
			}
			cl.AwaitCopies(3, cl.Nodes...)
			cl.AwaitHealthy(cl.Nodes...)
		})
	}
}

// A home that is created while the link is broken never has a link session with its other end, unlike the third home.
func TestSessionsMoveAfterARestartBehindABrokenLink(t *testing.T) {
	for _, name := range []string{"the server", "the tiebreaker"} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, tiebreaker := startPairAndTiebreaker(t)
			sessions := cl.NewOfflineSessions(second, "news", 2)
			cutBetween(cl, second, tiebreaker, simnet.Path{Cut: true})
			sessions.Publish(first, 2)
			restarted := map[string]*clustertest.Node{"the server": second, "the tiebreaker": tiebreaker}[name]
			cl.Kill(restarted)
			first.AwaitHomeCount(2)
			cl.Start(restarted)
			first.AwaitHomeCount(3)
			for _, n := range []*clustertest.Node{second, first, second} {
				sessions.Publish(n, 2)
				sessions.Resume(n)
			}
			exercise(t, "device", first, second)
			time.Sleep(time.Second) // simulated
			for _, n := range []*clustertest.Node{first, second} {
				wantMetric(t, n, "lacewing_registry_sessions_leaving", "0")
				wantMetric(t, n, "lacewing_registry_sessions_arriving", "0")
			}
			cl.Site.Heal()
			cl.AwaitCopies(3, cl.Nodes...)
			cl.AwaitHealthy(cl.Nodes...)
			sessions.Publish(first, 2)
			cl.Destroy(second)
			sessions.Resume(first)
		})
	}
}

// The server that starts gives the other one time to start too, and the tiebreaker must not take that for a stalled adoption.
func TestTiebreakerLeavesTheAdoptionToAStartingServer(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		sessions := cl.NewOfflineSessions(first, "news", 2)
		first.Set("cluster.replication.rack=a")
		testkit.Must(t, cl.Stop(first))
		second.AwaitHomeCount(2)
		sessions.Publish(second, 3)
		cl.Kill(second)
		cl.Start(first)
		sessions.Resume(first)
		wantMetric(t, tiebreaker, "lacewing_replication_adoptions_total", "0")
		if tiebreaker.HasLogged("adoption_stalled") {
			t.Error("the tiebreaker has reported a stalled adoption")
		}
		time.Sleep(10 * time.Second) // simulated
		if first.HasLogged("replication_racks") {
			t.Error("a home that has only two copies yet is said to depend on one rack")
		}
	})
}

// The server that is left lacks the end of the other's journal, and gets the leadership through the tiebreaker.
func TestOneServerStepsAsideWhenTheirLinkBreaks(t *testing.T) {
	for name, latency := range map[string]time.Duration{"near tiebreaker": time.Millisecond, "distant tiebreaker": 50 * time.Millisecond} {
		simcluster.RunBubble(t, name, func(t *testing.T) {
			cl, first, second, tiebreaker := startPairAndTiebreaker(t)
			cl.Site.SetPaths(tiebreaker.Machine, simnet.Path{Latency: latency})
			sessions := cl.NewOfflineSessions(second, "news", 3)
			sessions.Publish(second, 3)
			late := second.Connect("late", clustertest.Persistent)
			repair := cutBetween(cl, first, second, simnet.Path{Cut: true})
			late.Leave()
			second.AwaitProbe("/readyz", "stepped aside")
			sessions.Resume(first)
			wantMetric(t, tiebreaker, "lacewing_replication_adoptions_total", "0")
			repair()
			cl.AwaitHealthy(cl.Nodes...)
		})
	}
}

func TestSecondTiebreakerIsRefused(t *testing.T) {
	const refusal = "a cluster has at most one"
	simcluster.RunBubble(t, "as a founder", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3, clustertest.Tiebreaker)
		cl.Nodes[0].Set("cluster.role=")
		cl.Start(cl.Nodes...)
		for _, n := range cl.Nodes {
			n.AwaitCtl(refusal, "cluster", "status")
		}
	})
	simcluster.RunBubble(t, "later", func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.start_wait=10s")
		members, late := cl.Nodes[:3], cl.Nodes[3]
		cl.SetSeeds(members...)
		members[2].Set(clustertest.Tiebreaker)
		cl.Start(members...)
		cl.AwaitHealthy(members...)
		late.Set(clustertest.Tiebreaker)
		cl.Start(late)
		late.AwaitCtl(refusal, "cluster", "status")
		cl.Destroy(late)
		startAlone(cl, late)
		late.WantCtl(refusal, "cluster", "join", members[0].Name)

		testkit.Must(t, cl.Stop(members[1]))
		members[1].Set(clustertest.Tiebreaker)
		cl.Start(members[1])
		if code := cl.AwaitExit(members[1]); code != node.ExitConfig || !members[1].HasLogged(refusal) {
			t.Errorf("a server that was restarted as a second tiebreaker has exited with the code %d", code)
		}
	})
}

func TestJoiningTiebreakerTurnsReplicationOn(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 3)
		first, second, tiebreaker := cl.Nodes[0], cl.Nodes[1], cl.Nodes[2]
		tiebreaker.Set(clustertest.Tiebreaker)
		startAlone(cl, cl.Nodes...)
		joinTo(first, second)
		sessions := cl.NewOfflineSessions(second, "news", 3)
		sessions.Publish(first, 3)
		resident := second.Connect("resident", clustertest.Persistent)
		joinTo(first, tiebreaker)
		cl.AwaitCopies(3, cl.Nodes...)
		cl.AwaitHealthy(cl.Nodes...)
		testkit.Must(t, resident.Subscribe("still/connected", 1))
		cl.Destroy(second)
		sessions.Resume(first)
	})
}

// The operator forgets to drain the node that runs the bridge, and has sessions and a delayed message.
func TestServerBecomesTiebreakerAndServerAgain(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.start_wait=10s", "cluster.handover_timeout=0", "plugins.loaded=dashboard,retainer,delayed_publish")
		members, remote, recorder := startWithRemoteBroker(t, cl)
		cl.AwaitHealthy(members...)
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#")
		members[0].AwaitCtl("running", "bridges", "list")
		hasRunBridge := func(n *clustertest.Node) bool { return n.HasLogged("this node now runs the bridge") }
		changing := members[slices.IndexFunc(members, hasRunBridge)]
		servers := cl.Others(changing)[:2]
		sessions := cl.NewOfflineSessions(changing, "news", 10)
		sessions.Publish(changing, 3)
		members[0].MustCtl("bridges", "stop", "hub")
		publisher := changing.Connect("sensor")
		testkit.Must(t, publisher.Publish("up/1", 2, false, "queued"))
		testkit.Must(t, publisher.Publish("$delayed/60/up/2", 2, false, "delayed"))

		changing.Set(clustertest.Tiebreaker)
		cl.Restart(changing)
		servers[0].MustCtl("bridges", "start", "hub")
		wantPayload(t, recorder, "queued")
		awaitRoleTaken(t, changing)
		if !slices.ContainsFunc(servers, hasRunBridge) {
			t.Error("the tiebreaker counts as spare while it runs the bridge")
		}
		cl.AwaitHealthy(members...)
		cl.Destroy(changing)
		sessions.Resume(servers[0])
		wantPayload(t, recorder, "delayed")

		cl.Start(changing)
		cl.AwaitHealthy(members...)
		changing.Set("cluster.role=")
		cl.Restart(changing)
		awaitTiebreakers(t, servers[0])
		sessions.Publish(changing, 3)
		sessions.Resume(changing)
		servers[0].Connect(findOwnClientID(changing, servers...), clustertest.Persistent)
		if changing.Metric("lacewing_registry_grants_total") == "0" {
			t.Error("the node has no shards as a server")
		}
	})
}

func TestTiebreakerGetsNoSessionsFromDrainsOrRestores(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		sessions := cl.NewOfflineSessions(first, "news", 10)
		sessions.Publish(first, 3)
		first.MustCtl("streams", "add", "history", "news", "--max-size", "1MB")
		first.MustCtl("cluster", "drain")
		first.MustCtl("cluster", "drain", "--stop")
		file := filepath.Join(t.TempDir(), "backup")
		first.MustCtl("backup", "--full", file)
		if tiebreaker.Metric("lacewing_backup_last_success_timestamp_seconds") == "0" {
			t.Error("the tiebreaker has not learned of the backup, which would end its alarm about a failed one")
		}

		// The backup's sessions are from a node that is now the tiebreaker.
		tiebreaker.Set("cluster.role=")
		cl.Restart(tiebreaker)
		cl.AwaitHealthy(cl.Nodes...)
		second.Set(clustertest.Tiebreaker)
		cl.Restart(second)
		awaitRoleTaken(t, second)
		cl.AwaitHealthy(cl.Nodes...)
		first.MustCtl("restore", "--replace", file)
		if left := second.Running().Engine().GuestStatus().Sessions; left > 0 {
			t.Errorf("the tiebreaker has %d sessions", left)
		}
		sessions.Resume(first)
	})
}

func TestTiebreakerConnectsToNoSink(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := clustertest.Simulated.New(t, 4, "cluster.start_wait=10s")
		members, remote := cl.Nodes[:3], cl.Nodes[3]
		cl.SetSeeds(members...)
		members[2].Set(clustertest.Tiebreaker)
		remote.Set("mqtt.allow_anonymous=true") // its clients are other nodes
		startAlone(cl, remote)
		cl.Start(members...)
		cl.AwaitHealthy(members...)
		members[0].MustCtl("sinks", "add", "hub", "mqtt", "url=mqtt://"+remote.MQTT, "topic=rows")
		members[0].MustCtl("bridges", "add", "hub", "address="+remote.MQTT, "forwards=up/#")
		time.Sleep(5 * time.Second) // simulated
		if _, connected := remote.Running().Engine().Clients(0, 0); connected != 3 {
			t.Errorf("the remote broker has %d clients, want a sink of each server and one bridge", connected)
		}
	})
}

func TestStreamsDoWithoutTheTiebreaker(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, first, second, tiebreaker := startPairAndTiebreaker(t)
		first.MustCtl("streams", "add", "before", "before/#", "--max-size", "1MB")
		cl.Site.SetPaths(tiebreaker.Machine, simnet.Path{Cut: true})
		first.MustCtl("streams", "add", "after", "after/#", "--max-size", "1MB")
		first.AwaitHomeCount(2)
		for _, n := range []*clustertest.Node{first, second} {
			for _, s := range n.Running().Engine().Streams().Local() {
				if len(s.Gaps) > 0 {
					t.Errorf("the stream %s has the gaps %v", s.Name, s.Gaps)
				}
			}
		}
	})
}
