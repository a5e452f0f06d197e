package engine

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// However far the clock goes in one step, things happen within a second of their time and in their order.
func TestClock(t *testing.T) {
	w := newWorld(t, zone(func(z *Zone) { z.SessionExpiry = 0 }))
	began := w.Now()
	var got []string
	w.e.AddHooks("test", Hooks{Publish: func(m *Message) (bool, packet.ReasonCode) {
		got = append(got, m.Topic)
		due, err := time.ParseDuration(m.Topic + "s")
		if late := m.At.Sub(began) - due; err != nil || late < 0 || late > time.Second {
			t.Errorf("%s s: %v late, %v", m.Topic, late, err)
		}
		return false, packet.Success
	}})
	var want []string
	// the rings of the wheel turn at some of them
	for _, s := range []int{0, 1, 6, 7, 59, 61, 300, 409, 410, 4000, 26214, 26215, 26300, 80000} {
		name := fmt.Sprint(s)
		p := w.connect(packet.V5, name, persistent, func(c *packet.Connect) {
			c.SessionExpiry = packet.SessionNeverExpires
			c.Will = &packet.Will{Topic: name, Delay: uint32(s)}
		})
		p.hangUp()
		want = append(want, name)
	}
	w.pass(24 * time.Hour)
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if d := w.Now().Sub(began); d != 24*time.Hour {
		t.Errorf("%v have passed, want a day", d)
	}
}
