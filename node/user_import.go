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
func (n *Node) readUserImport() (imports.UserFile, error) {
	path := n.LoadedConfig().Path(config.UserImportKey)
	if path == "" {
		return nil, nil
	}
	users, err := imports.ReadUserFile(path)
	if !n.mgmt.services.Imports.HasTakenUsers(users) {
		return users, err
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.logging.Always.Warn("ignoring the file of users, because the cluster has imported one", "node", n.name, "err", err)
	}
	return nil, nil
}

func (n *Node) awaitsUsers() bool {
	users, err := n.readUserImport()
	return users != nil || err != nil
}

func (n *Node) importUsers(ctx context.Context) error {
	users, err := n.readUserImport()
	if err != nil {
		return fmt.Errorf("%w; the node rejects clients until it can read that file, or has joined a cluster that has imported it", err)
	} else if users == nil {
		return nil
	}
	count, err := n.mgmt.services.Imports.TakeUsers(ctx, users)
	if err != nil {
		return err
	}
	n.logging.Always.Info("imported users", "node", n.name, "file", n.LoadedConfig().Path(config.UserImportKey), "count", count)
	n.reportDifferingUsers()
	return nil
}

// maxLoggedUsers limits the names in a line of the log.
const maxLoggedUsers = 100

// reportDifferingUsers names the users that the import has left different from the file.
func (n *Node) reportDifferingUsers() {
	cfg := n.LoadedConfig()
	path := cfg.Path(config.UserImportKey)
	users, err := imports.ReadUserFile(path)
	if err != nil { // there is nothing to compare
		return
	}
	ctl := "lacewing ctl -d " + shell.Quote(startup.Absolute(n.data.Path)) + " users "
	warn := func(message string, names []string, command string) {
		if len(names) > 0 {
			shown := strings.Join(names[:min(len(names), maxLoggedUsers)], ", ")
			n.logging.Always.Warn(message, "node", n.name, "count", len(names), "users", shown, "command", ctl+command)
		}
	}
	skipped, extra := users.Compare(n.meta.View())
	warn("the file does not apply to users that were changed or deleted since an earlier import; the command imports them", skipped,
		"import "+shell.Quote(startup.Absolute(path))+" --existing replace --disconnect")
	warn("users of an earlier import can log in, although the file no longer has them; the command deletes one", extra, "delete NAME")
}

// importUsersAfterRestore imports the file if the restored metadata is older than its import. If that fails, the node rejects clients
// until a later attempt succeeds, and the result says so.
func (n *Node) importUsersAfterRestore(ctx context.Context) (notes []string) {
	err := n.importUsers(ctx)
	if err == nil {
		n.retryImportNow()
		return nil
	}
	isRetrying := n.gate.Has(gate.Unmigrated)
	n.gate.Set(gate.Unmigrated, err)
	if !isRetrying {
		n.keepImportingStartupData()
	}
	return []string{fmt.Sprintf(`the backup lacks the imported users, and node %s cannot import them: %v; `+
		`put the file back, or take it from a new run of "lacewing config translate"`, n.name, err)}
}

// importRetryTimeout limits how long a restore waits for retryImportNow.
const importRetryTimeout = 5 * time.Second

// retryImportNow opens a node that only waits for the next attempt of keepImportingStartupData. It leaves a database to that attempt, because
// its import can take long, and must not run twice at once.
func (n *Node) retryImportNow() {
	if !n.gate.Has(gate.Unmigrated) || n.awaitsDatabase() {
		return
	}
	ctx, cancel := context.WithTimeout(n.backgroundCtx, importRetryTimeout)
	defer cancel()
	_ = n.importStartupData(ctx) // the next attempt logs the error
}

// checkUserImport reports a file that cannot be imported. A node that has stored data may have imported one that is gone now.
func (c *checker) checkUserImport() {
	path := c.cfg.Path(config.UserImportKey)
	if path == "" {
		return
	}
	switch _, err := imports.ReadUserFile(path); {
	case !errors.Is(err, fs.ErrNotExist):
		c.add(err)
	case c.stored == nil:
		c.log.Warn("the node will reject clients until it has the file of users, or has joined a cluster that has imported it", "err", err)
	}
}
