//go:build integration

package features

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Release 0.10.0 subscribed without the bridge flag by default, and its remote session has such subscriptions.
func TestBridgeModeChangesWithQueuedMessages(t *testing.T) {
	for name, startRemote := range map[string]func(*testing.T) string{
		"mosquitto": func(t *testing.T) string { return startMosquitto(t).address },
		"Lacewing":  func(t *testing.T) string { return start(t).Address() },
	} {
		t.Run(name, func(t *testing.T) {
			address := startRemote(t)
			b := start(t, bridge(address, "bridge_mode=off", "forwards=t/#", "subscription.1.topic=t/#", "subscription.1.qos=2")...)
			b.await(api.ConnectorRunning)
			b.act(api.ActionStop, "")
			connect(t, b.Address(), "here").Say("t/up", 2, numbers(0, 100)...)
			there := connect(t, address, "there", "t/up")
			there.Say("t/down", 2, numbers(0, 100)...)

			b.Restart("bridge.far.bridge_mode=on")
			here := connect(t, b.Address(), "watcher", "t/#")
			b.act(api.ActionStart, "")
			here.Want("t/down", 2, numbers(0, 100)...)
			there.Want("t/up", 2, numbers(0, 100)...)
			there.Retain("t/valve", "closed")
			here.Want("t/valve", 1, "closed") // and no echo before it
			there.Say("t/valve", 1, "")
			here.Want("t/valve", 1, "")
			if m := b.Engine().RetainedOf("t/valve"); m == nil || string(m.Payload) != "closed" {
				t.Errorf("got the retained message %+v", m)
			}
		})
	}
}

func TestQueuedRetainedValueWinsAtBothBrokers(t *testing.T) {
	for name, c := range map[string]struct {
		before  string   // a setting until the bridge stops
		restart []string // the settings of a restart, if there is one
		remote  string   // is published at the remote broker while the bridge is stopped
	}{
		"restart":             {"bridge_mode=on", []string{"bridge.far.bridge_mode=on"}, ""},
		"upgrade":             {"bridge_mode=off", []string{"bridge.far.bridge_mode=on"}, ""},
		"both sides":          {"bridge_mode=on", nil, "other"},
		"both sides, MQTT 5":  {"proto_ver=mqttv5", nil, "other"},
		"both sides, restart": {"bridge_mode=on", []string{"bridge.far.bridge_mode=on"}, "other"},
	} {
		t.Run(name, func(t *testing.T) {
			address := startMosquitto(t).address
			b := start(t, bridge(address, c.before, "forwards=t/#", "subscription.1.topic=t/#")...)
			b.await(api.ConnectorRunning)
			here, there := connect(t, b.Address(), "here", "t/mark"), connect(t, address, "there", "t/v")
			here.Retain("t/v", "old")
			there.Want("t/v", 1, "old")
			there.Say("t/mark", 1, "settled")
			here.Want("t/mark", 1, "settled")
			b.act(api.ActionStop, "")
			here.Retain("t/v", "new")
			if c.remote != "" {
				connect(t, address, "other").Retain("t/v", c.remote)
				there.Want("t/v", 1, c.remote)
			}
			if c.restart != nil {
				b.Restart(c.restart...)
			}
			here = connect(t, b.Address(), "watcher", "t/#")
			here.Want("t/v", 1, "new")
			b.act(api.ActionStart, "")
			there.Want("t/v", 1, "new")
			there.Say("t/mark", 1, "end")
			for got := ""; got != "end"; {
				m, err := here.Message()
				testkit.Must(t, err)
				if got = m.Payload; got == c.remote {
					c.remote = ""
				} else if m.Topic != "t/mark" {
					t.Errorf("got %+v", m)
				}
			}
			if c.remote != "" {
				t.Error("the remote broker's message is lost")
			}
			connect(t, b.Address(), "late", "t/v").Want("t/v", 1, "new")
			connect(t, address, "late", "t/v").Want("t/v", 1, "new")

			connect(t, address, "other").Retain("t/v", "latest")
			here.Want("t/v", 1, "latest")
			connect(t, b.Address(), "later", "t/v").Want("t/v", 1, "latest")
		})
	}
}

func TestBridgeStateSurvivesHandover(t *testing.T) {
	t.Parallel()
	far := startMosquitto(t)
	settings := append(bridge(far.address, "notification_topic=state", "forwards=#", "subscription.1.topic=down"), "cluster.replication.copies=1")
	cl, nodes := startProcesses(t, settings, settings, settings)
	watcher := connect(t, far.address, "watcher", "state")
	awaitRemote := func(state string) { // the holder repeats its state once
		t.Helper()
		for {
			m, err := watcher.Message()
			if testkit.Must(t, err); m.Payload == state {
				return
			}
		}
	}
	// takeHolder waits until one of the nodes runs the bridge and both brokers say so, and takes that node off the list.
	takeHolder := func() (holder member) {
		t.Helper()
		testkit.Eventually(t, "a node runs the bridge", func() bool {
			i := slices.IndexFunc(nodes, func(n member) bool { return n.pollRow().State == api.ConnectorRunning })
			if i >= 0 {
				holder = nodes[i]
				nodes = slices.Delete(nodes, i, i+1)
			}
			return i >= 0
		})
		awaitRemote("1")
		connect(t, far.address, "late", "state").Want("state", 1, "1")
		testkit.Eventually(t, "the local state is 1", func() bool {
			m, err := connect(t, holder.MQTT, "late", "state").Message()
			return err == nil && m.Payload == "1"
		})
		return holder
	}
	first := takeHolder()
	testkit.Must(t, apiclient.Do(first.api.Lacewing.DrainNode(t.Context(), first.Name)))
	awaitRemote("0")
	cl.Kill(takeHolder().Node)
	awaitRemote("0")
	takeHolder()
}
