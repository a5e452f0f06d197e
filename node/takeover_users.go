package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// This file applies [config.UserImportKey], with which a node brings along the users of mosquitto's password file.

// readUserImport returns the users that the cluster may still lack, or nil if nothing is left to do.
func (t *takeover) readUserImport() (imports.UserFile, error) {
	path := t.loaded().Path(config.UserImportKey)
	if path == "" {
		return nil, nil
	}
	users, err := imports.ReadUserFile(path)
	if !t.imports.HasTakenUsers(users) {
		return users, err
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.layers.always.Warn("ignoring the file of users, because the cluster has imported one", "node", t.layers.node, "err", err)
	}
	return nil, nil
}

func (t *takeover) awaitsUsers() bool {
	users, err := t.readUserImport()
	return users != nil || err != nil
}

func (t *takeover) importUsers(ctx context.Context) error {
	users, err := t.readUserImport()
	if err != nil {
		return fmt.Errorf("%w; the node rejects clients until it can read that file, or has joined a cluster that has imported it", err)
	} else if users == nil {
		return nil
	}
	count, err := t.imports.TakeUsers(ctx, users)
	if err != nil {
		return err
	}
	t.layers.always.Info("imported users", "node", t.layers.node, "file", t.loaded().Path(config.UserImportKey), "count", count)
	t.reportDifferingUsers()
	return nil
}

// maxLoggedUsers limits the names in a line of the log.
const maxLoggedUsers = 100

// reportDifferingUsers names the users that the import has left different from the file.
func (t *takeover) reportDifferingUsers() {
	cfg := t.loaded()
	path := cfg.Path(config.UserImportKey)
	users, err := imports.ReadUserFile(path)
	if err != nil { // there is nothing to compare
		return
	}
	ctl := "lacewing ctl -d " + shell.Quote(startup.Absolute(t.layers.data.Path)) + " users "
	warn := func(message string, names []string, command string) {
		if len(names) > 0 {
			shown := strings.Join(names[:min(len(names), maxLoggedUsers)], ", ")
			t.layers.always.Warn(message, "node", t.layers.node, "count", len(names), "users", shown, "command", ctl+command)
		}
	}
	skipped, extra := users.Compare(t.layers.meta.View())
	warn("the file does not apply to users that were changed or deleted since an earlier import; the command imports them", skipped,
		"import "+shell.Quote(startup.Absolute(path))+" --existing replace --disconnect")
	warn("users of an earlier import can log in, although the file no longer has them; the command deletes one", extra, "delete NAME")
}

// importUsersAfterRestore imports the file if the restored metadata is older than its import. If that fails, the node rejects clients
// until a later attempt succeeds, and the result says so.
func (t *takeover) importUsersAfterRestore(ctx context.Context) (notes []string) {
	err := t.importUsers(ctx)
	if err == nil {
		t.retryImportNow()
		return nil
	}
	isRetrying := t.gate.Has(gate.Unmigrated)
	t.gate.Set(gate.Unmigrated, err)
	if !isRetrying {
		t.keepImportingStartupData()
	}
	return []string{fmt.Sprintf(`the backup lacks the imported users, and node %s cannot import them: %v; `+
		`put the file back, or take it from a new run of "lacewing config translate"`, t.layers.node, err)}
}

// importRetryTimeout limits how long a restore waits for retryImportNow.
const importRetryTimeout = 5 * time.Second

// retryImportNow opens a node that only waits for the next attempt of keepImportingStartupData. It leaves a database to that attempt, because
// its import can take long, and must not run twice at once.
func (t *takeover) retryImportNow() {
	if !t.gate.Has(gate.Unmigrated) || t.awaitsDatabase() {
		return
	}
	ctx, cancel := context.WithTimeout(t.life.backgroundCtx, importRetryTimeout)
	defer cancel()
	_ = t.importStartupData(ctx) // the next attempt logs the error
}
