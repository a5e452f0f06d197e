package connectors

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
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

func wantFilters(p *puppet, want ...string) *packet.Subscribe {
	p.t.Helper()
	s := next[*packet.Subscribe](p)
	if !slices.EqualFunc(s.Filters, want, func(f packet.Subscription, w string) bool { return f.Filter == w }) {
		p.t.Fatalf("got %+v, want %q", s.Filters, want)
	}
	return s
}

func TestUnsupportedSubscriptions(t *testing.T) {
	t.Parallel()
	far := newPuppet(t)
	b := start(t, bridge(far.address, "proto_ver=mqttv5", "subscription.1.topic=$share/g/a", "subscription.2.topic=b/#", "subscription.3.topic=b/c")...)
	far.accept(packet.V5, packet.Connack{SharedSubsUnavailable: true, WildcardUnavailable: true})
	far.send(&packet.Suback{PacketID: wantFilters(far, "b/c").PacketID, Codes: []packet.ReasonCode{1}})
	b.awaitAlarm("does not support wildcards")
}

func TestDisconnectAtSubscribe(t *testing.T) {
	far := newPuppet(t)
	b := start(t, bridge(far.address, "forwards=up", "subscription.1.topic=forbidden")...)
	connect(t, b.Address(), "here").Say("up", 1, "x")
	for range 3 {
		far.accept(packet.V311, packet.Connack{})
		wantFilters(far, "forbidden")
		far.Close()
		b.awaitError(`"forbidden"`)
	}
	far.accept(packet.V311, packet.Connack{})
	far.want("x")
}

func TestSubscriptionRemovedWhileDown(t *testing.T) {
	far := newPuppet(t)
	b := start(t, bridge(far.address, "subscription.1.topic=old")...)
	far.accept(packet.V311, packet.Connack{})
	far.grant(1)
	b.await(api.ConnectorRunning)
	b.Stop()
	far = newPuppet(t)
	b.Restart("bridge.far.address="+far.address, "bridge.far.subscription.1.topic=new")
	far.accept(packet.V311, packet.Connack{SessionPresent: true})
	far.grant(1)
	if got := next[*packet.Unsubscribe](far).Filters; !slices.Equal(got, []string{"old"}) {
		t.Errorf("got %q", got)
	}
}

func TestUnflaggedRetained(t *testing.T) {
	far := newPuppet(t)
	b := start(t, bridge(far.address, "subscription.1.topic=r", "unflagged_retained=on")...)
	here := connect(t, b.Address(), "here", "r")
	here.Retain("r", "old")
	here.Want("r", 1, "old")
	far.accept(packet.V311, packet.Connack{})
	far.grant(1)
	far.send(message("r", "old", 1, 1), message("r", "new", 1, 2))
	here.Want("r", 1, "new")
}

func TestBridgeFlagFallback(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer socket.Close()
	b := start(t, bridge(socket.Addr().String(), "bridge_mode=on")...)
	for _, step := range []struct{ level, returnCode byte }{{0x84, 1}, {4, 0}} {
		c, err := socket.Accept()
		testkit.Must(t, err)
		defer c.Close()
		hello := make([]byte, 200)
		_, err = c.Read(hello)
		testkit.Must(t, err)
		if hello[8] != step.level {
			t.Fatalf("got protocol level %#x, want %#x", hello[8], step.level)
		}
		_, err = c.Write([]byte{0x20, 2, 0, step.returnCode})
		testkit.Must(t, err)
	}
	b.await(api.ConnectorRunning)
}

func TestALPN(t *testing.T) {
	offered := make(chan []string, 1)
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		select {
		case offered <- hello.SupportedProtos:
		default:
		}
		return nil, nil
	}}
	server.StartTLS()
	defer server.Close()
	start(t, bridge("mqtts://"+server.Listener.Addr().String(), "alpn=x-amzn-mqtt-ca", "reconnect_interval=1m")...)
	if got := <-offered; !slices.Equal(got, []string{"x-amzn-mqtt-ca"}) {
		t.Errorf("got %q", got)
	}
}

func TestManageBridges(t *testing.T) {
	far, ctx := newPuppet(t), t.Context()
	b := start(t, "bridge.fixed.address="+far.address, "bridge.fixed.start_type=manual")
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
	settings := api.BridgeSettings{"address": far.address, "username": "ann", "password": "hush", "forwards": "t", "keepalive": "0"}
	fails(create("fixed", settings), "already exists")
	fails(create("a.b", settings), "letters")
	fails(create("new", api.BridgeSettings{"forwards": "t"}), "address")
	fails(create("new", api.BridgeSettings{"address": far.address, "forwards": "a/#/b"}), "forwards")
	fails(create("mqtt", api.BridgeSettings{"address": far.address, "fixed.forwards": "#"}), "unknown key")
	fails(apiclient.Do(calls.DeleteBridge(ctx, "fixed")), "configuration file")
	testkit.Must(t, create("added", settings))
	connect(t, b.Address(), "here").Say("t", 1, "queued")
	far.accept(packet.V311, packet.Connack{})
	far.want("queued")

	got, err := apiclient.Fetch[api.Bridge](calls.GetBridge(ctx, "added"))
	testkit.Must(t, err)
	if settings = got.Value.Settings; settings["password"] != "******" || got.Value.Source != api.BridgeFromAPI {
		t.Fatalf("got %+v", got.Value)
	}
	settings["mountpoint"] = "up/"
	testkit.Must(t, apiclient.Do(calls.UpdateBridge(ctx, "added", api.BridgeUpdate{Settings: settings})))
	if hello := far.accept(packet.V311, packet.Connack{}); string(hello.Password) != "hush" || string(far.want("queued").Topic) != "up/t" {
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
