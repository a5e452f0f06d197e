package features

import (
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

func TestPrefixes(t *testing.T) {
	far := start(t)
	b := start(t, bridge(far.Address(), "forwards=$share/g/site/a,$queue/site/b", "strip_prefix=site/", "mountpoint=up/",
		"subscription.1.topic=$local/hub/c", "receive_strip_prefix=hub/")...)
	b.await(api.ConnectorRunning)
	here, there := connect(t, b.Address(), "here", "c"), connect(t, far.Address(), "there", "up/#")
	for _, level := range []string{"a", "b"} {
		here.Say("site/"+level, 1, "x")
		there.Want("up/"+level, 1, "x")
	}
	there.Say("hub/c", 1, "y")
	here.Want("c", 1, "y")
}

func TestSubscriptionRemovedWhileDown(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridge(far.Address, "subscription.1.topic=old")...)
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	b.await(api.ConnectorRunning)
	b.Stop()
	far = bridgetest.NewRemote(t)
	b.Restart("bridge.far.address="+far.Address, "bridge.far.subscription.1.topic=new")
	far.Accept(packet.V311, packet.Connack{SessionPresent: true})
	far.Grant(1)
	if got := bridgetest.Next[*packet.Unsubscribe](far).Filters; !slices.Equal(got, []string{"old"}) {
		t.Errorf("got %q", got)
	}
}

func TestManageBridges(t *testing.T) {
	far, ctx := bridgetest.NewRemote(t), t.Context()
	b := start(t, "bridge.fixed.address="+far.Address, "bridge.fixed.start_type=manual")
	calls := b.API.Lacewing
	fails := func(err error, want string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	create := func(name string, settings api.BridgeSettings) error {
		return apiclient.Do(calls.CreateBridge(ctx, api.NewBridge{Name: name, Settings: settings}))
	}
	settings := api.BridgeSettings{"address": far.Address, "username": "ann", "password": "hush", "forwards": "t", "keepalive": "0", "proto_ver": "mqttv4"}
	fails(create("fixed", settings), "already exists")
	fails(create("a.b", settings), "letters")
	fails(create("new", api.BridgeSettings{"forwards": "t"}), "address")
	fails(create("new", api.BridgeSettings{"address": far.Address, "forwards": "a/#/b"}), "forwards")
	fails(create("mqtt", api.BridgeSettings{"address": far.Address, "fixed.forwards": "#"}), "unknown key")
	fails(apiclient.Do(calls.DeleteBridge(ctx, "fixed")), "configuration file")
	testkit.Must(t, create("added", settings))
	connect(t, b.Address(), "here").Say("t", 1, "queued")
	far.Accept(packet.V311, packet.Connack{})
	far.Want("queued")

	got, err := apiclient.Fetch[api.Bridge](calls.GetBridge(ctx, "added"))
	testkit.Must(t, err)
	if settings = got.Value.Settings; settings["password"] != "******" || got.Value.Source != api.BridgeFromAPI {
		t.Fatalf("got %+v", got.Value)
	}
	settings["mountpoint"] = "up/"
	testkit.Must(t, apiclient.Do(calls.UpdateBridge(ctx, "added", api.BridgeUpdate{Settings: settings})))
	if hello := far.Accept(packet.V311, packet.Connack{}); string(hello.Password) != "hush" || string(far.Want("queued").Topic) != "up/t" {
		t.Errorf("got %+v", hello)
	}
	other := start(t)
	settings["address"] = other.Address()
	fails(apiclient.Do(calls.UpdateBridge(ctx, "added", api.BridgeUpdate{Settings: settings})), "enter the secret again")
	fails(apiclient.Do(calls.TestBridge(ctx, api.BridgeTest{Name: new("added"), Settings: settings})), "enter the secret again")
	for address, ok := range map[string]bool{other.Address(): true, testkit.Address(t): false} {
		r, err := apiclient.Fetch[api.BridgeTestResult](calls.TestBridge(ctx, api.BridgeTest{Settings: api.BridgeSettings{"address": address}}))
		if err != nil || r.Value.Ok != ok {
			t.Errorf("%s: got %+v, %v", address, r.Value, err)
		}
	}

	b.Restart()
	calls = b.API.Lacewing
	testkit.Must(t, apiclient.Do(calls.DeleteBridge(ctx, "added")))
	connect(t, b.Address(), "here").Say("t", 1, "not queued")
	if c := b.row(); c.State != api.ConnectorRemoved || c.Queue != 1 {
		t.Errorf("got %+v", c)
	}
	fails(apiclient.Do(calls.GetBridge(ctx, "added")), "no such bridge")
}
