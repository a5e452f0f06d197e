package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// publishAndVanish sends p in a persistent MQTT 5 session, waits for the first answer, and drops the connection.
func (w *world) publishAndVanish(m *machine, p *packet.Publish) {
	w.t.Helper()
	socket, err := w.dial(m.Address(mqttPort))
	testkit.Must(w.t, err)
	defer socket.Close()
	conn, err := testclient.Over(socket, packet.Connect{Version: packet.V5, ClientID: "vanishing", SessionExpiry: 86400})
	testkit.Must(w.t, err)
	testkit.Must(w.t, conn.Send(p))
	_, err = conn.Next(time.Minute)
	testkit.Must(w.t, err)
}

// A subscription that crosses a retained message on another node gets that message last, and only once.
func TestSubscriptionCrossesRetainedMessage(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		p := w.connect(w.members[0], "p", true)
		for i := range 20 {
			topic, s := fmt.Sprint("config/", i), w.connect(w.members[1], fmt.Sprint("s", i), i%2 == 0)
			if i%4 < 2 {
				testkit.Must(w.t, p.Publish(topic, 2, true, "old"))
			}
			time.Sleep(pollInterval)
			acknowledged := p.Begin(topic, 2, true, "new")
			time.Sleep(time.Duration(i/4) * latency / 2)
			s.subscribe(topic, 2)
			testkit.Must(w.t, acknowledged())
			time.Sleep(time.Second)
			var got []string
			for len(s.Messages()) > 0 {
				got = append(got, (<-s.Messages()).Payload)
			}
			if !slices.Equal(got, []string{"old", "new"}) && !slices.Equal(got, []string{"new"}) {
				w.t.Errorf("subscriber %d got %q, want the new message last and once", i, got)
			}
		}
	})
}

// A node misses a retained message that replaces another one and then expires.
func TestReplacedRetainedMessageStaysAway(t *testing.T) {
	for name, returns := range map[string]bool{"restart": true, "adoption": false} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, 1, map[string]string{"cluster.replication.restart_grace": "20s"}, func(w *world) {
				a, c := w.members[0], w.members[2]
				testkit.Must(w.t, w.connect(a, "p", true).Publish("door", 1, true, "open"))
				w.awaitSettled()
				c.Stop()
				w.publishAndVanish(a, &packet.Publish{Topic: []byte("door"), Payload: []byte("closed"), QoS: 1, PacketID: 1, Retain: true, HasExpiry: true, Expiry: 3})
				time.Sleep(5 * time.Second)
				asked := a
				if returns {
					c.start()
					w.awaitReady(c)
					asked = c
				} else {
					time.Sleep(30 * time.Second)
				}
				s := w.connect(asked, "s", true)
				s.subscribe("door", 1)
				w.collect(0, s)
			})
		})
	}
}

// A publisher repeats a QoS 2 message after outages that are longer than await_rel_timeout, also on another node.
func TestQoS2AfterLongOutage(t *testing.T) {
	runCluster(t, 1, map[string]string{"zone.external.await_rel_timeout": "5s"}, func(w *world) {
		s := w.connect(w.members[0], "s", true)
		s.subscribe("t", 2)
		for i, node := range []int{0, 0, 1} {
			w.publishAndVanish(w.members[node], &packet.Publish{Topic: []byte("t"), Payload: []byte("x"), QoS: 2, PacketID: 1, Dup: i > 0})
			time.Sleep(6 * time.Second)
		}
		w.collect(1, s)
	})
}
