package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/enforce"
)

// A takeover is the work of a node that starts from the files of EMQX 5 or mosquitto: it imports their data, keeps the node closed until
// then, and follows mosquitto's password file. On other nodes it only imports the file of [config.UserImportKey].
type takeover struct {
	layers *configLayers
	gate   *gate.Gate
	life   *lifecycle // for the phases of the node, and its background work

	// attach sets these, before any import or reload.
	engine      *engine.Engine
	access      *enforce.Enforcer
	imports     *imports.Service
	memoryLimit func() uint64

	isNewNode   bool        // the data directory was created at this start
	hasImported atomic.Bool // this process has applied the settings and plugins of an import

	reloaded       chan struct{}             // signals that mosquitto's files were reloaded
	fileUsersMu    sync.RWMutex              // held to read FileUsers of the loaded configuration; see releaseFileUsers
	passwordsSince atomic.Pointer[time.Time] // when a reload has added a password file, or nil
	removedUsers   sync.Map                  // its keys are the users that a reload has removed from that file
}

// newTakeover must precede the first write to the data directory.
func newTakeover(layers *configLayers, g *gate.Gate, life *lifecycle) *takeover {
	return &takeover{layers: layers, gate: g, life: life, isNewNode: !layers.data.HasMetadata(), reloaded: make(chan struct{}, 1)}
}

// attach gives t the components that the start has built since.
func (t *takeover) attach(e *engine.Engine, access *enforce.Enforcer, service *imports.Service, memoryLimit func() uint64) {
	t.engine, t.access, t.imports, t.memoryLimit = e, access, service, memoryLimit
}

// loaded returns the configuration that has the translation.
func (t *takeover) loaded() *config.Config { return t.layers.base.Load() }

// noteImport records that an operator has imported an export, which may replace an unreadable database.
func (t *takeover) noteImport() { t.hasImported.Store(true) }

var errImporting = errors.New("the node does not accept clients until it has imported the users or the database of the previous broker")

// startupData returns what the node imports from the previous broker's files.
func (t *takeover) startupData() *imports.StartupData {
	return imports.StartupDataOf(t.loaded().Translation())
}

// previousBroker names the broker whose files the node runs.
func (t *takeover) previousBroker() string {
	if t.loaded().Mosquitto() != nil {
		return "mosquitto"
	}
	return "EMQX"
}

func (t *takeover) awaitsDatabase() bool {
	return t.startupData().HasDatabase() && !t.layers.data.Has(datadir.ImportedFile)
}

// mustImportFirst reports whether clients have to wait for importStartupData.
func (t *takeover) mustImportFirst() bool {
	s := t.startupData()
	return t.awaitsDatabase() && s.HasRecords() || t.isNewNode && len(s.Bootstrap) > 0 || t.awaitsUsers()
}

// review reports the settings of EMQX 5 that the node does not apply. During the start, it closes a node that has to import first.
func (t *takeover) review() {
	if !isClosed(t.life.configured) && t.mustImportFirst() {
		t.gate.Set(gate.Unmigrated, errImporting)
	}
	summary := ""
	if found := t.loaded().Translation().Unapplied; len(found) > 0 { // a notice has logged them
		summary = "the access restrictions in " + strings.Join(found, ", ") + " belong to earlier releases and have no effect, as in EMQX 5; " +
			"write them as settings of EMQX 5, or remove them to end this alert"
	}
	admin.SetAlarm(t.engine.Alarms(), alarm.EMQX5Ignored.New(summary))
}

// finishStart is called when a start can no longer fail.
func (t *takeover) finishStart(ctx context.Context) {
	if translation := t.loaded().Translation(); translation.Applies() {
		t.layers.always.Info("using the configuration of EMQX 5", "node", t.layers.node, "files", strings.Join(translation.Files, ", "), "ignored_tuning", translation.Ignored)
	}
	t.removeTranslatedFiles()
	if t.importStartupData(ctx) != nil {
		t.keepImportingStartupData()
	}
}

// startupImportInterval is the time between two attempts to import from the previous broker's files.
const startupImportInterval = 500 * time.Millisecond

// keepImportingStartupData repeats importStartupData in the background until it succeeds.
func (t *takeover) keepImportingStartupData() {
	t.life.background.Go(func() {
		for logged := ""; periodic.Sleep(t.life.backgroundCtx, startupImportInterval); {
			err := t.importStartupData(t.life.backgroundCtx)
			if err == nil {
				return
			}
			if !errors.Is(err, errImporting) && err.Error() != logged && !t.life.isStopping() {
				logged = err.Error()
				t.layers.always.Error("cannot import from the previous broker", "node", t.layers.node, "err", err)
			}
		}
	})
}

// importStartupData imports the previous broker's database and the users of files, and opens the node. It waits for the cluster to form, because users would
// count as data of the node's own, which keeps it from joining.
func (t *takeover) importStartupData(ctx context.Context) error {
	if !t.awaitsDatabase() && len(t.startupData().Bootstrap) == 0 && !t.awaitsUsers() {
		t.gate.Set(gate.Unmigrated, nil)
		return nil
	}
	if s := gate.Derive(t.gate.Facts()); s.Reason != nil && s.Cause != gate.Unmigrated || !t.layers.meta.HasLeader() {
		return errImporting
	}
	err := t.importDatabase(ctx)
	if err == nil {
		err = t.importBootstrapUsers(ctx)
	}
	if err == nil {
		err = t.importUsers(ctx)
	}
	if t.gate.Has(gate.Unmigrated) {
		t.gate.Set(gate.Unmigrated, err)
	}
	return err
}

// importAfterReload applies the bootstrap file before a reload returns, or else says that it is still to come.
func (t *takeover) importAfterReload(ctx context.Context) {
	if len(t.startupData().Bootstrap) == 0 {
		return
	}
	if err := t.importStartupData(ctx); err != nil {
		admin.Warn(ctx, "the users of the bootstrap file are not updated yet, and the node keeps trying: %v", err)
		t.keepImportingStartupData()
	}
}

func (t *takeover) importDatabase(ctx context.Context) error {
	if !t.awaitsDatabase() {
		return nil
	}
	tallies, err := t.imports.TakeDatabase(ctx, t.startupData(), t.hasImported.Load())
	if errors.Is(err, t.startupData().Unreadable) && err != nil {
		return fmt.Errorf(`%w; run "emqx ctl data export" with EMQX, and import that file with "lacewing migrate run FILE", `+
			"or start without its users and rules by setting LACEWING_COMPAT__ACCEPT_LOSSES=database", err)
	} else if errors.Is(err, engine.ErrNoMemory) {
		return fmt.Errorf("%w (%s): the retained messages and the sessions must fit into it; raise node.memory_limit or the container's limit, "+
			"and restart the node, which continues the import", err, describeMemory(t.memoryLimit()))
	} else if err != nil && t.loaded().Mosquitto() != nil {
		return fmt.Errorf("%w; to start without what cannot be stored, set LACEWING_COMPAT__ACCEPT_LOSSES=database", err)
	} else if err != nil {
		return err
	}
	t.access.ApplyStored()
	for _, kind := range sortedKeys(tallies) {
		tally := tallies[kind]
		t.layers.always.Info("imported from the database of "+t.previousBroker(), "node", t.layers.node, "kind", kind, "count", tally.Here, "skipped", tally.Kept)
		for _, fault := range tally.Faults {
			t.layers.always.Warn("cannot import a message of "+t.previousBroker(), "node", t.layers.node, "kind", kind, "err", fault)
		}
	}
	if err = atomicfile.WriteFile(t.layers.data.File(datadir.ImportedFile), nil, 0o600); err == nil && t.loaded().Mosquitto() != nil {
		clear(t.startupData().Own) // the loaded configuration would keep all messages in memory
		if release := t.startupData().Release; release != nil {
			release()
		}
	}
	return err
}

func (t *takeover) importBootstrapUsers(ctx context.Context) error {
	tally, err := t.imports.TakeBootstrap(ctx, t.startupData())
	if err == nil && tally.Kept > 0 {
		t.layers.always.Warn("the bootstrap file does not apply to users that were changed or deleted in the database", "node", t.layers.node,
			"count", tally.Kept, "users", strings.Join(tally.KeptNames, ", "))
	}
	return err
}
