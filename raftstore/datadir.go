package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
)

// dirFormat is the version of the data directory's layout:
//
//	lock        locked by the running node
//	format      this version
//	node_id     the node's ID
//	seal.key    the key that encrypts stored secrets, the same on all nodes of a cluster
//	raft/       log, votes and snapshots
const dirFormat = 1

// homesFormat replaces dirFormat once the metadata has a table of homes. Earlier releases then refuse the directory with
// a clear message, instead of failing on a log entry that they cannot read.
const homesFormat = 2

// sealKeyFile is binary, unlike the other small files.
const sealKeyFile = "seal.key"

// dataDir is a data directory that this process has locked.
type dataDir struct {
	path   string
	lock   *os.File
	nodeID string
	format int // guarded by Store.restartMu
	seal   atomic.Pointer[sealer]
}

// openDataDir locks a data directory and creates whatever is missing in it.
func openDataDir(path string) (*dataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(path, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot write to the data directory: %w", err)
	}
	d := &dataDir{path: path, lock: lock}
	if err := d.fill(); err != nil {
		return nil, errors.Join(err, d.release())
	}
	return d, nil
}

func (d *dataDir) fill() error {
	if err := lockFile(d.lock); err != nil {
		return err
	}
	// The file tells an operator who holds the lock.
	if _, err := d.lock.WriteAt([]byte(fmt.Sprintf("%-20d\n", os.Getpid())), 0); err != nil {
		return fmt.Errorf("cannot write to the data directory: %w", err)
	}
	if err := d.checkFormat(); err != nil {
		return err
	}
	// A new ID or key would not match the metadata.
	_, hintErr := os.Stat(filepath.Join(d.path, "raft", commitHintName))
	for _, name := range []string{"node_id", sealKeyFile} {
		if path := filepath.Join(d.path, name); hintErr == nil && isMissing(path) {
			return fmt.Errorf("%s is missing: %w", path, errCannotStart)
		}
	}
	id, err := d.readOrCreate("node_id", func() []byte { return []byte(uuid.NewString()) })
	if err != nil {
		return err
	}
	if d.nodeID = strings.TrimSpace(string(id)); d.nodeID == "" || len(d.nodeID) > maxName {
		return fmt.Errorf("%s does not contain a valid node ID: %w", filepath.Join(d.path, "node_id"), errCannotStart)
	}
	key, err := d.readOrCreate(sealKeyFile, newSealKey)
	if err != nil {
		return err
	}
	seal, err := newSealer(key)
	if err != nil {
		return fmt.Errorf("read %s: %w: %w", filepath.Join(d.path, sealKeyFile), err, errCannotStart)
	}
	d.seal.Store(seal)
	return nil
}

// reseal replaces this node's sealing key with the cluster's.
func (d *dataDir) reseal(to *sealer) error {
	if err := atomicfile.WriteFile(filepath.Join(d.path, sealKeyFile), to.key, 0o600); err != nil {
		return fmt.Errorf("write the data directory: %w", err)
	}
	d.seal.Store(to)
	return nil
}

func (d *dataDir) checkFormat() error {
	b, err := d.readOrCreate("format", func() []byte { return []byte(strconv.Itoa(dirFormat) + "\n") })
	if err != nil {
		return err
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	switch {
	case err != nil || n < 1:
		return fmt.Errorf("%s does not contain a format version: check that %s is a Lacewing data directory", filepath.Join(d.path, "format"), d.path)
	case n > homesFormat:
		return fmt.Errorf("%w: format %d, but this release supports up to %d: %s", ErrNewer, n, homesFormat, d.path)
	}
	d.format = n
	return nil
}

// raiseFormat records that the directory needs a release that supports the given format.
func (d *dataDir) raiseFormat(format int) error {
	if format <= d.format {
		return nil
	}
	if err := atomicfile.WriteFile(filepath.Join(d.path, "format"), []byte(strconv.Itoa(format)+"\n"), 0o600); err != nil {
		return err
	}
	d.format = format
	return nil
}

// readOrCreate returns the content of a file in the directory. If the file does not exist, it is created atomically
// with the result of generate.
func (d *dataDir) readOrCreate(name string, generate func() []byte) ([]byte, error) {
	path := filepath.Join(d.path, name)
	b, err := os.ReadFile(path)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, fmt.Errorf("read the data directory: %w", err)
		}
		return b, nil
	}
	b = generate()
	if err := atomicfile.WriteFile(path, b, 0o600); err != nil {
		return nil, fmt.Errorf("write the data directory: %w", err)
	}
	return b, nil
}

// heldBy returns the error for a lock that another process holds.
func heldBy(lock *os.File) error {
	pid := make([]byte, 20)
	n, _ := lock.ReadAt(pid, 0) // the process ID is optional
	if who := strings.TrimSpace(string(pid[:n])); who != "" {
		return fmt.Errorf("%w: %s (locked by process %s)", ErrInUse, filepath.Dir(lock.Name()), who)
	}
	return fmt.Errorf("%w: %s (locked by another process)", ErrInUse, filepath.Dir(lock.Name()))
}

func (d *dataDir) release() error { return d.lock.Close() }

// files returns the content of the small files that the next start needs, by name. The caller holds Store.restartMu.
func (d *dataDir) files() map[string][]byte {
	return map[string][]byte{"format": []byte(strconv.Itoa(d.format) + "\n"), "node_id": []byte(d.nodeID), sealKeyFile: d.seal.Load().key}
}
