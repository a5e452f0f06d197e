package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/gofrs/flock"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/internal/filelock"
)

// dirFormat is the version of the data directory's layout:
//
//	lock        locked by the running node
//	format      this version
//	node_id     the node's ID
//	seal.key    the key that encrypts stored secrets, the same on all nodes of a cluster
//	raft/       log, votes and snapshots
//
// All formats have the same layout. The number rises so that earlier releases, which would misread the content, refuse the directory,
// and so that an upgrade can tell which release has served it. Release 0.12.0 writes 4, and 0.13.0 writes 5.
const dirFormat = 6

// initialFormat is the format of a directory until [Store.UpgradeFormat] raises it. Every release opens it.
const initialFormat = 1

const (
	formatFile  = "format"
	nodeIDFile  = "node_id"
	sealKeyFile = "seal.key" // binary, unlike the other small files
)

// smallFiles is the content of those files. A field is zero if its file is missing or evidently damaged.
type smallFiles struct {
	format int
	nodeID string
	seal   *sealer
}

func readSmallFiles(dir string) (f smallFiles, err error) {
	content := map[string][]byte{}
	for _, name := range []string{formatFile, nodeIDFile, sealKeyFile} {
		if content[name], err = readUnlessDamaged(filepath.Join(dir, name)); err != nil {
			return f, err
		}
	}
	format, _ := strconv.Atoi(strings.TrimSpace(string(content[formatFile]))) // anything but a number gives 0
	if format > dirFormat {
		return f, fmt.Errorf("%w: format %d, but this release supports up to %d; if no newer release has run here, delete the damaged file %s",
			ErrNewer, format, dirFormat, filepath.Join(dir, formatFile))
	}
	seal, _ := newSealer(content[sealKeyFile]) // nil for a wrong size
	return smallFiles{max(format, 0), strings.TrimSpace(string(content[nodeIDFile])), seal}, nil
}

// readUnlessDamaged returns nothing, and no error, for a file that is missing or has a damaged block.
func readUnlessDamaged(path string) ([]byte, error) {
	b, err := badblock.ReadFile(path)
	if isDamage(err) {
		return nil, nil
	}
	return b, err
}

// encode returns the content of the files by name.
func (f smallFiles) encode() map[string][]byte {
	return map[string][]byte{formatFile: encodeFormat(f.format), nodeIDFile: []byte(f.nodeID), sealKeyFile: f.seal.key}
}

func encodeFormat(format int) []byte { return []byte(strconv.Itoa(format) + "\n") }

// dataDir is a data directory that this process has locked.
type dataDir struct {
	path   string
	lock   *flock.Flock
	nodeID string
	format int // guarded by Store.restartMu
	seal   atomic.Pointer[sealer]
}

// openDataDir creates a data directory if necessary, and locks it.
func openDataDir(path string) (*dataDir, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	lock, err := lockFile(filepath.Join(path, "lock"))
	if err != nil {
		return nil, err
	}
	// The file tells an operator and ctl who holds the lock. Where locks are mandatory, as on Windows and SMB, the write
	// fails, and nobody else could read the file either.
	_ = os.WriteFile(lock.Path(), fmt.Appendf(nil, "%d\n", os.Getpid()), 0o600)
	return &dataDir{path: path, lock: lock}, nil
}

// loadIdentity sets the format and the node's ID. It creates their files in a new directory, and recreates them if they are damaged.
func (s *Store) loadIdentity(files smallFiles, x *stored) error {
	d := s.dir
	d.format = files.format
	if d.format == 0 {
		if path := filepath.Join(d.path, formatFile); !isMissing(path) && x.logErr != nil {
			return fmt.Errorf("%s does not contain a format version: check that %s is a Lacewing data directory", path, d.path)
		}
		d.format = initialFormat
		if err := s.writeSmallFile(formatFile, encodeFormat(d.format), x); err != nil {
			return err
		}
	}
	id := x.resolveID(files.nodeID)
	if id == "" && x.expected > 0 { // a new ID would not match the metadata
		return fmt.Errorf("%w: %s is missing, or does not contain a node ID", ErrDamaged, nodeIDFile)
	}
	if d.nodeID = cmp.Or(id, uuid.NewV4().String()); d.nodeID == files.nodeID {
		return nil
	}
	return s.writeSmallFile(nodeIDFile, []byte(d.nodeID), x)
}

// UpgradeFormat gives the data directory the format of this release, after which earlier releases refuse it. [Open] leaves that to its
// caller, so that the earlier release still runs after a start that was refused.
func (s *Store) UpgradeFormat() error {
	s.restartMu.Lock()
	defer s.restartMu.Unlock()
	if s.dir.format == dirFormat {
		return nil
	}
	if err := atomicfile.WriteFile(filepath.Join(s.dir.path, formatFile), encodeFormat(dirFormat), 0o600); err != nil {
		return fmt.Errorf("write the data directory: %w", err)
	}
	s.dir.format = dirFormat
	return nil
}

// loadSealKey sets the sealing key. Without one in the file, it creates a key for a new directory, and otherwise takes it from the log.
func (s *Store) loadSealKey(inFile *sealer, x *stored) error {
	if inFile != nil { // keyLoop replaces a wrong key
		s.dir.seal.Store(inFile)
		return nil
	}
	var key []byte
	if x.expected == 0 && isMissing(filepath.Join(s.dir.path, sealKeyFile)) {
		key = newSealKey()
	} else if st, err := x.replay(); err != nil {
		return err
	} else if s.wrap != nil {
		key, _ = s.wrap.open(st.key.Sealed, keyOwner) // newSealer rejects a missing key
	}
	seal, err := newSealer(key)
	if err != nil {
		return fmt.Errorf("%w: %s is missing or does not contain a key, and the metadata has no readable copy (put the original file back if you have it)", ErrDamaged, sealKeyFile)
	}
	s.dir.seal.Store(seal)
	return s.writeSmallFile(sealKeyFile, key, x)
}

// writeSmallFile writes a file during the start, and reports that as damage unless the directory is new.
func (s *Store) writeSmallFile(name string, content []byte, x *stored) error {
	path := filepath.Join(s.dir.path, name)
	if err := atomicfile.WriteFile(path, content, 0o600); err != nil {
		return fmt.Errorf("write the data directory: %w", err)
	}
	if x.expected > 0 {
		s.log.Warn("recreated a damaged or missing file: check the disk", "file", path)
		s.damage.Store(&Damage{At: time.Now()})
	}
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

// lockFile locks the data directory. If another process has the lock, the error names it.
func lockFile(path string) (*flock.Flock, error) {
	lock, err := filelock.TryLock(path)
	if err != nil {
		return nil, explainLockFailure(path, err)
	}
	return lock, nil
}

func explainLockFailure(path string, err error) error {
	if _, cannotOpen := errors.AsType[*os.PathError](err); cannotOpen {
		return fmt.Errorf("cannot write to the data directory: %w", err)
	}
	if !errors.Is(err, filelock.ErrHeld) {
		return fmt.Errorf("cannot lock %s: %w; use a file system that supports locks", path, err)
	}
	pid, _ := os.ReadFile(path) // the process ID is optional
	if who := strings.TrimSpace(string(pid)); who != "" {
		return fmt.Errorf("%w: %s (locked by process %s)", ErrInUse, filepath.Dir(path), who)
	}
	return fmt.Errorf("%w: %s (locked by another process)", ErrInUse, filepath.Dir(path))
}

// isStillLocked reports whether the path still leads to the directory that this process has locked.
func (d *dataDir) isStillLocked() bool {
	held, heldErr := d.lock.Stat()
	current, err := os.Stat(d.lock.Path())
	return d.lock.Locked() && heldErr == nil && err == nil && os.SameFile(held, current)
}

func (d *dataDir) release() error { return d.lock.Close() }

// files returns the content of the small files that the next start needs, by name. The caller holds Store.restartMu.
func (d *dataDir) files() map[string][]byte {
	return smallFiles{d.format, d.nodeID, d.seal.Load()}.encode()
}
