package engine

import (
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// prioritized is a transport that records the requests for priority.
type prioritized struct {
	*client
	requests []time.Duration
}

func (p *prioritized) Prioritize(d time.Duration) { p.requests = append(p.requests, d) }

func TestPriorityOfConsumers(t *testing.T) {
	for _, c := range []struct {
		name           string
		published, due int
		want           []time.Duration
	}{
		{"keeps up", 0, 40, nil},
		{"is behind", 0, 200, []time.Duration{priorityLease, 0}},
		{"floods", 200, 200, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			s := &prioritized{client: w.connect(packet.V5, "s")}
			s.c.t = s
			s.subscribe("t", 1)
			for range c.published {
				s.say(pub("other", "", 0, 0))
			}
			w.publishCount("t", c.due, 1)
			s.take(c.due)
			w.pass(2 * priorityLease)
			s.say(&packet.Pingreq{})
			if !slices.Equal(s.requests, c.want) {
				t.Errorf("got the requests %v, want %v", s.requests, c.want)
			}
		})
	}
}
