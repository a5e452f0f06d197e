package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// checkWills requires that each connection of a sensor that was not closed normally has its will published once, and that nothing
// of a connection follows its will or a later connection.
func (w *world) checkWills() {
	for _, s := range w.devices.sensors {
		if s.left != nil {
			s.left.Close()
		}
		w.await("the wills of "+s.id+" arrive", s.findMissingWill)
		reports := s.copyReports()
		var last report
		for i, r := range reports {
			repeated := slices.Contains(reports[:i], r)
			switch {
			case repeated && r.status == "online": // it has QoS 1
			case repeated:
				w.ledger.Broken("%s: %v was published twice: %v", s.id, r, reports)
			case s.connections[r.connection].isolated: // no other node has known it
			case r.connection < last.connection, r.connection == last.connection && last.status == "offline":
				w.ledger.Broken("%s: %v follows %v: %v\n%+v", s.id, r, last, reports, s.connections[r.connection:last.connection+1])
			default:
				last = r
			}
		}
		w.t.Logf("%s connected %d times", s.id, len(s.connections))
	}
}

// findMissingWill returns an error if the will of a connection has not arrived.
func (s *sensor) findMissingWill() error {
	reports := s.copyReports()
	for i, k := range s.connections {
		next := i + 1 + slices.IndexFunc(s.connections[i+1:], func(k connection) bool { return k.accepted })
		if k.accepted && k.ending != disconnected && !k.mayLoseWill() && !k.isolated && !slices.Contains(reports, report{"offline", i}) {
			return fmt.Errorf("the will of connection %d is missing in %v: %+v", i, reports, s.connections[i:next+1])
		}
	}
	return nil
}

// The devices of a node that fails return at once, and their wills still come first.
func TestWillsOfAFailedNode(t *testing.T) {
	simulate(t, 1, func(w *world) {
		for _, fault := range []step{(*world).crash, (*world).powerOff} {
			for _, m := range w.members[:2] {
				fault(w, m)
				time.Sleep(5 * time.Second)
			}
		}
	})
}
