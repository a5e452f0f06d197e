package diagnosis

import (
	"context"
	"math"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

const askLoad admin.Query[struct{}, Load] = "node.load"

// Load holds the counters, gauges and message rates of a node.
type Load struct {
	Counters admin.Metrics
	Gauges   engine.Stats
	// In messages per second.
	Received, Sent, Dropped float64
}

// Loads returns the load of one node, or of every node that responds if node is "".
func (m *Monitor) Loads(ctx context.Context, node string) ([]admin.Of[Load], error) {
	return askLoad.Ask(ctx, m.cluster, node, struct{}{})
}

// load handles askLoad on this node.
func (m *Monitor) load(ctx context.Context, _ struct{}) (l Load, err error) {
	l.Gauges = m.o.Engine.Stats()
	l.Counters, err = m.cluster.Local.Metrics(ctx)
	if latest := m.metrics.Load(); latest != nil {
		for name, rate := range map[string]*float64{"messages_in": &l.Received, "messages_out": &l.Sent, "dropped": &l.Dropped} {
			if v := float64(latest[slices.IndexFunc(metrics, func(f metric) bool { return f.name == name })]); !math.IsNaN(v) {
				*rate = v
			}
		}
	}
	return l, err
}
