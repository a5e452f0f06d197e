package diagnosis

import (
	"context"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
)

// askGauges is the query for a node's Gauges.
const askGauges admin.Query[struct{}, Gauges] = "gauges"

// Gauges summarize the health of one node for Prometheus.
type Gauges struct {
	// Alarms counts the active alarms by name, which is the alarm ID up to its first dot. The rest of an ID can be a
	// client ID, which would make the number of series unbounded.
	Alarms Counts
	// Alerts counts the active alerts by kind, including the kinds that have none. It omits default_password, which
	// costs a password hash to check.
	Alerts Counts
	// AlarmAlerts counts the alerts of the kind "alarm" by the name of their alarm.
	AlarmAlerts Counts
	// Certificates has the certificate expiry time of each TLS listener.
	Certificates map[string]time.Time
	// Lifetimes has the validity period of each of those certificates.
	Lifetimes map[string]time.Duration
	// Replication is the node's view of replication, or nil if the node is not in a cluster.
	Replication *nodeapi.Replication
}

// Counts are numbers by name, then by severity.
type Counts map[string]map[string]int

func (c Counts) add(name, severity string, n int) {
	if c[name] == nil {
		c[name] = map[string]int{}
	}
	c[name][severity] += n
}

// Gauges returns the gauges of the local node. It reads only state that is already in memory.
func (m *Monitor) Gauges(ctx context.Context) (Gauges, error) { return m.gauges(ctx, struct{}{}) }

// gauges handles askGauges on this node.
func (m *Monitor) gauges(context.Context, struct{}) (Gauges, error) {
	g := Gauges{Alarms: Counts{}, Alerts: Counts{}, AlarmAlerts: Counts{}, Replication: m.Replication()}
	for _, a := range m.o.Engine.Alarms().List() {
		name, _, _ := strings.Cut(a.ID, ".")
		g.Alarms.add(name, a.Severity, 1)
	}
	for _, kind := range order {
		if kind == api.TroubleKindDefaultPassword {
			continue
		}
		for _, severity := range severities {
			g.Alerts.add(string(kind), string(severity), 0)
		}
	}
	for _, t := range m.activeAlerts() {
		g.Alerts.add(string(t.Kind), string(t.Severity), 1)
		if t.Kind == api.TroubleKindAlarm && t.Name != nil {
			name, _, _ := strings.Cut(*t.Name, ".")
			g.AlarmAlerts.add(name, string(t.Severity), 1)
		}
	}
	if m.o.Certificates != nil {
		g.Certificates, g.Lifetimes = map[string]time.Time{}, map[string]time.Duration{}
		for listener, c := range m.o.Certificates() {
			g.Certificates[listener], g.Lifetimes[listener] = c.NotAfter, c.NotAfter.Sub(c.NotBefore)
		}
	}
	return g, nil
}

// WorstAlert returns the most severe alert of the local node, without its subject, or the zero value. Like [Monitor.Gauges], it
// omits default_password.
func (m *Monitor) WorstAlert() sitereport.Alert {
	all := m.activeAlerts()
	if len(all) == 0 {
		return sitereport.Alert{}
	}
	t := all[0]
	name := string(t.Kind)
	if t.Kind == api.TroubleKindAlarm && t.Name != nil {
		name, _, _ = strings.Cut(*t.Name, ".")
	}
	return sitereport.Alert{Severity: string(t.Severity), Name: name}
}
