package features

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// stream is numbered messages from one client to another.
type stream struct {
	arrived atomic.Int64
	over    chan error // has the fault, if any, and is closed at the end
}

// ahead is how many messages of a stream may be on their way.
const ahead = 2000

// flow publishes so many messages, and sees that each arrives once and in order.
func flow(t testing.TB, from, to client, topic string, qos packet.QoS, messages int) *stream {
	s, room := &stream{over: make(chan error, 1)}, make(chan func() error, ahead)
	go func() {
		for i := range messages {
			select {
			case room <- from.Begin(topic, qos, false, fmt.Sprintf("%064d", i)):
			case <-t.Context().Done():
				return
			}
		}
	}()
	go func() {
		defer close(s.over)
		for i := range messages {
			if err := (<-room)(); err != nil {
				s.over <- fmt.Errorf("%s: publish %d: %w", topic, i, err)
				return
			}
			if m, err := to.Message(); err != nil || m.Payload != fmt.Sprintf("%064d", i) {
				s.over <- fmt.Errorf("%s: got %q, %v; want %d", topic, m.Payload, err, i)
				return
			}
			s.arrived.Add(1)
		}
	}()
	return s
}
