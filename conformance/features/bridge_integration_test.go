//go:build integration

package features

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestSharedTopic: one topic in both directions. Each side gets each message once, with its QoS, equal ones too.
func TestSharedTopic(t *testing.T) {
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			far := startMosquitto(t)
			b := start(t, bridge(far.address, append([]string{"forwards=t/#,t/+", "subscription.1.topic=t/#", "subscription.1.qos=2"}, way...)...)...)
			b.await(api.ConnectorRunning)
			here, there := connect(t, b.Address(), "here", "t/#"), connect(t, far.address, "there", "t/#")
			for qos := range packet.QoS(3) {
				for _, from := range []client{here, there, there, here} {
					from.Say("t/x", qos, "on")
					here.Want("t/x", qos, "on")
					there.Want("t/x", qos, "on")
				}
			}
			for _, from := range []client{there, here} {
				from.Say("t/end", 2, "end")
				here.Want("t/end", 2, "end")
				there.Want("t/end", 2, "end")
			}
		})
	}
}

// TestRetained: values and their clearing cross, and a new connection brings only what has changed.
func TestRetained(t *testing.T) {
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			far := startMosquitto(t)
			net := newLine(t, far.address)
			there := connect(t, far.address, "there")
			for _, topic := range []string{"r/same", "r/theirs", "r/ours"} {
				there.Retain(topic, "1")
			}
			b := start(t, bridge(net.address, append([]string{"clean_start=true", "forwards=r/#", "subscription.1.topic=r/#"}, way...)...)...)
			kept := func(topic string) bool { return b.Engine().RetainedOf(topic) != nil }
			testkit.Eventually(t, "the values have come", func() bool { return kept("r/same") && kept("r/theirs") && kept("r/ours") })

			net.set(false)
			b.await(api.ConnectorAway)
			here := connect(t, b.Address(), "here")
			here.Retain("r/ours", "2")
			there.Retain("r/theirs", "2")
			testkit.Must(t, here.Subscribe("r/#", 1))
			testkit.Must(t, there.Subscribe("r/ours", 1))
			for range 3 {
				_, err := here.Message()
				testkit.Must(t, err)
			}
			net.set(true)
			there.Want("r/ours", 1, "1", "2")
			there.Retain("r/same", "")
			here.Want("r/theirs", 1, "2")
			here.Want("r/same", 1, "")
			if kept("r/same") {
				t.Error("what was cleared there is retained here")
			}
			here.Retain("r/ours", "")
			there.Want("r/ours", 1, "")
			late := connect(t, far.address, "late", "r/ours")
			there.Say("r/ours", 1, "first")
			late.Want("r/ours", 1, "first")
		})
	}
}

// TestQueue: messages wait from the start of the bridge on, over restarts, up to the bound.
func TestQueue(t *testing.T) {
	far := startMosquitto(t)
	net := newLine(t, far.address)
	net.set(false)
	b := start(t, bridge(net.address, "start_type=manual", "forwards=t", "queue.max_len=50")...)
	here, there := connect(t, b.Address(), "here"), connect(t, far.address, "there", "#")
	here.Say("t", 1, "before the start")
	if c := b.row(); c.State != api.ConnectorStopped || c.Queue != 0 {
		t.Errorf("not started: %+v", c)
	}
	b.act(api.ActionStart, "")
	here.Say("t", 1, "purged")
	b.act(api.ActionPurge, "")
	here.Say("t", 2, numbers(0, 60)...)
	b.awaitAlarm("outbox_drops.bridge/far")
	b.awaitAlarm("plugin_away.bridge_mqtt.far_end_of_bridge_far")
	b.awaitAlarm("remote broker of bridge far is unreachable")
	if _, sessions := b.Engine().Sessions(0, 0); b.row().Dropped != 10 || sessions != 1 {
		t.Errorf("%d sessions, %+v", sessions, b.row())
	}
	b.act(api.ActionAddForward, "more")
	b.act(api.ActionDelForward, "t")
	b.Restart()
	net.set(true)
	there.Want("t", 2, numbers(10, 60)...)
	here = connect(t, b.Address(), "here")
	here.Say("t", 1, "deleted")
	here.Say("more", 1, "added")
	there.Want("more", 1, "added")
}

// TestMoves: one node runs the bridge for all, also for one that does not have it in its configuration.
func TestMoves(t *testing.T) {
	t.Parallel()
	far := startMosquitto(t)
	net := newLine(t, far.address)
	settings := bridge(net.address, "client_id=site", "forwards=up/#", "subscription.1.topic=down", "subscription.1.qos=2")
	const unreplicated = "cluster.replication.copies=1" // TestAdoptedHandshakes covers replicated journals
	settings = append(settings, unreplicated)
	cl, nodes := startProcesses(t, settings, settings, []string{unreplicated})
	runner, heir, bare := nodes[0], nodes[1], nodes[2]
	testkit.Eventually(t, "one runs it", func() bool {
		runner, heir = heir, runner
		return runner.row().State == api.ConnectorRunning
	})
	heir.await(api.ConnectorStandby)
	bare.await(api.ConnectorStandby)
	there := connect(t, far.address, "there", "up/#")
	var clients []client
	for i, b := range []member{runner, heir, bare} {
		clients = append(clients, connect(t, b.MQTT, fmt.Sprint("c", i), "down"))
		for qos := range packet.QoS(3) {
			clients[i].Say("up/x", qos, "a", "b")
			there.Want("up/x", qos, "a", "b")
		}
	}
	runner.awaitEmpty()

	net.set(false)
	clients[0].Say("up/late", 2, numbers(0, 20)...)
	testkit.Must(t, cl.Stop(runner.Node))
	leaveOpen(t, far.address, "site")
	there.Say("down", 2, "meanwhile")
	bare.AwaitStatus("the link is down", func(s nodeapi.ClusterStatus) bool {
		return slices.ContainsFunc(s.Members, func(m nodeapi.ClusterMember) bool {
			return m.Name == runner.Name && m.Link != nil && *m.Link == nodeapi.Down
		})
	})
	clients[2].Say("up/x", 2, numbers(0, 20)...)
	net.set(true)
	there.Want("up/open", 2, "half sent")
	there.Want("up/x", 2, numbers(0, 20)...)
	clients[1].Want("down", 2, "meanwhile")
	clients[2].Want("down", 2, "meanwhile")

	cl.Start(runner.Node)
	runner.AwaitProbe("/readyz", "ok")
	there.Want("up/late", 2, numbers(0, 20)...)
	testkit.Eventually(t, "it says that they were late", func() bool { return runner.row().Late == 20 })
	clients[2].Say("up/end", 2, "nothing twice")
	there.Want("up/end", 2, "nothing twice")

	heir.awaitEmpty()
	heir.act(api.ActionStop, "")
	clients[1].Say("up/x", 2, numbers(0, 20)...)
	testkit.Must(t, apiclient.Do(heir.api.Lacewing.DrainNode(t.Context(), heir.Name)))
	heir.awaitEmpty() // a node that is drained hands the bridge over, with its queue
	runner.act(api.ActionStart, "")
	there.Want("up/x", 2, numbers(0, 20)...)
}
