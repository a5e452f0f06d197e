//go:build linux && integration

package fleet

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/wire"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

const statusPrefix = "s/"

// statusTimeout is how long a status may be outdated while no fault is active.
const statusTimeout = time.Minute

// statusLog has the last payload of each status topic.
type statusLog struct{ last sync.Map }

func (l *statusLog) record(p *wire.Packet) { l.last.Store(p.Topic, p.Payload) }

// statusError describes each sensor that has a wrong status.
type statusError []string

func (e statusError) Error() string {
	return fmt.Sprintf("%d sensors have a wrong status, such as %q", len(e), []string(e[:min(len(e), 5)]))
}

// check returns an error unless each sensor's last status is the expected one, and is from its latest connection.
func (l *statusLog) check(publishers []*load.Publisher, status string) error {
	var wrong statusError
	for _, p := range publishers {
		if got, _ := l.last.Load(p.StatusTopic); p.StatusTopic != "" && got != p.Status(status) {
			wrong = append(wrong, fmt.Sprintf("%s is %v, want %s", p.ID, got, p.Status(status)))
		}
	}
	if len(wrong) > 0 {
		return wrong
	}
	return nil
}

// watchStatuses adds a subscriber that tracks the sensors' status, as a back end does.
func (m *tenant) watchStatuses() {
	m.client("statuses", 0, statusPrefix+"#", &load.Interest{Prefix: statusPrefix, QoS: 1}).Record = m.statuses.record
}

// checkStatuses waits until the subscriber has the status of each sensor, and checks that each node retains the same.
func (m *tenant) checkStatuses(status string) {
	checks := map[string]func() error{"the subscriber": func() error { return m.statuses.check(m.publishers, status) }}
	for i := range m.nodes {
		checks["the retained messages of "+m.nodes[i].Name] = func() error { return m.checkRetainedStatuses(m.direct[i], status) }
	}
	for where, check := range checks {
		if err := testkit.Poll(m.t.Context(), statusTimeout, check); err != nil {
			wrong, _ := errors.AsType[statusError](err)
			m.wrongStatuses += len(wrong)
			m.ledger.Broken("%s: %v", where, err)
			return
		}
	}
}

// checkRetainedStatuses checks what a new subscriber gets at address.
func (m *tenant) checkRetainedStatuses(address, status string) error {
	c, _, err := load.Connect(address, 5, load.Hello{ID: "status-reader", Login: m.login(m.name, 0), Clean: true})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Subscribe(statusPrefix+"#", 0); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	var retained statusLog
	for range sensorsPerTenant() {
		p, err := c.Await(ctx)
		if err != nil {
			break // the check names what is missing
		}
		retained.record(p)
	}
	return retained.check(m.publishers, status)
}
