//go:build linux && integration

package races

import (
	"fmt"
	"net"
	"path"
	"strconv"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

type race struct {
	name, carrier string
	run           func(*trial)
}

func TestSingleNode(t *testing.T) {
	runRaces(t, 1, *rounds, []race{
		{"last-words", "tcp", lastWords}, {"last-words", "ssl", lastWords}, {"last-words", "ws", lastWords},
		{"exactly-once", "tcp", exactlyOnce}, {"events", "tcp", eventsInOrder}, {"two-publishers", "tcp", twoPublishers},
	})
}

func TestCluster(t *testing.T) {
	runRaces(t, 3, *rounds/4, []race{
		{"last-words", "tcp", lastWords}, {"exactly-once", "tcp", exactlyOnce}, {"returning-subscriber", "tcp", returningSubscriber},
	})
}

// runRaces runs the races side by side, so that they keep each other's loops busy.
func runRaces(t *testing.T, size, rounds int, races []race) {
	nodes := startNodes(t, size)
	for _, r := range races {
		for _, v := range []packet.Version{packet.V311, packet.V5} {
			id := fmt.Sprintf("%s-%s-%d", r.name, r.carrier, v)
			t.Run(id, func(t *testing.T) {
				t.Parallel()
				r.run(&trial{T: t, nodes: nodes, carrier: r.carrier, version: v, rounds: rounds, id: id})
			})
		}
	}
}

func (x *trial) message(payload string, qos packet.QoS, id int) *packet.Publish {
	return &packet.Publish{Topic: []byte(x.id), Payload: []byte(payload), QoS: qos, PacketID: uint16(id)}
}

// helloFor alternates between a client whose first message waits for the HTTP service, and one that has no access rules.
func helloFor(round int) packet.Connect {
	if round%3 == 0 {
		return packet.Connect{Username: "user", HasUsername: true, Password: []byte("secret"), HasPassword: true}
	}
	return packet.Connect{}
}

// lastWords is a device that publishes, disconnects without reading, and returns at once. It loses no message and leaves no will.
func lastWords(x *trial) {
	watcher := x.watch(x.id, 1)
	nc := x.dial(0)
	for round := range x.rounds {
		hello := helloFor(round)
		hello.CleanStart = round%8 < 4
		hello.Will = &packet.Will{Topic: x.id, Payload: []byte("will")}
		c := x.login(nc, hello)
		nc = x.dial(round + 1)
		if round%2 == 0 {
			testkit.Must(x, c.Send(x.message("online", 0, 0)))
		} else { // the unread PUBACK turns the close into a reset
			testkit.Must(x, c.Send(x.message("online", 1, 1)))
		}
		if round > 0 {
			x.expect(watcher, round, "online", "offline")
		}
		testkit.Must(x, c.Send(x.message("offline", 0, 0), &packet.Disconnect{}))
		_ = c.Close() // the node may have closed first
	}
	_ = nc.Close() // it was never used
}

// exactlyOnce is a device that sends QoS 2 messages, connects again at the same moment, and completes the exchanges there.
func exactlyOnce(x *trial) {
	const burst = 5
	watcher := x.watch(x.id, 2)
	carrier := x.dial(0)
	c := x.login(carrier, helloFor(0))
	for round := range x.rounds {
		var pending []packet.Packet
		var want []string
		for i := range burst {
			want = append(want, fmt.Sprint(round, "/", i))
			pending = append(pending, x.message(want[i], 2, i+1))
		}
		nc, old := x.dial(round+1), c
		testkit.Must(x, old.Send(pending...))
		if round%2 == 0 {
			_ = old.Close() // its acknowledgments are lost
		} else if round%32 != 1 { // an open connection delays the takeover
			_ = carrier.(*net.TCPConn).CloseWrite() // fails if login has had to dial again
		}
		carrier = nc
		c = x.login(nc, helloFor(round+1))
		for _, m := range pending {
			m.(*packet.Publish).Dup = true
		}
		for p, err := old.Next(testkit.Timeout); err == nil; p, err = old.Next(testkit.Timeout) {
			if a, ok := p.(*packet.Ack); ok {
				pending[a.PacketID-1] = &packet.Ack{Kind: packet.TypePubrel, PacketID: a.PacketID}
			}
		}
		_ = old.Close() // it has ended
		x.completeExchanges(c, pending)
		testkit.Must(x, c.Send(x.message("end", 0, 0)))
		x.expect(watcher, round, append(want, "end")...)
		if round%3 == 2 { // the next burst finds no cached access decision
			_ = c.Close()
			carrier = x.dial(round + 1)
			c = x.login(carrier, helloFor(0))
		}
	}
	_ = c.Close() // the test is over
}

// completeExchanges sends PUBLISH or PUBREL packets, and waits for the PUBCOMP of each.
func (x *trial) completeExchanges(c *testclient.Conn, pending []packet.Packet) {
	testkit.Must(x, c.Send(pending...))
	for open := len(pending); open > 0; {
		p, err := c.Next(testkit.Timeout)
		testkit.Must(x, err)
		switch a, ok := p.(*packet.Ack); {
		case !ok || a.Code.Failed():
			x.Fatalf("got %+v, want an acknowledgment", p)
		case a.Kind == packet.TypePubrec:
			testkit.Must(x, c.Send(&packet.Ack{Kind: packet.TypePubrel, PacketID: a.PacketID}))
		default:
			open--
		}
	}
}

// eventsInOrder checks that the end of a connection is reported before the next one.
func eventsInOrder(x *trial) {
	watcher := x.watch("$SYS/brokers/+/clients/"+x.id+"/+", 0)
	c := x.login(x.dial(0), packet.Connect{CleanStart: true})
	x.next(watcher)
	for round := range x.rounds {
		nc := x.dial(0)
		testkit.Must(x, c.Send(&packet.Disconnect{}))
		_ = c.Close() // the node may have closed first
		c = x.login(nc, packet.Connect{CleanStart: true})
		for _, want := range []string{"disconnected", "connected"} {
			if got := path.Base(x.next(watcher).Topic); got != want {
				x.Fatalf("round %d: got the event %q, want %q", round, got, want)
			}
		}
	}
	_ = c.Close() // the test is over
}

// twoPublishers retain values on one topic at the same moment. The last live value is the retained one.
func twoPublishers(x *trial) {
	watcher, a, b := x.watch(x.id, 0), x.client("a", 0), x.client("b", 0)
	for round := range x.rounds * 4 {
		testkit.Must(x, a.Publish(x.id, 0, true, "a"))
		testkit.Must(x, b.Publish(x.id, 0, true, "b"))
		x.next(watcher)
		last := x.next(watcher).Payload
		testkit.Must(x, watcher.Subscribe(x.id, 0))
		x.expect(watcher, round, last)
	}
}

// returningSubscriber unsubscribes and subscribes again, while a client on another node retains two values. Its last value is the second.
func returningSubscriber(x *trial) {
	watcher, publisher := x.watch(x.id, 0), x.client("publisher", 1)
	testkit.Must(x, watcher.Subscribe(x.id+"/end", 0))
	for round := range x.rounds {
		newest := strconv.Itoa(2*round + 1)
		first := publisher.Begin(x.id, 2, true, strconv.Itoa(2*round))
		testkit.Must(x, watcher.Send(&packet.Unsubscribe{PacketID: 65535, Filters: []string{x.id}}))
		for range round % 4 { // each is a round trip to the node, which varies the timing
			testkit.Must(x, watcher.Publish(x.id+"/unheard", 1, false, ""))
		}
		second := publisher.Begin(x.id, 2, true, newest)
		testkit.Must(x, watcher.Subscribe(x.id, 0))
		testkit.Must(x, first())
		testkit.Must(x, second())
		testkit.Must(x, publisher.Publish(x.id+"/end", 1, false, "end"))
		for hasNewest, hasEnded := false, false; !hasNewest || !hasEnded; {
			switch got := x.next(watcher).Payload; {
			case got == "end":
				hasEnded = true
			case got == newest:
				hasNewest = true
			case hasNewest:
				x.Fatalf("round %d: got %q after %q", round, got, newest)
			}
		}
	}
}
