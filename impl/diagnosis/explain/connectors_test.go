package explain

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/internal/testnode"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// olderNode answers as release 0.13.0 does, which has fewer queries and finds no connectors.
type olderNode struct{ admin.Node }

func (n olderNode) Ask(ctx context.Context, query string, args any) (any, error) {
	if query == string(askRoom) || query == string(askAdmits) {
		return lostNode(n).Ask(ctx, query, args)
	}
	reply, err := n.Node.Ask(ctx, query, args)
	if w, ok := reply.(messagePath); ok {
		raw, err := json.Marshal(messagePath{Steps: w.Steps, Sure: w.Sure, Ended: w.Ended, Message: w.Message})
		return json.RawMessage(raw), err
	}
	return reply, err
}

func TestExplainBridgeOnAnotherNode(t *testing.T) {
	here, there := newNode(t, "n0", "", nil), newNode(t, "n1", "", nil)
	here.Connect("near")
	there.Connect("far")
	testkit.Must(t, here.Engine.Outbox("bridge/hub").Collect([]string{"up/#"}, false))
	there.Engine.Outbox("bridge/hub").Decline(func(name string, _ packet.QoS) bool { return name == "up/declined" })
	current := testnode.Remote{Node: there.Local}
	for _, c := range []struct {
		name             string
		peer             admin.Node
		row              api.Connector // of the node that runs the bridge
		publisher, topic string
		arrives          api.ExplanationArrives
		says             string
	}{
		{"running", current, api.Connector{State: plugins.StateRunning}, "near", "up/1", "yes", "whether the remote system of bridge hub accepts"},
		{"failing", current, api.Connector{State: plugins.StateAway, Error: new("refused")}, "near", "up/1", "later", "its latest error: refused"},
		{"behind", current, api.Connector{State: plugins.StateRunning, Queue: 7, Oldest: new(time.Now().Add(-time.Hour))}, "near", "up/1", "later", "9 messages, the oldest queued 1h"},
		{"rejected", current, api.Connector{State: plugins.StateRunning, DeadLetters: new(1)}, "near", "up/1", "unsure", "1 dead letter"},
		{"dropping", current, api.Connector{State: plugins.StateAway}, "near", "up/declined", "no", "drop_offline"},
		{"down", lostNode{there.Local}, api.Connector{State: plugins.StateStandby}, "near", "up/1", "unsure", "no node that answers runs it"},
		{"older holder", olderNode{there.Local}, api.Connector{State: plugins.StateRunning}, "near", "up/1", "unsure", "the queue of bridge hub"},
		{"older publisher", olderNode{there.Local}, api.Connector{}, "far", "up/1", "unsure", "n1@h runs an older release"},
	} {
		c.row.Kind, c.row.Name, c.row.Node = plugins.KindBridge, "hub", there.Name
		here.Peers = []admin.Node{c.peer}
		here.x.o.Connectors = func(context.Context) (api.Connectors, error) {
			return api.Connectors{Items: []api.Connector{{Kind: plugins.KindBridge, Name: "hub", Node: here.Name, State: plugins.StateStandby, Queue: 2}, c.row}}, nil
		}
		x := here.explain(api.Question{Topic: c.topic, Publisher: &c.publisher})
		if text := describe(x); x.Arrives != c.arrives || x.Receivers != 0 || !strings.Contains(text, c.says) {
			t.Errorf("%s: got %s for %d clients, want %s with %q: %s", c.name, x.Arrives, x.Receivers, c.arrives, c.says, text)
		}
	}
	if lost := there.Engine.Outbox("bridge/hub").Info().Discarded; lost != 0 {
		t.Errorf("the explanations have counted %d messages as dropped", lost)
	}
}

// describe joins the steps of an explanation with what it has not checked.
func describe(x api.Explanation) string {
	text := fmt.Sprint(x.Unchecked)
	for _, s := range x.Steps {
		text += "; " + s.Message
	}
	return text
}

func TestExplainSizeWithoutPublisher(t *testing.T) {
	w := newWorld(t, "", func(z *engine.Zone) { z.MaxPacketSize = 1 << 20 })
	w.Connect("reader").Subscribe("a", 0)
	ask := func(size int, arrives api.ExplanationArrives, says string) {
		t.Helper()
		if x := w.explain(api.Question{Topic: "a", Receiver: new("reader"), Size: &size}); x.Arrives != arrives || !strings.Contains(describe(x), says) {
			t.Errorf("%d bytes: got %s, want %s with %q: %s", size, x.Arrives, arrives, says, describe(x))
		}
	}
	ask(100, "yes", "the publisher's login and access rules")
	ask(2<<20, "no", "no client may publish")
	large := engine.DefaultZone()
	large.MaxPacketSize = 4 << 20
	testkit.Must(t, w.Engine.SetZone("large", large))
	_, err := w.Engine.AddListener(engine.ListenerOptions{Name: "large", Protocol: "mqtt:tcp", Zone: "large"})
	testkit.Must(t, err)
	ask(2<<20, "unsure", "the publisher's zone")
}

func TestAlmostMatches(t *testing.T) {
	for _, c := range []struct {
		filter, name string
		want         bool
	}{
		{"sensors/#", "sensor/1", true}, {"plant/+/temperature", "plant/7/tempratur", true}, {"a/b", "/A/b", true},
		{"sensors/#", "sensors/1", false}, {"pump1/state", "pump2/state", false}, {"a/b", "a/c", false}, {"sensors/temp", "sensor/tmp", false},
	} {
		if got := almostMatches(c.filter, c.name); got != c.want {
			t.Errorf("%s and %s: got %t", c.filter, c.name, got)
		}
	}
}
