package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/cluster/registry"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/services"
	"github.com/lacewing-mqtt/lacewing/internal/configured"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/node/internal/autotls"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
	"github.com/lacewing-mqtt/lacewing/node/internal/logging"
	"github.com/lacewing-mqtt/lacewing/node/internal/storelimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Compatible lists the EMQ releases whose APIs a node implements.
const Compatible = "2.3.11, 3.0.1"

// Options configure [Start]. The zero value starts a node with the default for every key.
type Options struct {
	// Config is the loaded configuration. If it is nil, Settings are applied to the defaults.
	Config *config.Config
	// Settings maps configuration keys to values, for programs that have no configuration file.
	Settings map[string]string
	// Load reloads the configuration. If it is nil, the configuration cannot be reloaded.
	Load func() (*config.Config, error)
	// ConfigFile is the file that the reloader plugin watches, or "" for none.
	ConfigFile string
	// Output receives the log in the configured format. The default is standard output. The node writes to it from a
	// separate goroutine through a bounded buffer, so a writer that blocks or fails only loses lines.
	Output io.Writer
	// Logger, if set, replaces Output. Its handler is called directly, also from event loops, and must not block.
	Logger *slog.Logger
	// Release is the Lacewing version that the node reports.
	Release string
	// Plugins are additional plugins. They start after the built-in ones and before the HTTP listeners. If Config is
	// set, it must have been loaded with Table(Plugins...). A plugin replaces the built-in plugin of the same name,
	// except for reloader, statsd, management and dashboard.
	Plugins []plugins.Descriptor
	// IsEmbedded says that the program has clients of its own, so the node is of use without a listener.
	IsEmbedded bool
	// StoreOptions, if set, can change the options of the message store. It is meant for tests.
	StoreOptions func(*store.Options)
	// WrapHTTP, if set, wraps the handlers of the HTTP listeners and of the control socket. It is meant for tests.
	WrapHTTP func(http.Handler) http.Handler
	// Sockets, if set, replaces the operating system's network for the cluster, bridges, the MQTT and HTTP listeners and the control socket.
	// It is meant for simulations.
	Sockets cluster.Sockets
	// FS, if set, replaces the file system of the message stores and of the disk probe. It is meant for simulations.
	FS store.FS
	// ClockOffset, if set, returns how far the system clock of a cluster member appears to be ahead. It is meant for simulations.
	ClockOffset func() time.Duration
}

// Limits are the resources that the machine, the container and the supervisor allow the process.
type Limits = host.Limits

// Listening describes an open listener by its Name, such as "mqtt:tcp external", and its bound Address.
type Listening = listen.Listening

// Node is a running broker. Its methods are safe for concurrent use.
type Node struct {
	lifecycle

	name        string // node.name
	release     string
	limits      Limits // as they were at the start
	data        datadir.Dir
	sockets     cluster.Sockets      // Options.Sockets
	clockOffset func() time.Duration // Options.ClockOffset
	fs          store.FS             // Options.FS
	isEmbedded  bool                 // Options.IsEmbedded
	layers      *configLayers
	conf        configState
	takeover    *takeover
	logging     *logging.Loggers
	log         *slog.Logger

	memoryLimit host.MemoryLimit // released by Close

	meta    *raftstore.Store // replicated metadata
	journal journal          // persisted sessions and messages

	credentials *configured.Record // nil with the defaults of EMQ or EMQX

	engine    *engine.Engine
	driver    *transport.Driver
	listeners *listen.Set
	access    *enforce.Enforcer
	crls      certs.CRLs
	acme      *autotls.Manager // nil unless acme.domains is set
	gate      gate.Gate
	plugins   *plugins.Set

	cluster     *cluster.Cluster    // nil if cluster.listen = off
	registry    *registry.Registry  // likewise
	clusterTLS  *certs.Bundle       // nil if cluster traffic does not use TLS
	home        *cluster.Home       // nil if cluster is
	replicator  *cluster.Replicator // likewise
	replacement replacement
	drain       *cluster.Drain // likewise

	literalCookie string // see findLiteralCookie
	isConfined    bool   // see clusterAddress

	mgmt           management
	monitor        *host.Monitor
	memory         *host.MemoryGuard
	ownDescriptors atomic.Int64 // the descriptors that no client was using at the start
	startMemory    uint64       // the memory limit at the start; 0 if unknown
	queueMemory    int64        // the value of store.queue_memory
	storeLimit     *storelimit.Limit
	liveness       liveness

	closedListeners closedListeners
}

// Start starts a node and returns when all of its listeners accept connections. The caller must end it with
// [Node.Run] or [Node.Close]. Errors that an operator can fix are of type *[StartError].
//
// Until it is closed, the node may lower the memory limit of the Go runtime, and rules that use jq start the program's
// executable as worker processes. docs/guides/embedding.md lists all effects on the process.
func Start(ctx context.Context, o Options) (*Node, error) {
	if o.Config == nil {
		var err error
		if o.Config, err = loadSettings(o.Settings, o.Plugins...); err != nil {
			return nil, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
		}
	}
	data := datadir.Dir{Path: o.Config.String("node.data_dir")}
	literalCookie := findLiteralCookie(o.Config)
	given := o
	o, err := o.withSecrets(literalCookie)
	if err != nil {
		return nil, &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	n := &Node{
		name: o.Config.String("node.name"), release: cmp.Or(o.Release, "dev"), limits: host.ReadLimits(),
		data: data, literalCookie: literalCookie, conf: configState{load: o.Load, file: o.ConfigFile},
		logging: logging.New(o.Config, o.Logger, o.Output), sockets: o.Sockets, fs: o.FS, clockOffset: o.ClockOffset,
	}
	n.log = n.logging.Log.With("node", n.name)
	n.mgmt.wrap, n.isEmbedded = o.WrapHTTP, o.IsEmbedded
	hooks := pluginHooks{dataDir: data.Path, watchedFiles: n.watchedFiles, pushedMetrics: n.pushedMetrics, newHTTP: n.newHTTPPlugin}
	n.layers = &configLayers{node: n.name, data: data, log: n.log, always: n.logging.Always, plugins: describePlugins(o.Plugins, hooks)}
	n.layers.setLoaded(o.Config)
	n.takeover = newTakeover(n.layers, &n.gate, &n.lifecycle)
	background := n.begin(ctx)

	n.supervisor = host.NewNotifier()
	defer n.supervisor.Close()
	defer n.supervisor.Starting(host.ProcessCPUTime)()

	if err := n.start(ctx, background, directoryOf(given.Config).Settings(), o.StoreOptions); errors.Is(err, cluster.ErrReset) {
		if err := n.Close(context.WithoutCancel(ctx)); err != nil {
			return nil, err
		}
		return Start(ctx, given)
	} else if err != nil {
		if ctx.Err() != nil && errors.Is(err, context.Canceled) { // a shutdown that was asked for is not a failure
			err = &StartError{What: "the node was stopped before it had finished starting", Code: ExitOK}
		}
		return nil, errors.Join(host.ExplainSandbox(err), n.Close(context.WithoutCancel(ctx)))
	}
	return n, nil
}

func loadSettings(settings map[string]string, extra ...plugins.Descriptor) (*config.Config, error) {
	var set []string
	for _, key := range sortedKeys(settings) {
		set = append(set, key+"="+settings[key])
	}
	return config.Load(Table(extra...), config.LoadOptions{Set: set})
}

// start builds the components in dependency order. Goroutines that outlive the start use the context background.
//
// The listeners serve clients only after the metadata, the sessions and the plugins are in place. A failure returns at once, and
// close releases what has been built.
func (n *Node) start(ctx, background context.Context, directorySettings map[string]string, storeOptions func(*store.Options)) error {
	warnPlatform(n.log, runtime.GOOS, n.Config())
	// These checks need only the configuration, so they precede the opening of the metadata.
	if _, err := readBootstrapFile(n.Config()); err != nil {
		return err
	}
	if err := streams.CheckConfig(n.Config()); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	if err := n.takeRole(); err != nil {
		return err
	}
	n.memoryLimit.Configured = n.Config().Bytes("node.memory_limit")
	memoryLimit := n.memoryLimit.Apply()
	n.startMemory = memoryLimit
	n.mgmt.nodeAPI = n.newNodeAPI()
	n.replacement.isNew = !n.data.HasMetadata()
	n.warnOtherOwner()
	if err := n.data.MarkNew(n.release); err != nil {
		return err
	}
	if err := n.openMetadata(ctx); err != nil {
		return err
	}
	_ = os.Remove(n.data.File(LoadingFile)) // a node that was killed may have left it
	if err := n.markOpenedDirectory(directorySettings); err != nil {
		return err
	}
	persistKeptSettings := n.layers.keepEarlierResults()
	if err := n.layers.checkLoss(ctx); err != nil {
		return err
	}
	if err := n.layers.checkUpgrade(ctx); err != nil {
		return err
	}
	cfg, rejected := n.loadStoredConfig()
	if err := n.layers.checkRuntimeRestrictions(cfg); err != nil {
		return err
	}
	// Until here, the earlier release can still run after a refusal. From here on, the node writes what that release may misread.
	if err := persistKeptSettings(); err != nil {
		return n.data.Unusable(err)
	}
	if err := n.meta.UpgradeFormat(); err != nil {
		return n.data.Unusable(err)
	}
	if err := n.ensureDefaultUsers(ctx, background); err != nil {
		return err
	}
	if err := n.startACME(); err != nil {
		return err
	}
	if err := n.openJournal(ctx, cfg, storeOptions); err != nil {
		return err
	}
	n.queueMemory = n.storeLimit.QueueMemory(memoryLimit)
	// The engine restores the sessions before any client can connect.
	if err := n.startEngine(ctx, memoryLimit); err != nil {
		return err
	}
	n.logging.FollowConnections(n.engine)
	n.memory = host.NewMemoryGuard(n.engine, n.memoryLimit.Apply)
	n.memory.MayRest = !n.isEmbedded && n.sockets == nil // a simulation also shares its process
	n.storeLimit.Start(n.engine)
	n.background.Go(func() { n.storeLimit.Run(background) })
	n.reportRejected(rejected)
	n.reportLiteralCookie(n.literalCookie)
	if err := n.reviewDiscovery(ctx); err != nil {
		return err
	}
	n.background.Go(func() { n.followQueueMemory(background) })
	n.background.Go(func() { n.memory.Run(background) })
	n.reportRecovery(background)
	n.background.Go(func() { n.reportLostSecrets(background) })
	n.background.Go(func() { n.checkStore(background) })
	// The control socket opens here. The HTTP listeners open later, with their plugins.
	if err := n.startManagement(); err != nil {
		return err
	}
	if err := n.mgmt.services.Tenants.Refresh(); err != nil { // before a gateway accepts clients
		return err
	}
	n.engine.FollowGroups()
	n.background.Go(func() { n.mgmt.services.Tenants.Run(background) })
	n.takeover.review()
	// A new member gets the settings of its cluster first, so that it starts the same plugins.
	n.inherit(ctx, func(ctx context.Context) { n.reportRejected(n.Reconfigure(ctx)) })
	for _, ignored := range n.plugins.ListIgnoredKeys(n.Config()) {
		n.layers.logNotice(ignored)
	}
	if err := n.plugins.Start(ctx); err != nil {
		return asStartError(err)
	}
	close(n.configured)
	n.access.Revise()                // the plugins may differ from those of the last run
	n.engine.ReportLostConnections() // the plugins see these events before any client reconnects
	n.background.Go(func() { n.access.FollowGroups(background) })
	// The retainer plugin must be running first, because some of the first $SYS messages are retained.
	n.background.Go(func() {
		if err := n.engine.Run(background); err != nil && background.Err() == nil {
			n.fail(fmt.Errorf("engine: %w", err))
		}
	})
	if err := n.openChallengeListener(); err != nil {
		return err
	}
	// This only binds the listeners. They accept clients from Serve on, after the wait for the cluster.
	if err := n.openMQTT(); err != nil {
		return err
	}
	if n.cluster != nil {
		n.cluster.OnStale(func(stale bool) { n.gate.Set(gate.Stale, reasonIf(stale, errStale)) })
		n.replicator.Start(n.home)
		isNew := n.replicator.HasNewHome() || n.isJoining()
		n.gate.Set(gate.CatchingUp, reasonIf(isNew, errCatchingUp)) // before the registry lets other nodes hand sessions to this one
		n.background.Go(func() { n.home.Links.Run(background) })
		n.background.Go(func() { n.followRegistry(background) })
		n.background.Go(func() { n.drain.PassOnStranded(background) })
		if n.IsTiebreaker() {
			n.background.Go(func() { n.drain.Vacate(background) })
		} else {
			n.background.Go(func() { n.drain.EvacuateFullDisk(background) })
		}
		n.background.Go(func() { n.recordClockLag(background) })
		n.background.Go(func() { n.logReadiness(background) })
		n.awaitSafeStart(ctx, isNew)
		_ = n.awaitInherited(ctx) // the node's state has the error
	}
	if loaded, _, _ := n.conf.progress.get(); loaded.outdated() || n.meta.HasLostOwnRows() { // the metadata that was loaded does not apply
		_, _ = n.applyMetadata(ctx, false) // followMetadata repeats this, and reports the errors
	}
	n.mgmt.services.Streams.Start(ctx)
	if err := n.listeners.Serve(); err != nil {
		return err
	}
	for _, f := range n.watchedFiles() {
		f.Changed() // the first call records the version that was loaded
	}
	n.reportClosedListeners()
	// Nothing below can fail.
	n.confirmStart(ctx)
	close(n.serving)
	n.openListeners(false) // the metadata may have changed since they were bound
	n.background.Go(func() { n.monitor.Run(background, n.engine.Scheduler()) })
	n.background.Go(func() { n.liveness.run(background) })
	n.background.Go(func() { n.mgmt.services.Audit.Run(background) })
	n.background.Go(func() { n.mgmt.services.Accounts.RunLogouts(background) })
	n.background.Go(func() { n.mgmt.services.Accounts.OIDC().Run(background) })
	n.background.Go(func() { n.mgmt.services.Monitor.Run(background) })
	n.background.Go(func() { n.mgmt.services.Events.Run(background) })
	n.background.Go(func() { n.mgmt.services.Rules.Run(background) })
	n.background.Go(func() { n.mgmt.services.Streams.Run(background) })
	n.background.Go(func() { n.mgmt.services.Access.Run(background) })
	n.background.Go(func() { n.mgmt.services.Settings.ReviewInherited(background, n.logging.Always.With("node", n.name)) })
	n.background.Go(func() { n.followMetadata(background) })
	if n.acme != nil {
		n.background.Go(func() { n.acme.Run(background) })
	}
	n.background.Go(func() { n.access.Run(background) })
	n.background.Go(func() { enforce.Follow(background, n.meta, raftstore.Members, n.applyLevel) })
	n.background.Go(func() { n.takeover.followFiles(background) })
	n.background.Go(func() { n.followCRLs(background) })
	n.background.Go(func() { n.followCertificates(background) })
	return nil
}

// openMetadata locks the data directory, opens the metadata store and connects to the cluster.
func (n *Node) openMetadata(ctx context.Context) error {
	var err error
	n.meta, err = raftstore.Open(n.metadataOptions())
	n.layers.meta = n.meta
	if e, ok := errors.AsType[*StartError](err); ok {
		return e
	}
	if err == nil {
		err = n.openConfiguredCredentials()
	}
	switch {
	case err == nil && n.meta.IsEmpty():
		return errors.Join(n.setJoining(true), n.joinUnlessDuplicate(ctx))
	case err == nil:
		return n.joinUnlessDuplicate(ctx)
	}
	return n.data.ExplainMetadataError(err)
}

// These are the denominators of the parts of the memory limit that tombstones and the input of paused clients may take.
const tombstoneShare, readAheadShare = 16, 16

// startEngine creates the engine, which loads the persisted sessions, and the components that are built on it.
func (n *Node) startEngine(ctx context.Context, memoryLimit uint64) error {
	cfg := n.Config()
	s := engineSettings(cfg)
	var err error
	if n.access, err = n.newEnforcer(); err != nil {
		return err
	}
	clock := n.clockOptions(ctx)
	load := n.beginLoad(ctx)
	n.engine, err = engine.New(engine.Options{
		ID: n.homeID(), Node: n.name, Version: reportedRelease(cfg), SysDescr: "Lacewing " + n.release,
		Logger: n.log, Settings: &s, Zones: zones(cfg), Store: n.journal, HoldWills: n.cluster != nil, Tiebreaker: n.IsTiebreaker(),
		Replicated: n.replicator != nil && n.replicator.Replicated(), QueueMemory: n.queueMemory, LoadWatcher: load,
		ClockCorrection: clock.ClockCorrection, ClockInDoubt: clock.ClockInDoubt, ClockIsSet: clock.ClockIsSet, ClockAdvance: clock.ClockAdvance,
		TombstoneMemory: int64(memoryLimit / tombstoneShare), ReadAheadMemory: int64(memoryLimit / readAheadShare), MayRest: n.mayRest,
	})
	load.end()
	switch {
	case errors.Is(err, engine.ErrStore):
		return n.data.ExplainLoadError(err)
	case err != nil:
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	if err := n.engine.SetGroupStrategies(groupStrategies(cfg)); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	n.engine.SetLinkQueue(cfg.Bytes("cluster.link.max_queue_bytes"))
	n.engine.SetSubackWait(cfg.Duration("cluster.link.suback_wait"))
	n.engine.SetCatchUpWait(cluster.CatchUpWait)
	if n.cluster != nil {
		n.cluster.SetAlarms(n.engine.Alarms())
	}
	n.engine.SetLoginAdvice(n.adviseOnLogins)
	n.engine.SetBanCheck(n.banned)
	n.engine.SetFoldedBanCheck(n.bannedFolded)
	n.enforceState()
	n.engine.SetLoginCheck(n.checkLogin)
	n.engine.SetWillCheck(n.checkWill)
	n.engine.SetDemotionCheck(n.isDemoted)
	n.applyLevel()
	n.access.Attach(n.engine)
	driver := transport.Options{
		Logger: n.log, Loops: cfg.Int("node.event_loops"), Network: n.sockets,
		ReserveFiles: n.reservedDescriptors(), MaxHandshakes: handshakeLimit(n.startMemory), MemoryLimit: n.startMemory,
	}
	if n.driver, err = transport.New(n.engine, driver); err != nil {
		return fmt.Errorf("start transport: %w", err)
	}
	n.startRegistry()
	n.liveness.probe, n.liveness.busyFor, n.liveness.scheduler, n.liveness.log = n.driver.Probe, n.driver.BusyFor, n.engine.Scheduler(), n.log
	n.crls.Changed = n.engine.Scheduler().Notify
	n.listeners = n.newListeners()
	n.monitor = host.NewMonitor(n.engine.Alarms(), host.MachineGauges(n.connections, n.maxConnections), cfg)
	n.plugins = plugins.NewSet(plugins.Options{
		Node: n.name, Engine: n.engine, Store: n.meta, Logger: n.log, Say: n.logging.Always.With("node", n.name),
		States: &pluginStates{n.meta, n.Config, n.peers}, Lacking: n.handleMissingPlugins, Sockets: n.listeners.PluginSockets,
		Gate: &n.gate, Dialer: n.sockets, Credentials: n.credentials, FileUser: n.takeover.findFileUser, CompleteReport: n.completeReport,
	}, n.layers.plugins...)
	return nil
}

// Services returns the management operations.
func (n *Node) Services() *services.Set { return n.mgmt.services }

// Engine returns the node's MQTT engine.
func (n *Node) Engine() *engine.Engine { return n.engine }

// Store returns the replicated metadata store.
func (n *Node) Store() *raftstore.Store { return n.meta }

// Plugins returns the node's plugins.
func (n *Node) Plugins() *plugins.Set { return n.plugins }

// Name returns the value of node.name.
func (n *Node) Name() string { return n.name }

// hostOf returns the part of a node's name after the "@".
func hostOf(name string) string {
	_, host, _ := strings.Cut(name, "@")
	return host
}

// Run waits until ctx ends or the node fails, and then closes the node within [Node.ShutdownTimeout]. If the error
// matches [ErrRestart], the caller should start the node again.
func (n *Node) Run(ctx context.Context) error {
	failure := n.wait(ctx)
	return errors.Join(failure, n.shutdown(ctx))
}

// wait returns nil when ctx ends, or the error when the node fails.
func (n *Node) wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case failure := <-n.failed:
		if errors.Is(failure, ErrRestart) {
			n.log.Warn("restarting the node", "reason", failure)
			return failure
		}
		n.log.Error("fatal error: shutting down", "err", failure)
		return failure
	}
}

func (n *Node) shutdown(ctx context.Context) error {
	deadline, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.ShutdownTimeout())
	defer cancel()
	return n.Close(deadline)
}

// ShutdownTimeout returns how long a graceful shutdown may take.
func (n *Node) ShutdownTimeout() time.Duration { return n.Config().Duration("node.shutdown_timeout") }

// Close shuts the node down gracefully. It stops accepting connections, disconnects the clients, stops the plugins
// and the HTTP listeners, closes the stores and flushes the log. When ctx ends, whatever is still open is closed
// without waiting. Later calls return the result of the first.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		close(n.closing)
		n.closeErr = n.close(ctx)
		n.memoryLimit.Release()
		rulesql.StopIdleWorkers()
		n.logging.Flush()
	})
	return n.closeErr
}

// close stops the components, from the listeners to the stores. A step that fails does not prevent the later ones. It also
// cleans up after a failed start, so any component may be nil.
func (n *Node) close(ctx context.Context) error {
	var errs []error
	try := func(what string, err error) {
		if err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", what, err))
		}
	}
	if n.listeners != nil {
		try("listeners", n.listeners.StopAccepting())
	}
	if n.mgmt.server != nil && !n.restarting.Load() {
		quarter, cancel := context.WithTimeout(ctx, timeLeft(ctx)/4)
		n.mgmt.server.Drain(quarter)
		cancel()
	}
	n.handOverSessions(ctx) // it needs the engine and the links
	isGraceful := isClosed(n.serving) && !n.restarting.Load()
	if isGraceful { // a damaged journal can be rewritten only while the engine has its content
		try("store", n.saveJournal(ctx))
	}
	if n.replicator != nil {
		n.replicator.Stop(ctx, isGraceful)
	}
	if n.engine != nil {
		// The plugins are still running, so they see the wills and the last messages. The engine gets only half of the
		// time, so that a client that does not read cannot use up the time of the later steps.
		half, cancel := context.WithTimeout(ctx, timeLeft(ctx)/2)
		err := n.engine.Close(half)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			n.log.Warn("shutdown: some clients did not read their last messages in time")
			err = nil
		}
		try("engine", err)
		n.flushRegistry(ctx)
		if isClosed(n.serving) {
			n.mgmt.services.Tenants.RecordTraffic(ctx)
		}
	}
	if n.plugins != nil {
		try("plugins", n.plugins.Close(ctx))
	}
	if n.listeners != nil {
		try("HTTP", n.listeners.CloseHTTP())
	}
	if n.driver != nil {
		try("connections", n.driver.Close(ctx))
	}
	// The background work uses the registry and both stores, so it ends before they close.
	n.stopBackground()
	n.background.Wait()
	if n.registry != nil {
		n.registry.Close()
	}
	if n.engine != nil {
		// Other nodes can still call the engine, and a closed store ignores the changes that they ask for.
		n.engine.Halt()
	}
	if n.replicator != nil {
		try("store", n.replicator.Close())
	} else if n.journal != nil {
		try("store", n.journal.Close())
	}
	if isGraceful {
		try("metadata", n.meta.SaveBeforeClose(ctx))
	}
	if n.cluster != nil {
		if n.meta != nil && n.meta.Leads() { // this spares the other nodes an election timeout
			if err := n.meta.HandOver(); err != nil {
				n.log.Debug("leadership transfer failed", "err", err)
			}
		}
		try("cluster", n.cluster.Close())
	}
	if n.meta != nil {
		try("metadata", n.meta.Close())
	}
	return errors.Join(errs...)
}

// timeLeft returns the time until the deadline of ctx, but at most a minute.
func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(time.Until(deadline), time.Minute)
	}
	return time.Minute
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
