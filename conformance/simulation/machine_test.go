package simulation

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

const (
	mqttPort   = simcluster.MQTTPort
	tenantPort = 1884 // its clients belong to the tenant
)

// A machine adds what the operator and the load balancer know about a host.
type machine struct {
	*simcluster.Machine
	w            *world
	manual       bool        // the node has no seeds, and joins on the operator's command
	isTiebreaker atomic.Bool // from its next start on
	wasSlow      atomic.Bool // its bandwidth has been limited
	frozen       atomic.Bool // see world.freeze
	healthy      atomic.Bool // the last health check has succeeded
	listed       atomic.Bool // the load balancer knows the machine
}

// start launches the node, and does not wait for it.
func (m *machine) start() {
	var seeds []string
	for _, member := range m.w.members {
		seeds = append(seeds, member.Name)
	}
	settings := testkit.NodeSettings(m.Settings(), map[string]string{
		"cluster.discovery": "static", "cluster.static.seeds": strings.Join(seeds, ","),
		"listener.tcp.acme": m.Address(tenantPort), "listener.tcp.acme.tenant": tenant,
	}, m.w.settings)
	if m.manual {
		settings["cluster.discovery"], settings["cluster.static.seeds"] = "manual", ""
	}
	if m.isTiebreaker.Load() {
		settings["cluster.role"] = "tiebreaker"
	}
	if *logLevel != "" {
		settings["log.level"] = *logLevel
	}
	m.Start(node.Options{Settings: settings, Output: &m.w.log, Plugins: []plugins.Descriptor{describeConnector(m)}})
}

// setRole takes effect at the next start. The load balancer lists only servers.
func (m *machine) setRole(isTiebreaker bool) {
	m.isTiebreaker.Store(isTiebreaker)
	m.listed.Store(!isTiebreaker)
}

// CheckReady is the health check of a server, or that of a tiebreaker.
func (m *machine) CheckReady() error {
	if !m.isTiebreaker.Load() {
		return m.Machine.CheckReady()
	}
	if m.Machine.CheckReady() == nil {
		m.w.t.Errorf("the tiebreaker %s asks for clients", m)
	}
	_, err := m.ctl("health")
	return err
}

// servers returns the members that serve clients.
func (w *world) servers() []*machine {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *machine) bool { return m.isTiebreaker.Load() })
}

func (m *machine) kill() { m.w.kill(m) }

func (w *world) kill(victims ...*machine) {
	var machines []*simcluster.Machine
	for _, m := range victims {
		machines = append(machines, m.Machine)
	}
	w.Kill(machines...)
}

// ctl runs lacewing ctl on the machine, and returns what it has printed to standard output.
func (m *machine) ctl(args ...string) (string, error) {
	var out strings.Builder
	if err := m.Ctl(&out, io.Discard, args...); err != nil {
		return "", err
	}
	return out.String(), nil
}

func (m *machine) status() (s api.ClusterStatus, err error) {
	out, err := m.ctl("cluster", "status", "--json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &s)
	}
	return s, err
}
