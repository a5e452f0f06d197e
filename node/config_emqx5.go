package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// DirectoryState says how a data directory has been used with the files of EMQX 5 or mosquitto.
type DirectoryState = datadir.State

// The states of a data directory.
const (
	NewDirectory = datadir.New          // no node has served with it yet
	Translated   = datadir.Translated   // it was last served with the translation
	Untranslated = datadir.Untranslated // it was last served without
)

// ReadDirectoryState returns the state of a data directory, which need not exist. It is "" if the record is empty or damaged.
func ReadDirectoryState(dir string) DirectoryState { return datadir.Dir{Path: dir}.State() }

// HasAlwaysStatedRelease reports whether no node has served with a data directory without a stated release of EMQX.
func HasAlwaysStatedRelease(dir string) bool {
	return ReadDirectoryState(dir) == NewDirectory || datadir.Dir{Path: dir}.Has(datadir.SetReleaseFile)
}

// recordStatedRelease keeps datadir.SetReleaseFile current. It must run while a new directory still counts as new.
func (n *Node) recordStatedRelease() {
	var err error
	switch path := n.data.File(datadir.SetReleaseFile); {
	case !n.LoadedConfig().StatesEMQXRelease():
		if n.data.Has(datadir.SetReleaseFile) {
			err = os.Remove(path)
		}
	case ReadDirectoryState(n.data.Path) == NewDirectory:
		err = atomicfile.WriteFile(path, nil, 0o600)
	}
	if err != nil {
		n.log.Error("cannot record whether the release of EMQX is stated: the next start may decide differently", "err", err)
	}
}

// recordTranslation records whether the node serves with the translation.
func (n *Node) recordTranslation() {
	n.recordStatedRelease()
	now := Untranslated
	if n.LoadedConfig().Translation().Applies() {
		now = Translated
	}
	if ReadDirectoryState(n.data.Path) == now {
		return
	}
	if err := atomicfile.WriteFile(n.data.File(datadir.TranslationFile), []byte(now+"\n"), 0o600); err != nil {
		n.log.Error("cannot record whether the configuration of EMQX 5 applies: the next start may decide differently", "err", err)
	}
}

// HasImportedDatabase reports whether the node of a data directory no longer needs the database of EMQX 5 or mosquitto.
func HasImportedDatabase(dir string) bool { return datadir.Dir{Path: dir}.Has(datadir.ImportedFile) }

// HasChangedSinceImport reports whether the file at path is newer than the import of a database into dir.
func HasChangedSinceImport(dir, path string) bool {
	marker, markerErr := os.Stat(datadir.Dir{Path: dir}.File(datadir.ImportedFile))
	file, err := os.Stat(path)
	return markerErr == nil && err == nil && file.ModTime().After(marker.ModTime())
}

var errImporting = errors.New("the node does not accept clients until it has imported the users or the database of the previous broker")

// startupData returns what the node imports from the files of EMQX 5 or mosquitto.
func (n *Node) startupData() *imports.StartupData {
	if s, ok := n.LoadedConfig().Translation().Data.(*imports.StartupData); ok {
		return s
	}
	return &noStartupData
}

var noStartupData imports.StartupData

// previousBroker names the broker whose files the node runs.
func (n *Node) previousBroker() string {
	if n.LoadedConfig().Mosquitto() != nil {
		return "mosquitto"
	}
	return "EMQX"
}

func (n *Node) awaitsDatabase() bool {
	return n.startupData().HasDatabase() && !n.data.Has(datadir.ImportedFile)
}

// mustImportFirst reports whether clients have to wait for importStartupData.
func (n *Node) mustImportFirst() bool {
	s := n.startupData()
	return n.awaitsDatabase() && s.HasRecords() || n.replacement.isNew && len(s.Bootstrap) > 0 || n.awaitsUsers()
}

// checkEMQX5 reports the settings of EMQX 5 that the node does not apply. During the start, it closes a node that has to import first.
func (n *Node) checkEMQX5() {
	if !isClosed(n.configured) && n.mustImportFirst() {
		n.gate.Set(gate.Unmigrated, errImporting)
	}
	summary := ""
	if found := n.LoadedConfig().Translation().Unapplied; len(found) > 0 { // a notice has logged them
		summary = "the access restrictions in " + strings.Join(found, ", ") + " belong to earlier releases and have no effect, as in EMQX 5; " +
			"write them as settings of EMQX 5, or remove them to end this alert"
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.EMQX5Ignored.New(summary))
}

// finishTranslation is called when a start can no longer fail.
func (n *Node) finishTranslation(ctx context.Context) {
	if t := n.LoadedConfig().Translation(); t.Applies() {
		n.logging.Always.Info("using the configuration of EMQX 5", "node", n.name, "files", strings.Join(t.Files, ", "), "ignored_tuning", t.Ignored)
	}
	n.removeTranslatedFiles()
	if n.importStartupData(ctx) != nil {
		n.keepImportingStartupData()
	}
}

// removeTranslatedFiles removes the files of earlier translations, which may be private keys.
func (n *Node) removeTranslatedFiles() {
	paths, _ := filepath.Glob(filepath.Join(startup.Absolute(n.data.File(datadir.TranslatedDir)), "*")) // the next start tries again
	if len(paths) == 0 {
		return
	}
	for _, v := range n.LoadedConfig().Values() {
		paths = slices.DeleteFunc(paths, func(path string) bool { return path == v.Text })
	}
	for _, path := range paths {
		_ = os.Remove(path)
	}
}

// startupImportInterval is the time between two attempts to import from the files of EMQX 5.
const startupImportInterval = 500 * time.Millisecond

// keepImportingStartupData repeats importStartupData in the background until it succeeds.
func (n *Node) keepImportingStartupData() {
	n.background.Go(func() {
		for logged := ""; periodic.Sleep(n.backgroundCtx, startupImportInterval); {
			err := n.importStartupData(n.backgroundCtx)
			if err == nil {
				return
			}
			if !errors.Is(err, errImporting) && err.Error() != logged && !n.isStopping() {
				logged = err.Error()
				n.logging.Always.Error("cannot import from the previous broker", "node", n.name, "err", err)
			}
		}
	})
}

// importStartupData imports the previous broker's database and the users of files, and opens the node. It waits for the cluster to form, because users would
// count as data of the node's own, which keeps it from joining.
func (n *Node) importStartupData(ctx context.Context) error {
	if !n.awaitsDatabase() && len(n.startupData().Bootstrap) == 0 && !n.awaitsUsers() {
		n.gate.Set(gate.Unmigrated, nil)
		return nil
	}
	if s := gate.Derive(n.gate.Facts()); s.Reason != nil && s.Cause != gate.Unmigrated || !n.meta.HasLeader() {
		return errImporting
	}
	err := n.importDatabase(ctx)
	if err == nil {
		err = n.importBootstrapUsers(ctx)
	}
	if err == nil {
		err = n.importUsers(ctx)
	}
	if n.gate.Has(gate.Unmigrated) {
		n.gate.Set(gate.Unmigrated, err)
	}
	return err
}

// importAfterReload applies the bootstrap file before a reload returns, or else says that it is still to come.
func (n *Node) importAfterReload(ctx context.Context) {
	if len(n.startupData().Bootstrap) == 0 {
		return
	}
	if err := n.importStartupData(ctx); err != nil {
		admin.Warn(ctx, "the users of the bootstrap file are not updated yet, and the node keeps trying: %v", err)
		n.keepImportingStartupData()
	}
}

func (n *Node) importDatabase(ctx context.Context) error {
	if !n.awaitsDatabase() {
		return nil
	}
	tallies, err := n.mgmt.services.Imports.TakeDatabase(ctx, n.startupData(), n.conf.hasImported.Load())
	if errors.Is(err, n.startupData().Unreadable) && err != nil {
		return fmt.Errorf(`%w; run "emqx ctl data export" with EMQX, and import that file with "lacewing migrate run FILE", `+
			"or start without its users and rules by setting LACEWING_COMPAT__ACCEPT_LOSSES=database", err)
	} else if errors.Is(err, engine.ErrNoMemory) {
		return fmt.Errorf("%w (%s): the retained messages and the sessions must fit into it; raise node.memory_limit or the container's limit, "+
			"and restart the node, which continues the import", err, describeMemory(n.memory.Limit()))
	} else if err != nil && n.LoadedConfig().Mosquitto() != nil {
		return fmt.Errorf("%w; to start without what cannot be stored, set LACEWING_COMPAT__ACCEPT_LOSSES=database", err)
	} else if err != nil {
		return err
	}
	n.access.ApplyStored()
	for _, kind := range sortedKeys(tallies) {
		t := tallies[kind]
		n.logging.Always.Info("imported from the database of "+n.previousBroker(), "node", n.name, "kind", kind, "count", t.Here, "skipped", t.Kept)
		for _, fault := range t.Faults {
			n.logging.Always.Warn("cannot import a message of "+n.previousBroker(), "node", n.name, "kind", kind, "err", fault)
		}
	}
	if err = atomicfile.WriteFile(n.data.File(datadir.ImportedFile), nil, 0o600); err == nil && n.LoadedConfig().Mosquitto() != nil {
		clear(n.startupData().Own) // the loaded configuration would keep all messages in memory
		if release := n.startupData().Release; release != nil {
			release()
		}
	}
	return err
}

func (n *Node) importBootstrapUsers(ctx context.Context) error {
	t, err := n.mgmt.services.Imports.TakeBootstrap(ctx, n.startupData())
	if err == nil && t.Kept > 0 {
		n.logging.Always.Warn("the bootstrap file does not apply to users that were changed or deleted in the database", "node", n.name,
			"count", t.Kept, "users", strings.Join(t.KeptNames, ", "))
	}
	return err
}
