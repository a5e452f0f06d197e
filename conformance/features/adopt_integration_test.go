//go:build integration

package features

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAdopt(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	b := start(t, adopting(old.address, "zone.external.max_mqueue_len=5")...)
	for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
		for qos := packet.QoS(1); qos <= 2; qos++ {
			id := fmt.Sprintf("d%d%d", v, qos)
			asleep(t, old.address, durable(id, v), qos, numbers(0, 130)...)
			b.expect(id)
			connect(t, b.Address(), "here").Say(id, qos, "0", "new")
			c := device(t, b.Address(), durable(id, v), v != packet.V31)
			c.Want(id, qos, append(numbers(0, 130), "0", "new")...)
			nothingMore(c, id)
			device(t, old.address, durable(id, packet.V311), false)
		}
	}
	if got := b.Engine().Handovers(); got != (engine.HandoverCounts{Sessions: 6, Messages: 780}) || b.Engine().PendingImports() != nil {
		t.Errorf("got %+v, and %q are awaited", got, b.Engine().PendingImports())
	}

	t.Log("without an import, or with one that is out of date, the device has to subscribe")
	_, err := b.Engine().ImportSession(t.Context(), engine.ImportedSession{ClientID: "stale", Subscriptions: []engine.Subscription{{Filter: "other"}}})
	testkit.Must(t, err)
	for _, id := range []string{"unknown", "stale"} {
		asleep(t, old.address, durable(id, packet.V311), 1, "a", "b")
		device(t, b.Address(), durable(id, packet.V311), false).Want(id, 1, "a", "b")
	}

	t.Log("a queue comes once")
	asleep(t, old.address, durable("both", packet.V5), 1, "a", "a", "b")
	b.expect("both", "a", "a")
	c := device(t, b.Address(), durable("both", packet.V5), true)
	c.Want("both", 1, "a", "a", "b")
	if !b.expect("both", "a", "a") {
		t.Error("a session is imported into after its client has come")
	}
	nothingMore(c, "both")

	t.Log("a clean start ends the old session, and a new device leaves none there")
	hello := durable("clean", packet.V5)
	asleep(t, old.address, hello, 1, "unwanted")
	hello.CleanStart = true
	device(t, b.Address(), hello, false)
	device(t, b.Address(), durable("new", packet.V5), false)
	device(t, old.address, durable("clean", packet.V5), false)
	device(t, old.address, durable("new", packet.V5), false)
}

// What a device has taken at the old broker does not come again from the copies that its session here has collected.
func TestAdoptDropsCopies(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	b := start(t, adopting(old.address, bothWays(old.address)...)...)
	b.awaitLink(old.address)
	b.expect("d")
	there, here := connect(t, old.address, "there"), connect(t, b.Address(), "here", "mark")
	c := device(t, old.address, durable("d", packet.V311), false)
	testkit.Must(t, c.Subscribe("d", 2))
	for _, from := range []client{there, here} {
		from.Say("d", 1, "taken")
		c.Want("d", 1, "taken")
	}
	testkit.Must(t, c.Subscribe("d", 2)) // behind its acknowledgements
	c.Leave()
	there.Say("d", 1, "waits there")
	there.Say("mark", 1, "")
	here.Want("mark", 1, "")
	here.Say("d", 1, "has crossed")
	b.awaitEmpty()
	b.act("stop", "")
	b.await("stopped")
	here.Say("d", 1, "has not crossed")
	c = device(t, b.Address(), durable("d", packet.V311), true)
	c.Want("d", 1, "waits there", "has crossed", "has not crossed")
	nothingMore(c, "d")
}

// A device that holds a message of QoS 2 back until PUBREL gets that from here.
func TestAdoptReleases(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	b := start(t, adopting(old.address)...)
	hello := durable("d", packet.V311)
	asleep(t, old.address, hello, 2, "held")
	b.expect("d")
	c, err := testclient.Open(old.address, hello)
	testkit.Must(t, err)
	p, err := c.Next(testkit.Timeout)
	testkit.Must(t, err)
	id := p.(*packet.Publish).PacketID
	testkit.Must(t, c.Send(&packet.Ack{Kind: packet.TypePubrec, PacketID: id}))
	_, err = c.Next(testkit.Timeout) // which is lost
	testkit.Must(t, errors.Join(err, c.Close()))
	c, err = testclient.Open(b.Address(), hello)
	testkit.Must(t, err)
	defer c.Close()
	p, err = c.Next(testkit.Timeout)
	if a, ok := p.(*packet.Ack); !ok || a.Kind != packet.TypePubrel || a.PacketID != id {
		t.Errorf("got %+v, %v; want PUBREL %d", p, err, id)
	}
}

// An adoption that is broken off goes on where it was, also after a restart, and so does its delivery.
func TestAdoptInParts(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	b := start(t, adopting(old.address, "adopt.on_error=refuse", "adopt.max_queue=20KB")...)
	hello := durable("d", packet.V5)
	hello.ReceiveMaximum = 1
	asleep(t, old.address, hello, 1, numbers(0, 100)...)
	b.expect("d")
	connect(t, b.Address(), "here").Say("d", 1, "new")
	if _, err := testclient.Open(b.Address(), hello); !errors.Is(err, packet.ServerUnavailable) {
		t.Fatalf("got %v, want a refusal", err)
	}
	b.Restart("adopt.max_queue=1MB")
	raw, err := testclient.Open(b.Address(), hello)
	testkit.Must(t, err)
	_, err = raw.Next(testkit.Timeout)
	testkit.Must(t, errors.Join(err, raw.Close()))
	b.Restart()
	c := device(t, b.Address(), hello, true)
	for next := 0; next < 100; { // those whose acknowledgement was cut off may come again
		m, err := c.Message()
		var n int
		if _, bad := fmt.Sscan(m.Payload, &n); err != nil || bad != nil || n > next {
			t.Fatalf("got %v, %v; want %d", m, err, next)
		}
		next = max(next, n+1)
	}
	c.Want("d", 1, "new")
}

func TestAdoptWhileTheOldIsAway(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	wire := newLine(t, old.address)
	b := start(t, adopting(wire.address)...)
	hello := durable("d", packet.V5)
	asleep(t, old.address, hello, 1, "late")
	b.expect("d")
	wire.set(false)
	device(t, b.Address(), hello, true).Leave()
	wire.set(true)
	device(t, b.Address(), hello, true).Want("d", 1, "late")
}

func TestAdoptInACluster(t *testing.T) {
	t.Parallel()
	old := startMosquitto(t)
	_, nodes := startProcesses(t, adopting(old.address), adopting(old.address), adopting(old.address))
	hello := durable("d", packet.V311)
	asleep(t, old.address, hello, 1, numbers(2, 50)...)
	nodes[0].expect("d", "0", "1")
	if !nodes[2].expect("d") {
		t.Error("two nodes have the session")
	}
	connect(t, nodes[0].MQTT, "here").Say("d", 1, "50")
	c := device(t, nodes[1].MQTT, hello, true)
	c.Want("d", 1, numbers(0, 51)...)
	nothingMore(c, "d")
}
