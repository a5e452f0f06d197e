package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has the phases of "Startup" in DESIGN.md.

// start builds the components in dependency order. The listeners serve clients only after the metadata, the sessions and the plugins are in
// place. A failure returns at once, and close releases what has been built.
func (n *Node) start(ctx context.Context, directorySettings map[string]string, storeOptions func(*store.Options)) error {
	if err := n.prepareProcess(); err != nil {
		return err
	}
	if err := n.openMetadata(ctx, directorySettings); err != nil {
		return err
	}
	rejected, err := n.settleConfig(ctx)
	if err != nil {
		return err
	}
	if err := n.loadStore(ctx, storeOptions, rejected); err != nil {
		return err
	}
	if err := n.startManagement(); err != nil {
		return err
	}
	if err := n.startPlugins(ctx); err != nil {
		return err
	}
	if err := n.startListeners(ctx); err != nil {
		return err
	}
	n.confirmStart(ctx)
	close(n.serving)
	n.openListeners(false) // the metadata may have changed since they were bound
	n.goBackground(n.loops()...)
	return nil
}

// loops returns the work that runs from the end of the start until the shutdown. The loops of the store, the memory and the cluster
// begin in their phases instead, because the start can take minutes.
func (n *Node) loops() []func(context.Context) {
	s := n.mgmt.services
	all := []func(context.Context){
		func(ctx context.Context) { n.monitor.Run(ctx, n.engine.Scheduler()) },
		n.liveness.run,
		s.Audit.Run,
		s.Accounts.RunLogouts,
		s.Accounts.OIDC().Run,
		s.Monitor.Run,
		s.Events.Run,
		s.Rules.Run,
		s.Streams.Run,
		s.Access.Run,
		func(ctx context.Context) { s.Settings.ReviewInherited(ctx, n.logging.Always.With("node", n.name)) },
		n.followMetadata,
		n.access.Run,
		func(ctx context.Context) { enforce.Follow(ctx, n.meta, raftstore.Members, n.applyLevel) },
		n.takeover.followFiles,
		n.followCRLs,
		n.followCertificates,
	}
	if n.acme != nil {
		all = append(all, n.acme.Run)
	}
	return all
}

// prepareProcess makes the checks that need only the configuration, and sets the memory limit.
func (n *Node) prepareProcess() error {
	cfg := n.Config()
	warnPlatform(n.log, runtime.GOOS, cfg)
	if _, err := readBootstrapFile(cfg); err != nil {
		return err
	}
	if err := streams.CheckConfig(cfg); err != nil {
		return &StartError{What: "invalid configuration", Err: err, Code: ExitConfig}
	}
	if err := n.takeRole(); err != nil {
		return err
	}
	n.memoryLimit.Configured = cfg.Bytes("node.memory_limit")
	n.startMemory = n.memoryLimit.Apply()
	return nil
}

// openMetadata locks the data directory, opens the metadata store and connects to the cluster.
func (n *Node) openMetadata(ctx context.Context, directorySettings map[string]string) (err error) {
	n.mgmt.nodeAPI = n.newNodeAPI()
	n.replacement.isNew = !n.data.HasMetadata()
	n.warnOtherOwner()
	if err := n.data.MarkNew(n.release); err != nil {
		return err
	}
	n.meta, err = raftstore.Open(n.metadataOptions())
	n.layers.meta = n.meta
	if e, ok := errors.AsType[*StartError](err); ok {
		return e
	}
	if err == nil {
		err = n.openConfiguredCredentials()
	}
	if err != nil {
		return n.data.ExplainMetadataError(err)
	}
	if n.meta.IsEmpty() {
		err = n.setJoining(true)
	}
	if err := errors.Join(err, n.joinUnlessDuplicate(ctx)); err != nil {
		return err
	}
	_ = os.Remove(n.data.File(LoadingFile)) // a node that was killed may have left it
	return n.markOpenedDirectory(directorySettings)
}

// settleConfig refuses a configuration that has lost a restriction or lacks a choice for the upgrade. It then upgrades the data directory,
// applies the stored values and creates the default users. rejected is that of loadStoredConfig.
func (n *Node) settleConfig(ctx context.Context) (rejected, err error) {
	persistKeptSettings := n.layers.keepEarlierResults()
	if err := n.layers.checkLoss(ctx); err != nil {
		return nil, err
	}
	if err := n.layers.checkUpgrade(ctx); err != nil {
		return nil, err
	}
	cfg, rejected := n.loadStoredConfig()
	if err := n.layers.checkRuntimeRestrictions(cfg); err != nil {
		return nil, err
	}

	// Until here, the earlier release can still run after a refusal. From here on, the node writes what that release may misread.
	if err := persistKeptSettings(); err != nil {
		return nil, n.data.Unusable(err)
	}
	if err := n.meta.UpgradeFormat(); err != nil {
		return nil, n.data.Unusable(err)
	}
	if err := n.ensureDefaultUsers(ctx); err != nil {
		return nil, err
	}
	return rejected, n.startACME()
}

// loadStore opens the message store, and creates the engine, which restores the sessions before any client can connect. It then reports
// what the earlier phases have found, because alarms need the engine.
func (n *Node) loadStore(ctx context.Context, storeOptions func(*store.Options), rejected error) error {
	if err := n.openJournal(ctx, n.Config(), storeOptions); err != nil {
		return err
	}
	n.queueMemory = n.storeLimit.QueueMemory(n.startMemory)
	if err := n.startEngine(ctx); err != nil {
		return err
	}
	n.logging.FollowConnections(n.engine)
	n.memory = host.NewMemoryGuard(n.engine, n.memoryLimit.Apply)
	n.memory.MayRest = !n.isEmbedded && n.sockets == nil // a simulation also shares its process
	n.storeLimit.Start(n.engine)
	n.goBackground(n.storeLimit.Run)

	n.reportRejected(rejected)
	n.reportLiteralCookie(n.literalCookie)
	if err := n.reviewDiscovery(ctx); err != nil {
		return err
	}
	n.goBackground(n.followQueueMemory, n.memory.Run)
	n.reportRecovery(n.backgroundCtx)
	n.goBackground(n.reportLostSecrets, n.checkStore)
	return nil
}

// These are the denominators of the parts of the memory limit that tombstones and the input of paused clients may take.
const tombstoneShare, readAheadShare = 16, 16

// startEngine creates the engine, which loads the persisted sessions, and the components that are built on it.
func (n *Node) startEngine(ctx context.Context) error {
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
		TombstoneMemory: int64(n.startMemory / tombstoneShare), ReadAheadMemory: int64(n.startMemory / readAheadShare), MayRest: n.mayRest,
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

// startPlugins starts the plugins, including the HTTP listeners, and then the engine's timers.
func (n *Node) startPlugins(ctx context.Context) error {
	if err := n.mgmt.services.Tenants.Refresh(); err != nil { // before a gateway accepts clients
		return err
	}
	n.engine.FollowGroups()
	n.goBackground(n.mgmt.services.Tenants.Run)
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
	// The retainer plugin must be running before the engine, because some of the first $SYS messages are retained.
	n.goBackground(n.access.FollowGroups, func(ctx context.Context) {
		if err := n.engine.Run(ctx); err != nil && ctx.Err() == nil {
			n.fail(fmt.Errorf("engine: %w", err))
		}
	})
	return nil
}

// startListeners binds the MQTT listeners, waits for the cluster, and then accepts clients on all listeners together. It is the last phase
// that can fail.
func (n *Node) startListeners(ctx context.Context) error {
	if err := n.openChallengeListener(); err != nil {
		return err
	}
	if err := n.openMQTT(); err != nil {
		return err
	}
	if n.cluster != nil {
		n.catchUpWithCluster(ctx)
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
	return nil
}

// catchUpWithCluster opens the links to the other nodes, and waits up to cluster.start_wait until the node may accept clients.
func (n *Node) catchUpWithCluster(ctx context.Context) {
	n.cluster.OnStale(func(stale bool) { n.gate.Set(gate.Stale, reasonIf(stale, errStale)) })
	n.replicator.Start(n.home)
	isNew := n.replicator.HasNewHome() || n.isJoining()
	n.gate.Set(gate.CatchingUp, reasonIf(isNew, errCatchingUp)) // before the registry lets other nodes hand sessions to this one
	shedSessions := n.drain.EvacuateFullDisk
	if n.IsTiebreaker() {
		shedSessions = n.drain.Vacate
	}
	n.goBackground(n.home.Links.Run, n.followRegistry, n.drain.PassOnStranded, shedSessions, n.recordClockLag, n.logReadiness)
	n.awaitSafeStart(ctx, isNew)
	_ = n.awaitInherited(ctx) // the node's state has the error
}

// confirmStart is called when the start can no longer fail.
func (n *Node) confirmStart(ctx context.Context) {
	if n.takeover.leavesMosquitto() && !n.takeover.awaitsUsers() { // an import reports them itself
		n.takeover.reportDifferingUsers()
	}
	_ = n.plugins.Reconfigure(ctx, func(plugins.Refresh) error { // it fails only when the node stops
		n.confirmLoad()
		return nil
	})
	n.takeover.finishStart(ctx)
}
