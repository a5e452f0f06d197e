package node

import (
	"context"
	"errors"
	"net/http"
	"runtime"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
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

// importHost adapts a Node to imports.Host.
type importHost struct{ n *Node }

func (h importHost) OwnConfig() imports.OwnConfig          { return h.n.layers.ownConfig() }
func (h importHost) StartedConfig() *config.Config         { return h.n.conf.started }
func (h importHost) CheckWritable() error                  { return h.n.checkWritable() }
func (h importHost) CheckListener(l config.Listener) error { return h.n.listeners.CheckMQTT(l) }
func (h importHost) AwaitSync(ctx context.Context) error   { return h.n.awaitSync(ctx) }

// CheckReady accepts a node that is closed only because it waits for an import.
func (h importHost) CheckReady() error {
	if s := h.n.status(); s.Cause != gate.Unmigrated {
		return s.Check(gate.Ready)
	}
	return h.n.checkWritable()
}

func (importHost) CheckConfig(cfg *config.Config, aclFile string) error {
	all := engineSettings(cfg)
	_, err := enforce.ReadFile(aclFile)
	err = errors.Join(all.Validate(), err)
	for _, z := range zones(cfg) {
		err = errors.Join(err, z.Validate())
	}
	return err
}

func (h importHost) ApplyMetadata(ctx context.Context) error {
	rejected, _ := h.n.applyMetadata(ctx, false) // the import reports on its plugins itself
	return rejected
}

func (h importHost) OpenListeners() map[string]error {
	h.n.openListeners(true)
	return h.n.listeners.Failures()
}

func (h importHost) FinishSetup(ctx context.Context) {
	h.n.takeover.noteImport()
	_ = h.n.Reconfigure(ctx)                // the import has applied the configuration, so this only reviews the node's state
	_ = h.n.takeover.importStartupData(ctx) // the node's state has the error
}

func (h importHost) ListenerOn(port string) string {
	for _, l := range h.n.Listening() {
		if strings.HasSuffix(l.Address, ":"+port) {
			return l.Name
		}
	}
	return ""
}

func (h importHost) WasUnloaded(plugin string) bool {
	active, known := storedPluginState(h.n.meta, plugin)
	return known && !active
}

// isImporting reports whether only the running import may open listeners.
func (n *Node) isImporting() bool {
	return n.mgmt.services != nil && n.mgmt.services.Imports.IsApplying()
}
