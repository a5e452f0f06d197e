package simulation

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// These tests follow single messages through a cluster without replication.

func runUnreplicated(t *testing.T, script func(*world)) {
	runCluster(t, 1, map[string]string{"cluster.replication.copies": "1", "zone.external.max_mqueue_len": "0"}, script)
}

// client is an MQTT 3.1.1 client that fails the test on any error.
type client struct {
	*testclient.Client
	t *testing.T
}

func (w *world) connect(m *machine, id string, clean bool) client {
	w.t.Helper()
	return w.connectWith(m, packet.Connect{Version: packet.V311, ClientID: id, CleanStart: clean})
}

func (w *world) connectWith(m *machine, hello packet.Connect) client {
	w.t.Helper()
	return client{testclient.Run(w.connectMute(m, hello), 0), w.t}
}

// connectMute returns a connection that neither reads nor acknowledges by itself.
func (w *world) connectMute(m *machine, hello packet.Connect) *testclient.Conn {
	w.t.Helper()
	socket, err := w.dial(m.Address(mqttPort))
	testkit.Must(w.t, err)
	conn, err := testclient.Over(socket, hello)
	testkit.Must(w.t, err)
	return conn
}

func (c client) subscribe(filter string, qos packet.QoS) {
	c.t.Helper()
	testkit.Must(c.t, c.Subscribe(filter, qos))
}

func (c client) publish(topic string, qos packet.QoS, payload any) {
	c.t.Helper()
	testkit.Must(c.t, c.Publish(topic, qos, false, fmt.Sprint(payload)))
}

func (c client) want(topic string, payload any) {
	c.t.Helper()
	if m, err := c.Message(); err != nil || m.Topic != topic || m.Payload != fmt.Sprint(payload) {
		c.t.Fatalf("got %v, %v; want %v on %s", m, err, payload, topic)
	}
}

// collect requires that exactly n different messages arrive, and returns how many of them each client has got.
func (w *world) collect(n int, clients ...client) []int {
	w.t.Helper()
	time.Sleep(time.Second)
	got, seen := make([]int, len(clients)), map[testclient.Message]bool{}
	for i, c := range clients {
		for ; len(c.Messages()) > 0; got[i]++ {
			m := <-c.Messages()
			if seen[m] {
				w.t.Fatalf("%v has arrived twice", m)
			}
			seen[m] = true
		}
	}
	if len(seen) != n {
		w.t.Fatalf("%d messages have arrived, want %d", len(seen), n)
	}
	return got
}

// A message that any node accepts reaches the subscribers on all nodes once, from the SUBACK on.
func TestLinks(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		var subs, pubs []client
		for i, m := range w.members {
			subs, pubs = append(subs, w.connect(m, fmt.Sprint("s", i), true)), append(pubs, w.connect(m, fmt.Sprint("p", i), true))
			subs[i].subscribe("all/+/#", 2)
			subs[i].subscribe(fmt.Sprint("only/", i), 1)
		}
		for i, p := range pubs {
			for qos := range packet.QoS(3) {
				topic := fmt.Sprintf("all/%d/x", i)
				p.publish(topic, qos, qos)
				for _, s := range subs {
					s.want(topic, qos)
				}
			}
			for j, s := range subs {
				p.publish(fmt.Sprint("only/", j), 1, i)
				s.want(fmt.Sprint("only/", j), i)
			}
		}
		for i := range 200 {
			topic, qos := fmt.Sprint("promise/", i), packet.QoS(i%2)
			subs[0].subscribe(topic, qos)
			pubs[1+i%2].publish(topic, qos, "there")
			subs[0].want(topic, "there")
		}
		w.collect(0, subs...)
	})
}

// Both directions of a link carry much more than their buffers hold.
func TestLinkThatIsFullInBothDirections(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		const each = 3000
		payload := strings.Repeat("x", 4000)
		var flows sync.WaitGroup
		for i := range 2 {
			topic := fmt.Sprint("flood/", i)
			in, out := w.connect(w.members[1-i], fmt.Sprint("in", i), true), w.connect(w.members[i], fmt.Sprint("out", i), true)
			in.subscribe(topic, 1)
			flows.Go(func() {
				var acknowledged func() error
				for range each {
					acknowledged = out.Begin(topic, 1, false, payload)
				}
				if err := acknowledged(); err != nil {
					w.t.Error(err)
				}
			})
			flows.Go(func() {
				for n := range each {
					if _, err := in.Message(); err != nil {
						w.t.Errorf("%d messages have arrived, want %d: %v", n, each, err)
						return
					}
				}
			})
		}
		flows.Wait()
	})
}

// The messages for a node that is down wait for it.
func TestLinkToNodeThatIsDown(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		home := w.members[2]
		s, p := w.connect(home, "s", false), w.connect(w.members[0], "p", true)
		s.subscribe("d/#", 2)
		p.publish("d/1", 2, "before")
		w.collect(1, s)
		s.Leave() // the session of a connected client would move at the shutdown
		home.Stop()
		const n = 50
		for i := range n {
			p.publish("d/1", packet.QoS(1+i%2), i)
		}
		home.start()
		w.awaitReady(home)
		s = w.connect(home, "s", false)
		w.collect(n, s)
		p.publish("d/1", 2, "after")
		s.want("d/1", "after")
	})
}

// Each member of a share group gets the same part of any node's messages, and the others take over when its node stops.
func TestShareGroupOfThreeNodes(t *testing.T) {
	runUnreplicated(t, func(w *world) {
		var members []client
		for i, count := range []int{1, 3, 1} {
			for k := range count {
				m := w.connect(w.members[i], fmt.Sprint("m", i, k), true)
				m.subscribe("$share/g/work/#", 1)
				members = append(members, m)
			}
		}
		const n = 500
		checkParts := func(from *machine, least, most int, members ...client) {
			p := w.connect(from, "p", true)
			for k := range n {
				p.publish("work/1", 1, k)
			}
			for i, got := range w.collect(n, members...) {
				if got < least || got > most {
					w.t.Errorf("member %d of %d got %d of the %d messages from %s", i, len(members), got, n, from)
				}
			}
		}
		for _, from := range w.members {
			checkParts(from, n/10, n*3/10, members...) // the standard deviation is 9
		}
		w.members[1].Stop()
		time.Sleep(time.Second)
		checkParts(w.members[0], n*3/10, n*7/10, members[0], members[4])
	})
}
