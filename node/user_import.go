package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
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
	t, err := n.mgmt.services.Imports.TakeUsers(ctx, users)
	if err != nil {
		return err
	}
	n.logging.Always.Info("imported users", "node", n.name, "file", n.LoadedConfig().Path(config.UserImportKey), "count", t.Here)
	if t.Kept > 0 {
		n.logging.Always.Warn("the file does not apply to users that were changed or deleted since an earlier import", "node", n.name,
			"count", t.Kept, "users", strings.Join(t.KeptNames, ", "))
	}
	return nil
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
		c.node.log.Warn("the node will reject clients until it has the file of users, or has joined a cluster that has imported it", "err", err)
	}
}
