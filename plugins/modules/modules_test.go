package modules

import (
	"encoding/json"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// TestModules connects a client that is subscribed by the broker, has its topics rewritten,
// and is told of to another.
func TestModules(t *testing.T) {
	b := plugintest.Start(t, Descriptor(),
		"module.subscription=on", "module.subscription.1.topic=to/%c/%u",
		"module.rewrite=on", "module.rewrite.rule.1=x/# ^x/(.+)$ to/$1")
	watch := b.Connect(plugintest.Anonymous("watch"))
	watch.Subscribe("$SYS/brokers/+/clients/#")
	c := b.Connect(plugintest.User("c1", "ann", ""))
	m := watch.Message()
	if want := "$SYS/brokers/" + plugintest.Node + "/clients/c1/connected"; string(m.Topic) != want {
		t.Errorf("got a message on %s, want %s", m.Topic, want)
	}
	var body struct {
		ClientID, Username string
		TS                 int64
	}
	if err := json.Unmarshal(m.Payload, &body); err != nil || body.ClientID != "c1" || body.Username != "ann" || body.TS != b.Now().Unix() {
		t.Errorf("got %s (%v), want c1, ann and the time of the engine, %d", m.Payload, err, b.Now().Unix())
	}
	watch.Publish("x/c1/ann", "hello", false)
	c.Want("to/c1/ann", "hello")
}

func TestPresenceFormat4(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "compat.release=5.8")
	watch := b.Connect(plugintest.Anonymous("watch"))
	watch.Subscribe("$SYS/brokers/+/clients/c1/+")
	b.Connect(plugintest.Anonymous("c1"))
	b.Connect(plugintest.Anonymous("c1"))
	for _, want := range []map[string]any{{"connack": 0.0, "clean_start": true, "expiry_interval": 0.0}, {"reason": "discarded"}} {
		var got map[string]any
		if err := json.Unmarshal(watch.Message().Payload, &got); err != nil {
			t.Fatal(err)
		}
		want["clientid"], want["username"], want["protocol"] = "c1", "undefined", "mqtt"
		for name, value := range want {
			if got[name] != value {
				t.Errorf("%s: got %v, want %v", name, got[name], value)
			}
		}
		for _, name := range []string{"ts", "connected_at"} {
			if ms, _ := got[name].(float64); ms < 1e11 {
				t.Errorf("%s: got %v, want milliseconds", name, got[name])
			}
		}
	}
}

func TestAutomaticSubscriptionIsMounted(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "module.subscription=on", "module.subscription.1.topic=cmd/%c")
	backend := b.Connect(plugintest.Anonymous("backend"))
	z := engine.DefaultZone()
	z.Mountpoint = "south/"
	testkit.Must(t, b.Engine.SetZone(engine.DefaultZoneName, z))
	c := b.Connect(plugintest.Anonymous("d"))
	backend.Publish("cmd/d", "shared", false)
	backend.Publish("south/cmd/d", "own", false)
	c.Want("cmd/d", "own")
	c.WantNothing("only its own topic is subscribed")
}

func TestRewriteRunsWhileSettingsChange(t *testing.T) {
	rewrite := map[string]string{"module.rewrite": "on", "module.rewrite.rule.1": "x/# ^x/(.+)$ x/x/$1"}
	b := plugintest.Start(t, Descriptor())
	c := b.Connect(plugintest.Anonymous("c"))
	c.Subscribe("#")
	b.Configure(rewrite)
	b.WhileConfiguring("module.presence.qos", []string{"0", "2"}, rewrite, func() {
		c.Publish("x/1", "once", false)
		c.Want("x/x/1", "once")
	})
	b.Configure(nil)
	c.Publish("x/1", "unchanged", false)
	c.Want("x/1", "unchanged")
}

func TestPresenceIsOffWithEMQTopics(t *testing.T) {
	b := plugintest.Start(t, Descriptor())
	watch := b.Connect(plugintest.Anonymous("watch"))
	watch.Subscribe("$SYS/brokers/+/clients/#")
	for _, id := range []string{"hidden", "shown"} {
		s := b.Engine.Settings()
		s.NoSysEMQ = id == "hidden"
		if err := b.Engine.Configure(s); err != nil {
			t.Fatal(err)
		}
		b.Connect(plugintest.Anonymous(id))
	}
	if got, want := string(watch.Message().Topic), "$SYS/brokers/"+plugintest.Node+"/clients/shown/connected"; got != want {
		t.Errorf("got a message on %s, want %s", got, want)
	}
}
