package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"
)

// CheckReport is the result of [Check].
type CheckReport struct {
	Snapshots, Entries int      // the intact ones
	Damage             []string // one line for each damaged file
}

// Check reads the metadata in the data directory of a stopped node, and changes nothing. An error, such as [ErrInUse] or
// [ErrNewer], means that it cannot be checked.
func Check(dir string) (*CheckReport, error) {
	lock, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR, 0)
	if err == nil {
		defer lock.Close() // nothing was written
		if err := lockFile(lock); err != nil {
			return nil, fmt.Errorf("%w: %s (%v)", ErrInUse, dir, err)
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("check the metadata: %w", err)
	}
	r := &CheckReport{}
	var failure error
	check := func(name string, read func(path string) error) {
		switch err := read(filepath.Join(dir, name)); {
		case errors.Is(err, ErrNewer), errors.Is(err, fs.ErrPermission):
			failure = fmt.Errorf("check the metadata: %w", err)
		case errors.Is(err, fs.ErrNotExist):
			r.Damage = append(r.Damage, name+": the file is missing")
		case err != nil:
			r.Damage = append(r.Damage, name+": "+strings.TrimSuffix(err.Error(), ": "+errCannotStart.Error()))
		}
	}
	for _, name := range []string{"format", "node_id", sealKeyFile} {
		check(name, checkSmallFile)
	}
	if failure != nil {
		return nil, failure
	}
	var covered uint64 // by the newest intact snapshot
	check(filepath.Join("raft", "snapshots"), func(path string) error {
		entries, err := os.ReadDir(path)
		for _, e := range entries {
			if e.IsDir() && !strings.HasSuffix(e.Name(), ".tmp") { // the next start deletes a partial one
				check(filepath.Join("raft", "snapshots", e.Name()), func(path string) error {
					index, err := checkSnapshot(path)
					if err == nil {
						covered, r.Snapshots = max(covered, index), r.Snapshots+1
					}
					return err
				})
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // the log shows whether a snapshot is needed
			return nil
		}
		return err
	})
	check(filepath.Join("raft", logFile), func(path string) (err error) {
		r.Entries, err = checkLog(path, covered)
		return err
	})
	if failure != nil {
		return nil, failure
	}
	return r, nil
}

func checkSmallFile(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := strings.TrimSpace(string(content))
	switch filepath.Base(path) {
	case sealKeyFile:
		_, err = newSealer(content)
	case "node_id":
		if text == "" || len(text) > maxName {
			err = errors.New("it does not contain a node ID")
		}
	default:
		if format, _ := strconv.Atoi(text); format < 1 { // anything but a number gives 0
			err = errors.New("it does not contain a format version")
		} else if format > homesFormat {
			err = fmt.Errorf("%w: format %d, but this release supports up to %d", ErrNewer, format, homesFormat)
		}
	}
	return err
}

// checkSnapshot reads the snapshot in a directory, and returns its last index. Raft's own reader would write to the disk.
func checkSnapshot(dir string) (index uint64, err error) {
	text, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return 0, err
	}
	var meta raft.SnapshotMeta
	if err := json.Unmarshal(text, &meta); err != nil {
		return 0, fmt.Errorf("its description is invalid: %w", err)
	}
	if name := filepath.Base(dir); meta.ID != name || !strings.HasPrefix(name, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
		return 0, errors.New("its description does not match its name")
	}
	f, err := os.Open(filepath.Join(dir, "state.bin"))
	if err != nil {
		return 0, err
	}
	defer f.Close() // read-only
	_, _, err = readStream(f)
	return meta.Index, err
}

// checkLog reads all entries of the log, which must continue the snapshot that ends at covered.
func checkLog(path string, covered uint64) (entries int, err error) {
	if info, err := os.Stat(path); err != nil {
		return 0, err
	} else if info.Size() == 0 {
		return 0, errors.New("the file is empty")
	}
	if err := checkPages(path); err != nil {
		return 0, err
	}
	logs, err := openLogDatabase(path, true)
	if err != nil {
		return 0, err
	}
	defer logs.Close() // read-only
	first, err := logs.FirstIndex()
	if err != nil {
		return 0, err
	}
	last, err := logs.LastIndex()
	if err != nil {
		return 0, err
	}
	for i := min(max(first, 1), covered+1); i <= last; i++ {
		if _, err := readEntry(logs, i); err == nil {
			entries++
		} else if !errors.Is(err, raft.ErrLogNotFound) || i > covered {
			return entries, err
		}
	}
	return entries, nil
}
