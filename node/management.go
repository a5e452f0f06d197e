package node

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"net/netip"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/dashboard"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/impl/admin/auditlog"
	"github.com/lacewing-mqtt/lacewing/impl/admin/backup"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/impl/admin/nodes"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/impl/admin/sites"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/admin/tenants"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/checklist"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/events"
	"github.com/lacewing-mqtt/lacewing/impl/diagnosis/explain"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/sitereport"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// management holds the components behind the REST APIs, the console and the control socket.
type management struct {
	nodeAPI  http.Handler // neither authenticates nor validates; whatever mounts it does
	local    *admin.Local // the operations on this node alone
	services *services.Set
	server   *impl.Server
	wrap     func(http.Handler) http.Handler // Options.WrapHTTP
}

// startManagement creates the management components and opens the control socket. The HTTP listeners are opened
// later, by the plugins management and dashboard.
func (n *Node) startManagement() error {
	m := &n.mgmt
	m.local = admin.NewLocal(admin.LocalOptions{
		Name: n.name, ID: n.meta.NodeID(), Release: n.release, Engine: n.engine, Plugins: n.plugins,
		Config: n.Config, Reconfigure: n.Reconfigure, Effective: n.awaitApplied,
		HTTPListeners: n.listeners.HTTPListeners, Started: n.started,
	})
	m.services = n.newServices(admin.NewCluster(m.local, n.peers, n.meta, n.log))
	n.takeover.attach(n.engine, n.access, m.services.Imports, n.memory.Limit)
	logouts := n.data.File(datadir.LogoutsFile)
	err := m.services.Accounts.LoadLogouts(logouts)
	if err != nil {
		return &StartError{What: logouts + " cannot be read (deleting it may undo recent logouts)", Err: startup.Cause(err), Code: ExitData}
	}
	n.goBackground(m.services.Backups.Run)
	n.background.Go(func() {
		<-n.closing
		m.services.Backups.Close() // a hold would keep the sessions from being handed over
	})
	cpu := host.CPUGauge()
	cpu() // starts the first measurement period
	m.server, err = impl.New(impl.Options{
		Admin: m.services, Config: n.Config, Logger: n.log, Stopping: n.isStopping, Live: n.liveness.err, Ready: n.checkReady, Changes: n.checkWritable,
		Gate: &n.gate, ReadyForRole: n.checkReadyForRole,
		OneListener: func() bool { return n.listeners.URL("dashboard") == "" },
		ListenerURL: n.listeners.URL,
		NodeAPI:     m.nodeAPI, Console: dashboard.Files(), MQTT: n.listeners.ConsoleMQTT(),
		Sync: n.meta.Sync, SyncLeased: n.meta.SyncLeased, Processor: cpu, Metrics: n.metrics, SpareMemory: n.memory.Room,
	})
	if err != nil {
		return err
	}
	return n.openControlSocket()
}

func (n *Node) newServices(c *admin.Cluster) *services.Set {
	c.IsDeclaredDown = n.isDeclaredDown
	admin.AskRevoked.Answer(c.Queries, n.confirmRevocation)
	s := &services.Set{
		Cluster:    c,
		Accounts:   accounts.New(c),
		Audit:      auditlog.New(c, n.data.File(datadir.AuditFile)),
		Access:     access.New(c, enforcer{n.access, n}),
		Bans:       access.NewBans(c),
		Nodes:      nodes.New(c, (*members)(n), controlled{n}),
		Settings:   settings.New(c, controlled{n}),
		Connectors: connectors.New(c, deadletter.NewStore(n.engine, n.plugins.FormatDeadLetter, n.logging.Always.With("node", n.name))),
		Streams:    streams.New(c, n.prepareForStreams),
		Tenants:    tenants.New(c),
		Imports:    imports.New(c, importHost{n}, n.data.Path),
		Backups: backup.New(backup.Options{
			Cluster: c, Home: n.homeID(), Release: n.release, Dir: n.data.Path,
			Guest: n.guestEngine, Refresh: n.applyRestored, RejectClients: n.rejectDuringRestore,
			ACLFile: func() (path string, text []byte) {
				set := n.access.RulesInEffect()
				return set.File, set.Text
			},
			ReloadACLFile:   n.access.ReloadFile,
			UpgradeSettings: n.layers.listUpgradeSettings, RestoreUpgradeSettings: n.addUpgradeSettings,
			MemoryRoom: n.memory.RoomWhenEmpty, CopiesBytes: n.copiesBytes, ProgressLog: n.logging.Always,
		}),
	}
	s.Lists, s.Groups, s.UserImports = access.NewLists(s.Access), access.NewGroups(s.Access), access.NewUserImports(s.Access)
	s.Rules = connectors.NewRules(s.Connectors, s.Streams)
	s.Backfills = connectors.NewBackfills(s.Rules)
	s.Integrations = connectors.NewIntegrations(s.Rules)
	s.Schemas = connectors.NewSchemas(s.Rules)
	s.Monitor = diagnosis.New(diagnosis.Options{
		Node: n.name, Dir: n.data.Path, Engine: n.engine, Config: n.Config, Logger: n.log, Machine: n.machineSampler(), Plugins: n.plugins,
		Certificates: n.certificatesToExpire, RenewsItself: n.renewsItself,
		Endpoints: controlled{n}.Endpoints, ClusterStatus: (*members)(n).Status, DefaultPassword: s.Accounts.DefaultPassword,
		CopiesBytes: n.copiesBytes, MemoryLimit: int64(n.memory.Limit()), Status: n.status, IsTiebreaker: n.IsTiebreaker(),
		AfterRound: func() { s.Sites.Check() },
	}, c)
	s.Sites = sites.New(c, n.release, s.Monitor.WorstAlert)
	s.Events = events.New(events.Options{Node: n.name, Engine: n.engine, Config: n.Config}, c)
	s.Explainer = explain.New(explain.Options{
		Node: n.name, Engine: n.engine, Config: n.Config, Events: s.Events, Plugins: n.plugins, Row: s.Monitor.Row, ClusterStatus: (*members)(n).Status,
		Connectors: s.Connectors.Connectors, Stream: s.Streams.Stream,
	}, c)
	s.Checklist = checklist.New(checklist.Options{
		Engine: n.engine, Config: n.Config, Monitor: s.Monitor, Status: n.status, IsTiebreaker: n.IsTiebreaker(),
		Dir: n.data.Path, MemoryLimit: int64(n.memory.Limit()), Descriptors: n.limits.Descriptors, CopiesBytes: n.copiesBytes,
		DefaultPassword: s.Accounts.DefaultPassword, Listeners: n.clientListeners, Certificates: controlled{n}.Certificates, Overrides: controlled{n}.Overrides,
		Risks: n.findRisks, Rules: n.access.Chain, RackRisk: n.replicator.DescribeRackRisk, AccessDifferences: access.ReportDifferences,
		TrustedNetworks: func() []netip.Prefix { return n.access.RulesInEffect().TrustedNetworks() },
	}, c)
	s.Clients = clients.New(c, s.Monitor, s.Bans)
	s.Publisher = clients.NewPublisher(c)
	s.Delayed = clients.NewDelayed(s.Clients)
	return s
}

// isDeclaredDown implements the function of that name in admin.Cluster. Without a quorum, no node can be marked down, so a member
// then counts as down after a silence that would have had that effect.
func (n *Node) isDeclaredDown(id string) bool {
	table := n.meta.View().Liveness()
	if _, isUp := table.Up[id]; !isUp && table.Epoch > 0 {
		return true
	}
	for _, p := range n.cluster.Peers() {
		if p.ID == id {
			return !n.meta.HasLeader() && time.Since(p.Since) > n.cluster.StallTimeout()
		}
	}
	return true // it is no longer a member
}

// httpHandler returns the handler for one kind of HTTP listener.
func (n *Node) httpHandler(kind impl.Kind) http.Handler {
	h := n.mgmt.server.Handler(kind)
	if n.mgmt.wrap != nil {
		h = n.mgmt.wrap(h)
	}
	return n.holdUntilServing(n.wakeForRequests(h))
}

// newHTTPPlugin returns the plugin that opens one kind of HTTP listener.
func (n *Node) newHTTPPlugin(name string, kind impl.Kind) plugins.Plugin {
	return n.listeners.HTTPPlugin(name, n.httpHandler(kind))
}

// machineSampler returns a function that samples CPU and memory usage for the metrics history.
func (n *Node) machineSampler() func() diagnosis.Machine {
	cpu := host.CPUGauge()
	return func() diagnosis.Machine {
		m := diagnosis.Machine{Processor: math.NaN(), Memory: int64(host.ProcessMemory())}
		if share, ok := cpu(); ok {
			m.Processor = share
		}
		return m
	}
}

// openControlSocket serves the APIs for "lacewing ctl".
func (n *Node) openControlSocket() error {
	socket, err := controlsocket.Open(controlsocket.Options{
		DataDir: n.data.Path, Listen: cmp.Or(n.sockets, cluster.SystemSockets()).Listen, PeerPrefix: impl.ControlPeer,
	})
	if err != nil {
		return &StartError{What: "cannot open the control socket", Err: err, Code: ExitData}
	}
	if socket.MovedBecause != nil {
		n.log.Info("control socket moved out of the data directory", "path", socket.Addr().String(), "reason", startup.Cause(socket.MovedBecause))
	}
	n.listeners.ServeControl(socket, n.httpHandler(impl.Control), socket.Remove)
	return nil
}

// completeReport implements CompleteReport of plugins.Env. The services exist before any plugin starts.
func (n *Node) completeReport(ctx context.Context, bridge string, r *sitereport.Report) {
	n.mgmt.services.Sites.CompleteReport(ctx, bridge, r)
}
