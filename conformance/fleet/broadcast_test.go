//go:build linux && integration

package fleet

import (
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

const broadcastPrefix = "b/"

// broadcasts are the messages that a tenant sends to all its actuators, also during faults. The ledger checks each delivery.
type broadcasts struct {
	publisher *load.Publisher
	absences  sync.Map // the keys are of the type absence
}

// absence is a period in which a subscriber was offline by choice.
type absence struct {
	audience *load.Audience
	period
}

func (m *tenant) addBroadcaster() {
	m.broadcasts.publisher = m.publisher("broadcaster", 0, sensorPause()/3)
	m.addSources(m.broadcasts.publisher, broadcastPrefix)
}

func subscribeToBroadcasts(s *load.Subscriber) {
	interest := &load.Interest{Prefix: broadcastPrefix, QoS: 2}
	s.Filters = append(s.Filters, &load.Filter{Name: broadcastPrefix + "#", Interest: interest})
	s.Audience.Filters = append(s.Audience.Filters, interest)
}

// stayOffline disconnects a subscriber for d, or until the load ends.
func (m *tenant) stayOffline(s *load.Subscriber, d time.Duration) {
	s.Go()
	began := time.Now()
	periodic.Sleep(m.loaded, d)
	m.broadcasts.absences.Store(absence{s.Audience, period{began, time.Now()}}, true)
	s.Come()
}

// reportBroadcasts prints the counts, and fails the test unless broadcasts were queued for offline devices.
func (m *tenant) reportBroadcasts() {
	p := m.broadcasts.publisher
	sent, _ := p.Acknowledged()
	var delivered, queued int
	for _, a := range m.audiences {
		delivered += m.ledger.Received(a, p.Sources, time.Time{}, time.Now())
	}
	for key := range m.broadcasts.absences.Range {
		x := key.(absence)
		queued += m.ledger.Received(x.audience, p.Sources, x.from, x.to)
	}
	m.logf("%s: %d broadcasts to %d devices, with %d deliveries, of which %d had been queued for an offline device",
		m.name, sent, devicesPerTenant()-sensorsPerTenant(), delivered, queued)
	if queued == 0 {
		m.t.Errorf("no offline device of %s has received a broadcast", m.name)
	}
}
