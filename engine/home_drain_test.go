package engine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// Delayed messages go to another node, whichever of the two crashes on the way, and it publishes them when they are
// due, as they were.
func TestDelayedAreGivenAway(t *testing.T) {
	const n = 6
	for _, crashed := range []int{-1, 0, 1} {
		for more := range 12 { // records of what was not committed that are kept all the same
			if crashed < 0 && more > 0 {
				continue
			}
			t.Run(fmt.Sprint(crashed, ",", more), func(t *testing.T) {
				p := newPair(t)
				p.up(t)
				a, b := p.nodes[0], p.nodes[1]
				props := packet.Properties(nil).AddUser("k", "v")
				for i := range n {
					m := &engine.Message{
						Topic: "$delayed/5/d", Payload: []byte{'0' + byte(i)}, QoS: packet.QoS(i % 3), Retain: i == n-1, At: a.now(), HasExpiry: true, Expiry: 60,
						Properties: props, From: "p",
					}
					if err := a.e.Delay(m, "d", a.now().Add(5*time.Second+time.Duration(i))); err != nil {
						t.Fatal(err)
					}
				}
				a.commit()
				a.e.GiveDelayed("n1")
				a.pass(time.Second)
				if crashed >= 0 {
					a.commit()
					p.carry(0, 1<<20)
					p.crash(crashed, more)
					p.connect()
					p.up(t)
				}
				a.e.GiveDelayed("n1")
				b.pass(time.Second)
				a.pass(time.Second)
				p.quiesce()
				here, _ := a.e.Delayed()
				there, _ := b.e.Delayed()
				if here != 0 || there != n {
					t.Fatalf("%d messages wait at the first node and %d at the second, want 0 and %d", here, there, n)
				}
				p.crash(1, 0)
				s := b.connect(packet.V5, "s", clean)
				s.say(sub("d", 2))
				s.all()
				b.pass(3 * time.Second)
				b.commit()
				if got := s.all(); len(got) != 0 {
					t.Errorf("got %v before they are due", got)
				}
				b.pass(time.Second + n)
				b.commit()
				var got []string
				for _, x := range s.all() {
					m, ok := x.(*packet.Publish)
					if !ok || !m.HasExpiry || m.Expiry > 55 || m.Expiry < 50 || string(m.Properties) != string(props) {
						t.Errorf("got %+v, want the properties of the publisher, and what is left of its expiry", x)
						continue
					}
					got = append(got, fmt.Sprint(string(m.Payload), " ", m.QoS))
				}
				if want := []string{"0 0", "1 1", "2 2", "3 0", "4 1", "5 2"}; !slices.Equal(got, want) {
					t.Errorf("got %q, want %q", got, want)
				}
				if rows, _ := b.e.Retained(0, 2); len(rows) != 1 || string(rows[0].Payload) != "5" {
					t.Errorf("%d messages are retained, want the last", len(rows))
				}
			})
		}
	}
}
