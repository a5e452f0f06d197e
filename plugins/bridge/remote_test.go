package bridge_test

import (
	"crypto/tls"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// These tests run one bridge against a scripted remote broker. Many are kinds of fault that users of other brokers'
// bridges have reported.

// broker is an engine with the bridge "far".
type broker struct {
	*plugintest.Broker
	t *testing.T
}

func start(t *testing.T, settings ...string) broker {
	b := broker{plugintest.Start(t, bridge.Descriptor(), settings...), t}
	testkit.Must(t, b.Engine.EnableRetainer(engine.RetainerOptions{}))
	return b
}

func (b broker) row() plugins.Connector { return b.Plugins.Connectors()[0] }

func (b broker) await(state string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the state "+state, func() bool { return b.row().State == state })
}

func (b broker) awaitError(words string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the error "+words, func() bool { return strings.Contains(b.row().Error, words) })
}

func (b broker) awaitEmpty() {
	b.t.Helper()
	testkit.Eventually(b.t, "the queue is empty", func() bool { return b.row().Queue == 0 })
}

func (b broker) awaitAlarm(words string) {
	b.t.Helper()
	testkit.Eventually(b.t, "the alarm "+words, func() bool { return strings.Contains(fmt.Sprint(b.Engine.Alarms().List()), words) })
}

func (b broker) act(verb, filter string) {
	b.t.Helper()
	testkit.Must(b.t, b.Plugins.Steer(b.t.Context(), plugins.KindBridge, "far", plugins.Action{Verb: verb, Topic: filter, QoS: 1}))
}

// client is a local client.
type client struct {
	*plugintest.Client
	t *testing.T
}

func (b broker) connect(filters ...string) client {
	b.t.Helper()
	c := client{b.Connect(plugintest.Anonymous("here")), b.t}
	for _, f := range filters {
		if code := c.SubscribeWithQoS(f, 2); code != 2 {
			b.t.Fatalf("subscribe to %s: %v", f, code)
		}
	}
	return c
}

func (c client) publish(topic string, qos packet.QoS, retain bool, payload string) {
	c.t.Helper()
	if code := c.PublishWithQoS(topic, payload, qos, retain); code >= packet.UnspecifiedError {
		c.t.Fatalf("publish to %s: %v", topic, code)
	}
}

func (c client) say(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		c.publish(topic, qos, false, p)
	}
}

func (c client) want(topic string, qos packet.QoS, payloads ...string) {
	c.t.Helper()
	for _, p := range payloads {
		if m := c.Message(); string(m.Topic) != topic || string(m.Payload) != p || m.QoS != qos {
			c.t.Fatalf("got %.200q on %s with QoS %d, want %q on %s with QoS %d", m.Payload, m.Topic, m.QoS, p, topic, qos)
		}
	}
}

// TestLimitsOfFarEnd: a bridge that heeds no CONNACK is cut off at each try.
func TestLimitsOfFarEnd(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "forwards=t")...)
	here := b.connect()
	here.publish("t", 2, true, "first")
	here.say("t", 1, strings.Repeat("large", 100), "invalid", "busy")
	limits := packet.Connack{ReceiveMaximum: 1, MaximumQoS: packet.Some[packet.QoS](1), RetainUnavailable: true, MaximumPacketSize: 200}
	far.Accept(packet.V5, limits)
	m := far.Want("first")
	if m.QoS != 1 || m.Retain {
		t.Errorf("got %+v, want QoS 1 without retain", m)
	}
	far.Ack(packet.TypePubrel, 9)
	far.WantAck(packet.TypePubcomp, 9) // and no second message before it
	far.Ack(packet.TypePuback, m.PacketID)
	far.MustSend(&packet.Ack{Kind: packet.TypePuback, PacketID: far.Want("invalid").PacketID, Code: packet.PayloadFormatInvalid})
	far.MustSend(&packet.Ack{Kind: packet.TypePuback, PacketID: far.Want("busy").PacketID, Code: packet.QuotaExceeded})
	far.Ack(packet.TypePuback, far.Want("busy").PacketID)
	b.awaitEmpty()
	if c := b.row(); c.Sent != 2 || c.Dropped != 0 || c.DeadLetters != 2 {
		t.Errorf("got %+v, want two sent and two dead letters", c)
	}
}

// TestSaysWhy: no bridge stops in silence.
func TestSaysWhy(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "client_id=site", "username=ann", "password=hush", "forwards=up", "subscription.1.topic=down")...)
	hello := far.Accept(packet.V311, packet.Connack{Code: packet.NotAuthorized})
	if hello.ClientID != "site" || hello.Username != "ann" || string(hello.Password) != "hush" || hello.CleanStart {
		t.Errorf("got %+v", hello)
	}
	far.Accept(packet.V311, packet.Connack{Code: packet.NotAuthorized}) // without the bridge flag
	b.awaitError("refused the connection")
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(packet.UnspecifiedError)
	b.awaitAlarm("plugin_away.bridge_mqtt.a_subscription_of_bridge_far")
	b.awaitAlarm("a subscription of bridge far was refused")
	b.connect().say("up", 2, "not for everybody")
	far.Want("not for everybody")
	far.Close()
	b.awaitError(`before it accepted "up" (QoS 2`)
}

func TestSilentFarEnd(t *testing.T) {
	t.Parallel()
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "keepalive=1s")...)
	if hello := far.Accept(packet.V311, packet.Connack{}); hello.KeepAlive != 1 {
		t.Errorf("the keep alive is %d", hello.KeepAlive)
	}
	b.awaitError("keep-alive timeout")
	far.Accept(packet.V311, packet.Connack{})
}

func TestRetry(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=t", "retry_interval=100ms")...)
	far.Accept(packet.V311, packet.Connack{})
	b.connect().say("t", 1, "x")
	if first, second := far.Want("x"), far.Want("x"); first.Dup || !second.Dup || first.PacketID != second.PacketID {
		t.Errorf("got %+v and %+v", first, second)
	}
}

// TestUnwanted: what is too large or was not asked for is acknowledged in its turn, and holds nothing up.
func TestUnwanted(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, append(bridgetest.Settings(far.Address), "mqtt.max_packet_size=2KB")...)
	here := b.connect("#")
	far.Accept(packet.V311, packet.Connack{})
	b.act(plugins.AddSubscription, "t")
	far.Grant(1)
	far.MustSend(bridgetest.Message("t", "a", 1, 1), bridgetest.Message("t", strings.Repeat("x", 100_000), 1, 2), bridgetest.Message("other", "x", 1, 3), bridgetest.Message("t", "b", 1, 4))
	for id := range uint16(4) {
		far.WantAck(packet.TypePuback, id+1)
	}
	here.want("t", 1, "a", "b")
	b.act(plugins.DelSubscription, "t")
	bridgetest.Next[*packet.Unsubscribe](far)
}

func TestResendRetained(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "start_type=manual", "forwards=r/#", "resend_retained=on")...)
	b.connect().publish("r/x", 1, true, "kept")
	b.act(plugins.Start, "")
	for i := range 2 {
		far.Accept(packet.V311, packet.Connack{SessionPresent: i > 0})
		far.Ack(packet.TypePuback, far.Want("kept").PacketID)
		b.awaitEmpty()
		far.Close()
	}
}

func wantFilters(t *testing.T, p *bridgetest.Remote, want ...string) *packet.Subscribe {
	t.Helper()
	s := bridgetest.Next[*packet.Subscribe](p)
	if !slices.EqualFunc(s.Filters, want, func(f packet.Subscription, w string) bool { return f.Filter == w }) {
		t.Fatalf("got %+v, want %q", s.Filters, want)
	}
	return s
}

func TestUnsupportedSubscriptions(t *testing.T) {
	t.Parallel()
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "subscription.1.topic=$share/g/a", "subscription.2.topic=b/#", "subscription.3.topic=b/c")...)
	far.Accept(packet.V5, packet.Connack{SharedSubsUnavailable: true, WildcardUnavailable: true})
	far.MustSend(&packet.Suback{PacketID: wantFilters(t, far, "b/c").PacketID, Codes: []packet.ReasonCode{1}})
	b.awaitAlarm("does not support wildcards")
}

func TestDisconnectAtSubscribe(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=up", "subscription.1.topic=forbidden")...)
	b.connect().say("up", 1, "x")
	for range 3 {
		far.Accept(packet.V311, packet.Connack{})
		wantFilters(t, far, "forbidden")
		far.Close()
		b.awaitError(`"forbidden"`)
	}
	far.Accept(packet.V311, packet.Connack{})
	far.Want("x")
}

func TestUnflaggedRetained(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "subscription.1.topic=r", "unflagged_retained=on")...)
	here := b.connect("r")
	here.publish("r", 1, true, "old")
	here.want("r", 1, "old")
	far.Accept(packet.V311, packet.Connack{})
	far.Grant(1)
	far.MustSend(bridgetest.Message("r", "old", 1, 1), bridgetest.Message("r", "new", 1, 2))
	here.want("r", 1, "new")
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
	start(t, bridgetest.Settings("mqtts://"+server.Listener.Addr().String(), "alpn=x-amzn-mqtt-ca", "reconnect_interval=1m")...)
	if got := <-offered; !slices.Equal(got, []string{"x-amzn-mqtt-ca"}) {
		t.Errorf("got %q", got)
	}
}

func TestRejectedCertificateIsNamed(t *testing.T) {
	server := httptest.NewUnstartedServer(nil)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	defer server.Close()
	start(t, bridgetest.Settings("mqtts://"+server.Listener.Addr().String(), "verify=verify_none")...).awaitError("rejected the bridge's certificate")
}

// On a slow link, the SUBACK arrives after everything that the remote broker has queued.
func TestForwardsBehindIncomingBacklog(t *testing.T) {
	far := bridgetest.NewRemote(t)
	b := start(t, bridgetest.Settings(far.Address, "forwards=up", "subscription.1.topic=down")...)
	far.Accept(packet.V311, packet.Connack{})
	request := bridgetest.Next[*packet.Subscribe](far)
	_, err := b.Engine.Publish(&engine.Message{Topic: "up", Payload: []byte("reading")})
	testkit.Must(t, err)
	testkit.Eventually(t, "the reading is forwarded", func() bool {
		far.MustSend(bridgetest.Message("down", "backlog", 0, 0))
		return b.row().Sent == 1
	})
	far.Want("reading")
	far.MustSend(bridgetest.Message("down", "backlog", 1, 7))
	far.WantAck(packet.TypePuback, 7)
	far.MustSend(&packet.Suback{PacketID: request.PacketID, Codes: []packet.ReasonCode{1}})
	b.await("running")
}
