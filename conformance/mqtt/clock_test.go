package mqtt

import (
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// simulations has a *simulation for each test that runs on a simulated clock.
var simulations sync.Map

// A simulation has the brokers of one test, by their settings.
type simulation struct {
	site    *simcluster.Site
	brokers map[string]*broker
}

// simulateTime runs a test whose subject is time on a simulated clock, with brokers of its own, so that sleeping costs nothing.
// Other brokers and WebSocket need the real clock. So does the race detector, which does not support parallel bubbles.
func simulateTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if foreign() || overWebSocket || testkit.Race {
		test(t)
		return
	}
	testkit.Bubble(t, func(t *testing.T) {
		simulations.Store(t, &simulation{simcluster.NewSite(t, 1), map[string]*broker{}})
		defer simulations.Delete(t)
		test(t)
	})
}

// runTimed runs a parallel subtest with simulateTime.
func runTimed(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		simulateTime(t, test)
	})
}

func (s *simulation) startBroker(t *testing.T, settings map[string]string) *broker {
	t.Helper()
	key := fmt.Sprint(settings)
	if s.brokers[key] == nil {
		m := s.site.NewMachine()
		m.Start(node.Options{Settings: testkit.NodeSettings(nodeSettings, m.Settings(), settings), Output: io.Discard})
		testkit.Eventually(t, "the node has started", func() bool { return m.Process.Node.Load() != nil })
		s.brokers[key] = &broker{addr: m.Address(simcluster.MQTTPort), site: s.site}
	}
	return s.brokers[key]
}
