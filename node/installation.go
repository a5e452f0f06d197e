package node

import (
	"context"
	"fmt"
	"os"
)

// createdFile marks a data directory that was created by a release that records the origin of an
// installation. It holds the version of that release.
const createdFile = "created"

// markNewDirectory writes createdFile into a data directory that no node has used. It runs before
// the store is opened, so that a first start that is interrupted does not look like an upgrade.
func (n *Node) markNewDirectory() error {
	if n.data.isOld() {
		return nil
	}
	err := os.MkdirAll(n.data.path, 0o700)
	if err == nil {
		err = writeFile(n.data.file(createdFile), []byte(n.release+"\n"), 0o600)
	}
	if err != nil {
		return n.data.refused(err)
	}
	return nil
}

// recordOrigin records in the metadata whether the installation is new or upgraded. See
// [raftstore.View.Upgraded].
func (n *Node) recordOrigin(ctx context.Context) error {
	_, err := os.Stat(n.data.file(createdFile))
	if err := n.meta.RecordOrigin(ctx, os.IsNotExist(err)); err != nil {
		return fmt.Errorf("record whether the installation is new: %w", err)
	}
	return nil
}
