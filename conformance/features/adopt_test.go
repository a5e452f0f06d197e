package features

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func durable(id string, v packet.Version) packet.Connect {
	return packet.Connect{Version: v, ClientID: id, SessionExpiry: 3600}
}

// device connects with a durable session, which has to be present or not.
func device(t *testing.T, address string, hello packet.Connect, present bool) client {
	t.Helper()
	c := nodetest.Dial(t, address, hello)
	if c.Ack.SessionPresent != present {
		t.Fatalf("session present: got %v, want %v", !present, present)
	}
	return c
}

// asleep leaves a session of that device, subscribed to its name, in which payloads wait.
func asleep(t *testing.T, address string, hello packet.Connect, qos packet.QoS, payloads ...string) {
	t.Helper()
	c := device(t, address, hello, false)
	testkit.Must(t, c.Subscribe(hello.ClientID, 2))
	c.Leave()
	connect(t, address, "filler").Say(hello.ClientID, qos, payloads...)
}

// expect imports the session of such a device. It reports whether the session was in use, and so was left unchanged.
func (b remoteControl) expect(id string, payloads ...string) (inUse bool) {
	b.t.Helper()
	s := nodeapi.ImportSession{ClientId: id, Subscriptions: []nodeapi.ImportSubscription{{Filter: id, Qos: 2}}}
	for _, p := range payloads {
		s.Queue = append(s.Queue, nodeapi.ImportMessage{Topic: id, Qos: 1, Payload: []byte(p)})
	}
	done := b.importSession(s)
	if len(done.Faults) > 0 {
		b.t.Fatalf("import: %q", done.Faults)
	}
	return done.Kept == 1
}

func adopting(address string, more ...string) []string {
	return append([]string{"adopt.from=mqtt://" + address, "adopt.timeout=1m", "adopt.quiet=10ms"}, more...)
}

// bothWays is the bridge of docs/guides/migration.md.
func bothWays(address string) []string {
	return []string{"bridge.old.address=" + address, "bridge.old.proto_ver=mqttv5", "bridge.old.forwards=#", "bridge.old.subscription.1.topic=+/#", "bridge.old.subscription.1.qos=2"}
}

// nothingMore wants that the next message is one that the client publishes now.
func nothingMore(c client, topic string) {
	c.Say(topic, 1, "the end")
	c.Want(topic, 1, "the end")
}

// awaitLink returns when the bridge brings what is published at the remote broker.
func (b *broker) awaitLink(address string) {
	there, here := connect(b.t, address, "probe"), connect(b.t, b.Address(), "probe", "probe")
	defer here.Leave()
	testkit.Eventually(b.t, "the bridge has subscribed", func() bool {
		there.Say("probe", 1, "")
		return len(here.Messages()) > 0
	})
}

// The name of the old broker may lead here one day. That must neither go round for ever nor end a session.
func TestAdoptFromItself(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	b := start(t, adopting(address, "listener.tcp.external="+address)...)
	b.expect("d", "kept")
	device(t, address, durable("d", packet.V5), true).Want("d", 1, "kept")
}

// Passwords go to the old broker only when its certificate is good, and only those that are good here.
func TestAdoptOverTLS(t *testing.T) {
	t.Parallel()
	users := []string{"plugins.loaded=auth_username", "auth.user.1.username=ann", "auth.user.1.password=secret"}
	old := start(t, append(users, "listener.ssl.external=127.0.0.1:0")...)
	old.expect("d", "for ann")
	b := start(t, append(users, "adopt.from=mqtts://"+old.Addr("mqtt:ssl external"), "adopt.timeout=1m")...)
	hello := durable("d", packet.V311)
	hello.Username, hello.HasUsername, hello.Password, hello.HasPassword = "ann", true, []byte("wrong"), true
	if _, err := testclient.Open(b.Address(), hello); err == nil || b.Engine().Handovers().Failed > 0 {
		t.Errorf("a wrong password: got %v, %+v", err, b.Engine().Handovers())
	}
	hello.Password = []byte("secret")
	device(t, b.Address(), hello, false).Leave()
	testkit.Eventually(t, "an alarm names the certificate", func() bool { return strings.Contains(fmt.Sprint(b.Engine().Alarms().List()), "x509") })
	b.Restart("adopt.ssl.cacertfile=" + filepath.Join(old.Settings["node.data_dir"], "certs", "cert.pem"))
	device(t, b.Address(), hello, true).Want("d", 1, "for ann")
}
