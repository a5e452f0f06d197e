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

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
)

// The entries of the data directory that belong to a start from the configuration of EMQX 5.
const (
	// followsEMQX5File marks a directory that was created by a release which applies that configuration.
	followsEMQX5File = "translates"
	// importedEMQX5File says that the cluster has EMQX's database, so that the node need not read it again.
	importedEMQX5File = "database.imported"
	translatedDir     = "translated" // see config.Config.WriteTranslatedFiles
)

// PredatesEMQX5Start reports whether a release that ignored the configuration of EMQX 5 has created a data directory. Clients may
// depend on how its node behaves.
func PredatesEMQX5Start(dir string) bool {
	return dataDir{dir}.hasMetadata() && !dataDir{dir}.has(followsEMQX5File)
}

// HasImportedEMQX5 reports whether the node of a data directory no longer needs the database of EMQX 5.
func HasImportedEMQX5(dir string) bool { return dataDir{dir}.has(importedEMQX5File) }

var errImporting = errors.New("the node does not accept clients until it has imported the users and rules of EMQX")

// seed returns what the node imports from the files of EMQX 5.
func (n *Node) seed() *imports.Seed {
	if s, ok := n.LoadedConfig().Translation().Data.(*imports.Seed); ok {
		return s
	}
	return &imports.Seed{}
}

func (n *Node) awaitsDatabase() bool { return n.seed().HasDatabase() && !n.data.has(importedEMQX5File) }

// checkEMQX5 reports the settings of EMQX 5 that the node does not apply. During the start, it closes a node that has to import first.
func (n *Node) checkEMQX5() {
	if !isClosed(n.configured) && (n.awaitsDatabase() || n.replacement.isNew && len(n.seed().Bootstrap) > 0) {
		n.gate.Set(gate.Unmigrated, errImporting)
	}
	found := n.LoadedConfig().Translation().Unapplied
	if imported, _ := n.meta.View().Receipts(); len(imported) > 0 {
		found.Sources = nil
	}
	if len(n.meta.Members()) > 1 {
		found.Cluster = ""
	}
	summary := describeUnapplied(found)
	if summary != "" && !isClosed(n.configured) {
		n.logging.always.Error("settings of EMQX 5 are not in effect", "node", n.name, "detail", summary)
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.EMQX5Ignored.New(summary))
}

// describeUnapplied returns "" if nothing was found.
func describeUnapplied(found config.Unapplied) string {
	var reasons []string
	if len(found.Sources) > 0 {
		reasons = append(reasons, "the settings of EMQX 5 in "+strings.Join(found.Sources, ", ")+" have no effect")
	}
	if found.Cluster != "" {
		reasons = append(reasons, found.Cluster+" forms no cluster")
	}
	if len(reasons) == 0 {
		return ""
	}
	return strings.Join(reasons, ", and ") + ", because an earlier release created the data directory; " +
		"restart the node with LACEWING_COMPAT__EMQX5_CONFIG=on to apply them, or with off to end this alert"
}

// finishTranslation is called when a start can no longer fail.
func (n *Node) finishTranslation(ctx context.Context) {
	if t := n.LoadedConfig().Translation(); len(t.Settings) > 0 {
		n.logging.always.Info("using the configuration of EMQX 5", "node", n.name, "files", strings.Join(t.Files, ", "), "ignored_tuning", t.Ignored)
	}
	n.removeTranslatedFiles()
	if n.importSeed(ctx) != nil {
		n.keepImportingSeed()
	}
}

// removeTranslatedFiles removes the files of earlier translations, which may be private keys.
func (n *Node) removeTranslatedFiles() {
	paths, _ := filepath.Glob(filepath.Join(absolute(n.data.file(translatedDir)), "*")) // the next start tries again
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

// seedInterval is the time between two attempts to import from the files of EMQX 5.
const seedInterval = 500 * time.Millisecond

// keepImportingSeed repeats importSeed in the background until it succeeds.
func (n *Node) keepImportingSeed() {
	n.background.Go(func() {
		for logged := ""; periodic.Sleep(n.backgroundCtx, seedInterval); {
			err := n.importSeed(n.backgroundCtx)
			if err == nil {
				return
			}
			if !errors.Is(err, errImporting) && err.Error() != logged && !n.isStopping() {
				logged = err.Error()
				n.logging.always.Error("cannot import from EMQX", "node", n.name, "err", err)
			}
		}
	})
}

// importSeed imports EMQX's database and the bootstrap users, and opens the node. It waits for the cluster to form, because users would
// count as data of the node's own, which keeps it from joining.
func (n *Node) importSeed(ctx context.Context) error {
	if !n.awaitsDatabase() && len(n.seed().Bootstrap) == 0 {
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
	if n.gate.Has(gate.Unmigrated) {
		n.gate.Set(gate.Unmigrated, err)
	}
	return err
}

func (n *Node) importDatabase(ctx context.Context) error {
	if !n.awaitsDatabase() {
		return nil
	}
	tallies, err := n.mgmt.services.Imports.TakeDatabase(ctx, n.seed(), n.conf.hasImported.Load())
	if errors.Is(err, n.seed().Unreadable) && err != nil {
		return fmt.Errorf(`%w; run "emqx ctl data export" with EMQX, and import that file with "lacewing migrate run FILE", `+
			"or start without its users and rules by setting LACEWING_COMPAT__ACCEPT_LOSSES=database", err)
	} else if err != nil {
		return err
	}
	n.applyClusterRules()
	n.applyLists()
	n.reviseAccess()
	for _, kind := range sortedKeys(tallies) {
		t := tallies[kind]
		n.logging.always.Info("imported from the database of EMQX", "node", n.name, "kind", kind, "count", t.Here, "skipped", t.Kept)
		for _, fault := range t.Faults {
			n.logging.always.Warn("cannot import a message of EMQX", "node", n.name, "kind", kind, "err", fault)
		}
	}
	return atomicfile.WriteFile(n.data.file(importedEMQX5File), nil, 0o600)
}

func (n *Node) importBootstrapUsers(ctx context.Context) error {
	t, err := n.mgmt.services.Imports.TakeBootstrap(ctx, n.seed())
	if err == nil && t.Kept > 0 {
		n.logging.always.Warn("the bootstrap file does not apply to users that were changed or deleted in the database", "node", n.name,
			"count", t.Kept, "users", strings.Join(t.KeptNames, ", "))
	}
	return err
}
