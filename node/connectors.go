package node

import (
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// connectorFigures are those of web hooks and bridges in /metrics.
func (n *Node) connectorFigures() (out []impl.Figure) {
	for _, c := range n.plugins.Connectors() {
		add := func(name, help string, counter bool, v int64) {
			out = append(out, impl.Figure{
				Name: "lacewing_connector_" + name, Help: help, Counter: counter, Value: float64(v),
				Labels: map[string]string{"kind": c.Kind, "name": c.Name},
			})
		}
		running := int64(0)
		if c.State == plugins.StateRunning {
			running = 1
		}
		add("running", "1 while the web hook or bridge reaches the other system from this node.", false, running)
		add("queue", "Messages or events that wait here.", false, int64(c.Queue))
		add("queue_bytes", "Bytes of those that have not gone out.", false, int64(c.QueueBytes))
		add("sent_total", "Messages or events that the other system has taken.", true, c.Sent)
		add("received_total", "Messages that have come over a bridge.", true, c.Received)
		add("dropped_total", "Messages or events that were given up: refused, or at the bound of the queue.", true, c.Dropped)
		add("late_total", "Messages from before a bridge moved that went out behind newer ones.", true, c.Late)
	}
	return out
}
