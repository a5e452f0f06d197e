package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// ErrOtherNode means that the backup for a [Repair] was made on another node.
var ErrOtherNode = errors.New("the backup was made on another node")

// salvagedFile, in the raft directory, exists from a repair with AcceptLoss until [Store.EndRestore].
const salvagedFile = "salvaged"

// RepairOptions say what becomes of metadata that is incomplete. With neither, [Repair] leaves it unchanged.
type RepairOptions struct {
	Backup     io.Reader // a metadata backup of the same node, which replaces it; complete metadata takes only the key
	AcceptLoss bool      // keep what is readable; see Store.IsSalvaged
}

// IsSalvaged reports whether a repair has kept incomplete metadata, which may lack bans and passwords. That counts as an incomplete
// restore until an admin accepts it.
func (s *Store) IsSalvaged() bool {
	return s.View().RestoreIncomplete() && !isMissing(filepath.Join(s.raftDir(), salvagedFile))
}

func (s *Store) endSalvage() error { return os.RemoveAll(filepath.Join(s.raftDir(), salvagedFile)) }

// Repair writes the damaged metadata of a stopped node again, as that of a cluster of one. The caller must make sure that the node has
// no peers. An interrupted repair leaves the metadata damaged.
func Repair(dir string, o RepairOptions) (*CheckReport, error) {
	lock, err := lockOffline(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close() // nothing was written to it
	x, err := inspect(dir)
	needsDecision := x.Incomplete && o.Backup == nil && !o.AcceptLoss
	needsRepair := len(x.Damage) > 0 || (x.LacksKey() && o.Backup != nil)
	if err == nil && needsRepair && !needsDecision {
		err = x.repair(o)
	}
	if err != nil {
		return nil, fmt.Errorf("repair the metadata: %w", err)
	}
	return &x.CheckReport, nil
}

func (x *inspection) repair(o RepairOptions) error {
	f := &x.files
	f.nodeID = x.resolveID(f.nodeID)
	if len(x.servers) == 1 {
		f.nodeID = string(x.servers[0].ID)
	}
	x.Salvaged = !isMissing(filepath.Join(x.dir, "raft", salvagedFile))
	if x.Incomplete && o.Backup != nil {
		if err := x.useBackup(o.Backup); err != nil {
			return err
		}
	} else if x.Incomplete {
		x.tables.states = tree.Put(x.tables.states, pairKey(Cluster, restoringName), true)
		x.Salvaged = true
	} else if len(x.servers) > 1 {
		return errors.New("the node is a member of a cluster")
	} else if o.Backup != nil {
		if err := x.useKeyOfBackup(o.Backup); err != nil {
			return err
		}
	}
	f.nodeID = cmp.Or(f.nodeID, uuid.NewV4().String())
	f.format = max(f.format, initialFormat)
	return x.rewrite()
}

// rewrite replaces the metadata on disk with x.files and x.tables.
func (x *inspection) rewrite() error {
	next := filepath.Join(x.dir, "raft.repair")
	if err := x.writeRaftDir(next); err != nil {
		return err
	}
	return x.install(next)
}

// useBackup replaces the tables and the key. The rows of the node need no change, because it keeps its ID.
func (x *inspection) useBackup(backup io.Reader) error {
	st, from, err := readBackup(backup)
	if err != nil {
		return err
	}
	if x.files.nodeID = cmp.Or(x.files.nodeID, from.Node); x.files.nodeID != from.Node {
		return ErrOtherNode
	}
	x.tables = st
	x.Salvaged = false
	return x.useKey(from.SealKey)
}

// useKeyOfBackup replaces only the key.
func (x *inspection) useKeyOfBackup(backup io.Reader) error {
	_, from, err := readBackup(backup)
	if err != nil {
		return err
	}
	if err := x.useKey(from.SealKey); err != nil {
		return err
	}
	if x.LacksKey() {
		return errors.New("the key in the backup does not match the stored secrets")
	}
	return nil
}

func (x *inspection) useKey(key []byte) (err error) {
	if x.files.seal, err = newSealer(key); err == nil {
		x.checkKey()
	}
	return err
}

// writeRaftDir creates a raft directory with one snapshot of the tables, and an empty log.
func (x *inspection) writeRaftDir(path string) error {
	const term = 1
	if err := errors.Join(os.RemoveAll(path), os.Mkdir(path, 0o700)); err != nil {
		return err
	}
	snapshots, err := openSnapshots(path, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	self, index := server(x.files.nodeID, raft.Voter), x.index+1
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{Servers: []raft.Server{self}}, index, newSingleTransport(self.Address))
	if err != nil {
		return err
	}
	out := newStreamWriter(sink)
	x.tables.write(out)
	if err := errors.Join(out.end(), sink.Close()); err != nil {
		return err
	}
	logs, err := openLogs(path)
	if err != nil {
		return err
	}
	err = errors.Join(logs.SetUint64(keyTerm, term), logs.Close(),
		atomicfile.WriteFile(filepath.Join(path, commitHintName), encodeHint(index, x.files.nodeID), 0o600))
	if err == nil && x.Salvaged {
		err = atomicfile.WriteFile(filepath.Join(path, salvagedFile), nil, 0o600)
	}
	return cmp.Or(err, fileowner.Inherit(path))
}

// install moves the old files to x.Saved, and puts the small files and the raft directory next in their place.
func (x *inspection) install(next string) error {
	x.Saved = filepath.Join(x.dir, "metadata.damaged-"+time.Now().UTC().Format("20060102T150405.000"))
	if err := os.Mkdir(x.Saved, 0o700); err != nil {
		return err
	}
	save := func(name string) error {
		if err := os.Rename(filepath.Join(x.dir, name), filepath.Join(x.Saved, name)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	for name, content := range x.files.encode() {
		path := filepath.Join(x.dir, name)
		if old, err := os.ReadFile(path); err == nil && string(old) == string(content) {
			continue
		}
		if err := save(name); err != nil {
			return err
		}
		if err := cmp.Or(atomicfile.WriteFile(path, content, 0o600), fileowner.Inherit(path)); err != nil {
			return err
		}
	}
	if err := save("raft"); err != nil {
		return err
	}
	return cmp.Or(os.Rename(next, filepath.Join(x.dir, "raft")), atomicfile.SyncDir(x.dir), fileowner.Inherit(x.Saved))
}
