package raftstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/raftstore/internal/tree"
)

// stored is what can be read of the raft directory while raft is not running. A start, a check and a repair all judge the metadata by it.
type stored struct {
	dir string // the data directory

	snapshot string        // the directory of the newest intact snapshot, or ""
	commands [][]byte      // those that follow it, up to the first damage
	index    uint64        // of the last readable entry, or of the snapshot
	servers  []raft.Server // at that index
	expected uint64        // the highest index that any file shows to have existed
	votedFor string
	hint     hintContent

	snapshots, entries int      // the intact ones
	logErr             error    // why the log cannot be read to its end
	flaws              []string // damaged parts that other files may make up for
}

// isDamage reports whether an error from reading a file concerns its content, and not its owner, its disk or its release.
func isDamage(err error) bool {
	_, isSystem := errors.AsType[syscall.Errno](err)
	return errors.Is(err, fs.ErrNotExist) || (err != nil && !isSystem && !errors.Is(err, ErrNewer))
}

// describeDamage returns a line about a file of the data directory.
func describeDamage(name string, err error) string {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return name + ": the file is missing"
	case errors.Is(err, badblock.ErrDamaged):
		err = badblock.ErrDamaged
	}
	return name + ": " + strings.Replace(err.Error(), ErrDamaged.Error(), "its content is invalid", 1)
}

// readStored reads the raft directory. Unless thorough is set, it skips what the newest intact snapshot covers. Damage is not an error.
func readStored(dir string, thorough bool) (*stored, error) {
	x := &stored{dir: dir}
	var err error
	if x.hint, err = readCommitHint(filepath.Join(dir, "raft", commitHintName)); err != nil {
		return nil, err
	}
	if err := x.readSnapshots(thorough); err != nil {
		return nil, err
	}
	if x.logErr = x.readLog(thorough); x.logErr != nil && !isDamage(x.logErr) {
		return nil, x.logErr
	}
	x.expected = max(x.expected, x.hint.committed(x.index))
	return x, nil
}

// snapshotName matches the name that raft gives a complete snapshot: its term, its index and a time. Other directories are
// partial snapshots, or belong to another program, such as the indexer of a NAS.
var snapshotName = regexp.MustCompile(`^\d+-\d+-\d+$`)

func (x *stored) readSnapshots(thorough bool) error {
	entries, err := os.ReadDir(filepath.Join(x.dir, "raft", "snapshots"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	indexOf := func(e fs.DirEntry) (index uint64) {
		_, _ = fmt.Sscanf(e.Name(), "%d-%d-", new(uint64), &index) // any other name has the index 0
		return index
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(indexOf(b), indexOf(a)) })
	for _, e := range entries {
		if !e.IsDir() || !snapshotName.MatchString(e.Name()) || (x.snapshot != "" && !thorough) {
			continue
		}
		x.expected = max(x.expected, indexOf(e))
		name := filepath.Join("raft", "snapshots", e.Name())
		meta, err := checkSnapshot(filepath.Join(x.dir, name))
		if isDamage(err) {
			x.flaws = append(x.flaws, describeDamage(name, err))
			continue
		}
		if err != nil {
			return err
		}
		x.snapshots++
		if x.snapshot == "" {
			x.snapshot = filepath.Join(x.dir, name)
			x.index, x.servers = meta.Index, meta.Configuration.Servers
		}
	}
	return nil
}

// checkSnapshot compares the snapshot in a directory with its checksum. Raft's own reader would write to the disk.
func checkSnapshot(dir string) (*raft.SnapshotMeta, error) {
	text, err := badblock.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return nil, err
	}
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return nil, fmt.Errorf("its description is invalid: %w", err)
	}
	if name := filepath.Base(dir); meta.ID != name || !strings.HasPrefix(name, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
		return nil, errors.New("its description does not match its name")
	}
	// The description has no checksum, but it has each ID twice, except in the oldest directories.
	servers := meta.Configuration.Servers
	differs := func(s raft.Server) bool { return len(s.ID) == len(s.Address) && string(s.ID) != string(s.Address) }
	if len(servers) == 0 || slices.ContainsFunc(servers, differs) {
		return nil, errors.New("its list of members is invalid")
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if err := badblock.Copy(sum, filepath.Join(dir, "state.bin")); err != nil {
		return nil, err
	}
	if !bytes.Equal(sum.Sum(nil), meta.CRC) {
		return nil, errors.New("its checksum is wrong")
	}
	return &meta.SnapshotMeta, nil
}

// logName is the path of the log in the data directory.
var logName = filepath.Join("raft", logFile)

func (x *stored) readLog(thorough bool) error {
	path := filepath.Join(x.dir, logName)
	if info, err := os.Stat(path); err != nil {
		return err
	} else if info.Size() == 0 {
		return errors.New("the file is empty")
	}
	// Even with a damaged page, the entries before it are worth reading.
	err := cmp.Or(checkPages(path), catchFaults(func() error { return x.readEntries(path, thorough) }))
	if err == nil {
		return nil
	}
	return cmp.Or(badblock.Check(path), err) // to bbolt, an unavailable disk looks like a damaged page
}

func (x *stored) readEntries(path string, thorough bool) error {
	logs, err := openLogDatabase(path, true)
	if err != nil {
		return err
	}
	defer logs.Close()                     // read-only
	candidate, _ := logs.Get(keyCandidate) // the node may never have voted
	x.votedFor = string(candidate)
	if first, _ := logs.FirstIndex(); thorough && first > 0 { // checkPages reports an error
		x.countCovered(logs, first)
	}
	last, lastErr := logs.LastIndex()
	x.expected = max(x.expected, last)
	for ; x.index < last || lastErr != nil; x.index++ {
		entry, err := readEntry(logs, x.index+1)
		if err != nil {
			return err
		}
		x.entries++
		switch entry.Type {
		case raft.LogCommand:
			x.commands = append(x.commands, entry.Data)
		case raft.LogConfiguration:
			x.servers = raft.DecodeConfiguration(entry.Data).Servers
		}
	}
	return nil
}

// countCovered reads the entries that the snapshot covers. They may be missing.
func (x *stored) countCovered(logs checkedLog, first uint64) {
	for i := first; i <= x.index; i++ {
		if _, err := readEntry(logs, i); err == nil {
			x.entries++
		} else if !errors.Is(err, raft.ErrLogNotFound) {
			x.flaws = append(x.flaws, describeDamage(logName, err))
			return
		}
	}
}

// loss describes why a committed part of the metadata may be missing, or returns "".
func (x *stored) loss() string {
	switch {
	case x.logErr != nil:
		return describeDamage(logName, x.logErr)
	case x.index < x.expected:
		return fmt.Sprintf("%s: the metadata ends at entry %d, although entry %d was committed", logName, x.index, x.expected)
	}
	return ""
}

// replay returns the tables at x.index.
func (x *stored) replay() (*state, error) {
	st := &state{}
	if x.snapshot != "" {
		f, err := os.Open(filepath.Join(x.snapshot, "state.bin"))
		if err != nil {
			return nil, err
		}
		defer f.Close() // read-only
		if st, _, err = readStream(f); err != nil {
			return nil, fmt.Errorf("%s: %w", f.Name(), err)
		}
	}
	for _, command := range x.commands {
		st, _, _ = apply(st, command)
	}
	return st, nil
}

func (x *stored) isServer(id string) bool {
	return slices.ContainsFunc(x.servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// resolveID returns the node's ID, given the content of its file. It returns "" if the ID is lost.
func (x *stored) resolveID(inFile string) string {
	switch {
	case x.hint.node != "" && x.hint.node == inFile:
		return inFile
	case x.isServer(x.hint.node):
		return x.hint.node
	case x.isServer(inFile):
		return inFile
	case x.hasAlwaysBeenAlone():
		return x.votedFor
	case isUUID(inFile):
		return inFile
	}
	return x.hint.node
}

// hasAlwaysBeenAlone reports whether the only member must be this node. A node that was removed, or that has received only the first
// entries of its cluster, can also find a single member, whose ID it must not take.
func (x *stored) hasAlwaysBeenAlone() bool {
	if len(x.servers) != 1 || !x.isServer(x.votedFor) {
		return false
	}
	st, err := x.replay()
	return err == nil && st.marks.Epoch == 0 && tree.Len(st.members) <= 1
}

func isUUID(text string) bool {
	_, err := uuid.Parse(text)
	return err == nil
}
