package features

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestStreamsInACluster(t *testing.T) {
	t.Parallel()
	settings := []string{"stream.file.filters=f/#", "cluster.replication.restart_grace=0", "cluster.handover_timeout=0"}
	cl, nodes := startProcesses(t, settings, settings, settings)
	server := newBodyCounter(t)
	await(t, nodes[0], "state recording", "streams", "show", "file")
	run(t, nodes[1], "created stream plant", "streams", "add", "plant", "s/#")
	run(t, nodes[2], "may not fit into the", "streams", "set", "plant", "--max-size", "1TB")
	for _, n := range nodes {
		nodetest.Connect(t, n.MQTT, "p").Say("s/1", 2, n.Name[:2])
		await(t, nodes[0], n.Name[:2], "streams", "read", "s/#")
	}

	a, err := apiclient.Fetch[api.Stream](nodes[0].api.Lacewing.GetStream(t.Context(), "plant"))
	testkit.Must(t, err)
	i := slices.IndexFunc(nodes, func(n member) bool { return n.Name == *a.Value.Node })
	home, other, third := nodes[i], nodes[(i+1)%3], nodes[(i+2)%3]
	out, _ := follow(t, other, "s/#")
	awaitPayloads(t, out, "n1 n2 n3")
	run(t, other, "created sink", "sinks", "add", "web", "http", "url="+server.url, "queue.max_len =2")
	run(t, other, "web", "sinks", "stop", "web")
	run(t, other, "created rule", "rules", "add", "r", `SELECT payload FROM "s/1"`, "--sink", "web")
	run(t, third, "started", "rules", "backfill", "r", "--since", "1h", "--until", "now")
	await(t, other, "rows 2 paused", "rules", "backfill", "r")

	// The reader and the backfill continue without the stream's home.
	cl.AwaitCopies(3, cl.Nodes...)
	testkit.Must(t, cl.Stop(home.Node))
	nodetest.Connect(t, third.MQTT, "p").Say("s/2", 2, "after")
	awaitPayloads(t, out, "n1 n2 n3 after")
	await(t, other, "web", "sinks", "start", "web")
	run(t, third, "matched 3 failed 0 rows 3", "rules", "backfill", "r", "--wait")
	server.await(t, 3)

	await(t, third, "deleted stream plant", "streams", "delete", "plant")
	run(t, other, "stream plant does not exist", "streams", "show", "plant")
}

// Of overlapping streams that are created at once, only one exists.
func TestOverlappingStreamsAreCreatedAtOnce(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		nodes := startSimulated(t, 3, "stream.file.filters=f/#").Nodes
		await(t, nodes[0], "state recording", "streams", "show", "file")
		run(t, nodes[1], "created stream plant", "streams", "add", "plant", "s/#")
		var created atomic.Int32
		var calls sync.WaitGroup
		for _, n := range nodes {
			calls.Go(func() {
				if check(t, n, "created stream", "streams", "add", n.Name[:2], "race/#") == nil {
					created.Add(1)
				}
			})
		}
		calls.Wait()
		existing := 0
		for _, n := range nodes {
			existing += len(n.Running().Engine().Streams().Local())
		}
		if created.Load() != 1 || existing != 3 {
			t.Errorf("%d of the overlapping streams were created, and the nodes have %d streams in total", created.Load(), existing)
		}
	})
}

func TestGracefulShutdownLeavesNoHole(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		settings := []string{"stream.s.filters=s/#", "cluster.replication.copies=1"}
		cl := clustertest.Simulated.StartValidated(t, settings, settings, settings)
		nodes := cl.Nodes
		await(t, nodes[0], "state recording", "streams", "show", "s")
		isHome := func(n *clustertest.Node) bool { return len(n.Running().Engine().Streams().Local()) > 0 }
		i := slices.IndexFunc(nodes, isHome)
		home, other := nodes[i], nodes[(i+1)%3]
		run(t, other, "created stream", "streams", "add", "second", "t/#")
		run(t, other, "created stream", "streams", "add", "third", "u/#")
		if !isHome(other) || !isHome(nodes[(i+2)%3]) {
			t.Error("three streams were not spread over three nodes")
		}

		p := dialSimulated(t, other, hello("p"))
		testkit.Must(t, p.Subscribe("s/#", 2))
		var sent []string
		send := func() {
			sent = append(sent, strconv.Itoa(len(sent)))
			p.Say("s/1", 0, sent[len(sent)-1])
			p.Want("s/1", 0, sent[len(sent)-1])
		}
		out, _ := follow(t, other, "s/#")
		send()
		awaitPayloads(t, out, "0")
		var stopped atomic.Bool
		go func() {
			defer stopped.Store(true)
			if err := cl.Stop(home); err != nil {
				t.Error(err)
			}
		}()
		for !stopped.Load() {
			send()
		}
		send()
		awaitPayloads(t, out, strings.Join(sent, " "))
		run(t, other, "gaps 0", "streams", "show", "s")
	})
}

func TestJoinWithStreams(t *testing.T) {
	t.Parallel()
	start := func(name string) *nodetest.Broker {
		b := nodetest.Start(t, "node.name="+name+"@127.0.0.1", "node.cookie=a cookie of this test", "cluster.listen="+testkit.Address(t),
			"cluster.replication.copies=1", "stream.s.filters=s/#")
		nodetest.Connect(t, b.Address(), name).Say("s/1", 1, name)
		return b
	}
	old, joining := start("old"), start("new")
	join := []string{"cluster", "join", "old@" + old.Settings["cluster.listen"]}
	run(t, joining, "stream s of this node has messages", join...)
	read(t, joining, "new", "s/#")
	run(t, joining, "removed 1 message", "streams", "purge", "s")
	run(t, joining, "joined the cluster", join...)
	await(t, joining, "node old@127.0.0.1", "streams", "show", "s")
	reader := nodetest.Connect(t, joining.Address(), "reader")
	testkit.Retry(t, func() error { return reader.Subscribe("$replay/all/s/#", 1) })
	reader.Want("s/1", 1, "old")
	if local := joining.Engine().Streams().Local(); len(local) > 0 {
		t.Errorf("the node that joined has its own stream: %+v", local)
	}
}

// A full node's operator may be working on any other node.
func TestSessionIsDeletedThroughAnotherNode(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 2)
		nodes := cl.Nodes
		dialSimulated(t, nodes[0], packet.Connect{ClientID: "forgotten", SessionExpiry: 3600}).Leave()
		nodes[1].AwaitCtl("deleted the session of client forgotten", "sessions", "delete", "forgotten")
		if _, exists := nodes[0].Machine.Engine.Load().Session("forgotten"); exists {
			t.Error("the session still exists")
		}
		nodes[1].AwaitCtl("no session for client forgotten on any node", "sessions", "delete", "forgotten")
		dialSimulated(t, nodes[0], packet.Connect{ClientID: "stranded", SessionExpiry: 3600}).Leave()
		testkit.Must(t, cl.Stop(nodes[0]))
		if out, _ := nodes[1].Ctl("sessions", "delete", "stranded"); strings.Count(out, "n1@10.0.0.1") != 1 {
			t.Errorf("got %q, want the node that is down to be named once", out)
		}
	})
}
