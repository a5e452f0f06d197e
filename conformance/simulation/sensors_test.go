package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
)

// A sensor reports its status as most fleets do: each connection has the retained will "offline N", and publishes the retained
// message "online N". N is the index in connections. A persistent subscriber records what it gets in reports.
type sensor struct {
	d     *devices
	id    string
	clean bool
	left  *load.Conn // a connection that the sensor has given up without closing it

	connections []connection // may be read once the devices have stopped

	mu      sync.Mutex
	reports []report
}

// A connection is an attempt of a sensor to connect.
type connection struct {
	address   string
	began     time.Time
	accepted  bool // the sensor has got its CONNACK; without one, the node may have accepted it all the same
	announced bool // "online" has been acknowledged
	ending    ending

	isolated   bool     // a node without a quorum has accepted it, and has never acknowledged its message
	unrecorded *machine // its node, if it has a clean session and the store may have been full
}

// willRecordTime is the time in which a store that was full gets the wills that it has missed.
const willRecordTime = 6 * time.Second

// mayLoseWill reports whether the connection's node has crashed before it could record the will.
func (k connection) mayLoseWill() bool {
	return k.unrecorded != nil && k.unrecorded.earlyCrash.Load() >= k.began.UnixNano()
}

// An ending is the way in which a sensor gives up a connection, which the node may already have closed.
type ending string

const (
	dropped      ending = "dropped"      // closed without DISCONNECT
	abandoned    ending = "abandoned"    // left open until the next connection ends
	disconnected ending = "disconnected" // DISCONNECT was sent
)

// A report is a status message of a sensor.
type report struct {
	status     string // "online" or "offline"
	connection int
}

func (r report) String() string { return fmt.Sprint(r.status, " ", r.connection) }

func (s *sensor) topic() string { return "status/" + s.id }

// addSensors adds the sensors, and the subscriber to their status. Wills have QoS 2, so that a duplicate is a violation.
func (d *devices) addSensors() {
	for i := range 4 {
		d.sensors = append(d.sensors, &sensor{d: d, id: fmt.Sprint("sensor", i), clean: i%2 == 0})
	}
	d.subscribe("monitor", 5, d.newAudience("monitor", false, 2, "status/"), "").Record = func(p *wire.Packet) {
		i := slices.IndexFunc(d.sensors, func(s *sensor) bool { return s.topic() == p.Topic })
		var r report
		if _, err := fmt.Sscan(p.Payload, &r.status, &r.connection); err != nil || i < 0 {
			d.w.ledger.Broken("monitor: unknown message %q on %s", p.Payload, p.Topic)
			return
		}
		s := d.sensors[i]
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reports = append(s.reports, r)
	}
}

// copyReports returns what the subscriber has got from the sensor so far, in order.
func (s *sensor) copyReports() []report {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.reports)
}

// connect makes one connection through the load balancer, and stays for a while.
func (s *sensor) connect(ctx context.Context, random *rand.Rand) {
	number := len(s.connections)
	s.connections = append(s.connections, connection{address: s.d.w.balance(random), began: time.Now(), ending: dropped})
	k := &s.connections[number]
	will := &wire.Publish{Topic: s.topic(), Payload: report{"offline", number}.String(), QoS: 2, Retain: true}
	m := s.d.w.machineAt(k.address)
	if m == nil { // the scenario has ended
		return
	}
	c, _, err := load.Connect(k.address, 5, load.Hello{ID: s.id, Login: s.d.login, Clean: s.clean, Will: will})
	if err != nil {
		return
	}
	k.accepted = true
	if s.clean && k.began.UnixNano() < m.fullUntil.Load() {
		k.unrecorded = m
	}
	unclaimed := m.isUnclaimed(s.id)
	k.announced = c.Publish(s.topic(), report{"online", number}.String(), true) == nil
	k.isolated = unclaimed && !k.announced
	connected, cancel := context.WithTimeout(ctx, between(random, 0, 15*time.Second))
	defer cancel()
	_, _ = c.Await(connected) // the sensor gives up the connection however that ends
	if s.left != nil {
		s.left.Close()
		s.left = nil
	}
	if ctx.Err() == nil {
		k.ending = pick(random, []ending{dropped, dropped, abandoned, disconnected})
	}
	switch k.ending {
	case dropped:
		c.Close()
	case abandoned:
		s.left = c
	case disconnected:
		_ = c.Write(wire.DisconnectBytes(5, 0, nil)) // the node may have closed the connection
		c.Close()
	}
}

// checkStatusReports requires that each acknowledged "online" arrives.
func (w *world) checkStatusReports() {
	for _, s := range w.devices.sensors {
		w.await("the status of "+s.id+" arrives", func() error {
			reports := s.copyReports()
			for i, k := range s.connections {
				if k.announced && !slices.Contains(reports, report{"online", i}) {
					return fmt.Errorf("connection %d is missing in %v: %+v", i, reports, k)
				}
			}
			return nil
		})
	}
}
