package node

import (
	"context"
	"net/http"
	"runtime"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
)

// ControlPath is where the node API is mounted on the listeners that serve it.
const ControlPath = control.Path

// newNodeAPI returns the handler of the node API below ControlPath.
func (n *Node) newNodeAPI() http.Handler {
	return control.New(control.Options{
		Node: controlled{n}, Members: (*members)(n), Logger: n.log,
		Engine: n.Engine, Store: n.Store, Plugins: n.Plugins, Services: n.Services,
		Cluster: func() *cluster.Cluster { return n.cluster },
		Asked:   n.localForPeers, Queried: n.localForQuery, Closing: n.closing,
	})
}

// controlled adapts a Node to the interfaces of the node API and the management services.
type controlled struct{ *Node }

var _ control.Node = controlled{}

// Status implements control.Node.
func (n controlled) Status() api.NodeStatus {
	limits := host.ReadLimits()
	s := api.NodeStatus{
		Node: n.name, Version: n.release, Compatible: Compatible,
		Go:            runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH,
		UptimeSeconds: int64(time.Since(n.started).Seconds()),
		DataDir:       n.data.Path,
		Descriptors:   int64(n.limits.Descriptors), Cores: limits.Cores, Memory: int64(limits.Memory),
		Listeners: []api.OpenListener{},
	}
	status := n.status()
	s.State = new(string(status.State))
	if err := status.Check(gate.Ready); err != nil {
		s.NotReady = new(err.Error())
	} else if n.lacksQuorum() {
		s.NoQuorum = new(true)
	}
	tasks := n.mgmt.services.Backups.DescribeProgress()
	if n.cluster != nil {
		tasks = append(tasks, n.cluster.DescribeProgress()...)
	}
	if len(tasks) > 0 {
		s.InProgress = &tasks
	}
	for _, l := range n.Listening() {
		s.Listeners = append(s.Listeners, api.OpenListener{Name: l.Name, Address: l.Address})
	}
	return s
}

// lacksQuorum reports a loss that readiness does not show: an unreplicated node stays ready, and a replicated one does so at first.
func (n controlled) lacksQuorum() bool {
	return n.Engine().IsHolding() || n.lacksLeader()
}

// ACLFile implements control.Node.
func (n controlled) ACLFile() api.AclFile {
	set := n.access.LoadedFile()
	return api.AclFile{File: set.File, Rules: set.Len()}
}

// Memory implements control.Node.
func (n controlled) Memory() uint64 { return host.ProcessMemory() }

// CopiesBytes implements control.Node.
func (n controlled) CopiesBytes() int64 { return n.copiesBytes() }

// Effective implements control.Node.
func (n controlled) Effective(ctx context.Context) bool { return n.awaitApplied(ctx) }

// Overrides implements settings.Host.
func (n controlled) Overrides() []config.Override { return n.layers.ownConfig().Overrides() }

// RemoveImported implements settings.Host.
func (n controlled) RemoveImported(ctx context.Context, isSelected func(key string) bool) (bool, error) {
	return n.mgmt.services.Imports.Remove(ctx, isSelected)
}

// AutoSizes implements settings.Host.
func (n controlled) AutoSizes() map[string]int64 {
	return map[string]int64{"store.max_bytes": n.storeLimit.Current(), "store.queue_memory": n.engine.Backlog().Stats().Memory}
}

// ConfiguredListeners implements nodes.Listeners.
func (n controlled) ConfiguredListeners() (all []lacewing.Listener) {
	if n.IsTiebreaker() {
		return nil
	}
	for _, l := range n.Config().Listeners() {
		row := lacewing.Listener{Node: n.name, Name: listen.Name(l), Error: n.closedListeners.causes()[l.Key()]}
		if row.Address, row.Open = n.listeners.MQTTAddress(l); !row.Open {
			row.RemainingClients = n.listeners.RemainingClients(l)
		}
		all = append(all, row)
	}
	return all
}

// StopListener implements control.Node.
func (n controlled) StopListener(name string) error { return n.listeners.StopMQTT(name) }

// RestartListener implements control.Node.
func (n controlled) RestartListener(name string) error {
	defer n.reportClosedListeners()
	return n.listeners.RestartMQTT(name)
}
