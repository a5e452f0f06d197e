package events

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// slow is the engine hook for slow deliveries.
func (l *Log) slow(d engine.SlowDelivery) {
	e := event{kind: api.EventKindSlow, topic: d.Message.Topic, took: d.Took}
	switch d.Receiver {
	case engine.ReceiverClient:
		e.id = d.Name
	case engine.ReceiverNode:
		e.connector = "node/" + d.Name
	case engine.ReceiverBridge:
		e.connector = d.Name
	default: // its queue has rows or events, and not the published messages
		e.connector, e.topic = d.Name, ""
		for name, value := range packet.Properties(d.Message.Properties).User() {
			if string(name) == deadletter.RowTopic {
				e.topic = string(value)
			}
		}
	}
	l.tallies.count(e, func(e *event) {
		e.topic = strings.Clone(e.topic) // the message is valid only during the call
		e.at = l.clock.Now()
		e.first = e.at
	})
}
