package store

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// A repair exchanges the files inside the store's directory, because the directory itself may be a mount point or a link. It
// builds the new files in a subdirectory, whose name records the progress. After a crash, that name tells which step to repeat.
const (
	repairBuilding   = "repair.new"   // the new files are incomplete, and the old ones are untouched
	repairBuilt      = "repair.built" // all files in the store's directory are old
	repairInstalling = "repair.next"  // all files in the store's directory are new
	repairOriginals  = "repair.old"   // receives the old files
)

// finishRepair exchanges the files of dir for those that a repair has built, if there are any. It returns the directory with the old files.
func finishRepair(fsys FS, dir string) (saved string, err error) {
	names, err := fsys.List(dir)
	if err != nil {
		return "", ignoreMissing(err)
	}
	isBuilt := slices.Contains(names, repairBuilt)
	if !isBuilt && !slices.Contains(names, repairInstalling) {
		return "", nil
	}
	originals, next := filepath.Join(dir, repairOriginals), filepath.Join(dir, repairInstalling)
	if isBuilt {
		if err := moveStoreFiles(fsys, dir, originals); err != nil {
			return "", err
		}
		if err := renameDurably(fsys, filepath.Join(dir, repairBuilt), next); err != nil {
			return "", err
		}
	}
	if err := moveStoreFiles(fsys, next, dir); err != nil {
		return "", err
	}
	if saved, err = saveOriginals(fsys, dir); err != nil {
		return "", err
	}
	_ = fsys.Remove(next) // it has no file of the store anymore, so finding it again does no harm
	return saved, nil
}

// saveOriginals gives the old files their final place, which is next to dir unless that is another file system.
func saveOriginals(fsys FS, dir string) (saved string, err error) {
	originals := filepath.Join(dir, repairOriginals)
	name := filepath.Base(dir) + ".damaged-" + time.Now().UTC().Format("20060102T150405.000")
	saved = filepath.Join(filepath.Dir(dir), name)
	err = fsys.Rename(originals, saved)
	if errors.Is(err, fs.ErrNotExist) { // an earlier attempt has moved them
		return "", nil
	}
	if err != nil {
		saved = filepath.Join(dir, name)
		err = fsys.Rename(originals, saved)
	}
	return saved, err
}

// moveStoreFiles moves the files of a store to another directory, durably. It leaves foreign ones, such as lost+found.
func moveStoreFiles(fsys FS, from, to string) error {
	names, err := fsys.List(from)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !isStoreFile(name) {
			continue
		}
		if err := fsys.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return errors.Join(fsys.SyncDir(to), fsys.SyncDir(from))
}

func isStoreFile(name string) bool {
	name = strings.TrimSuffix(name, tempSuffix)
	_, isSegment := segmentBase(name)
	_, isPage := pageFileID(name)
	_, isSpare := spareNumber(name)
	return isSegment || isPage || isSpare || name == recoveryFile
}

func renameDurably(fsys FS, from, to string) error {
	if err := fsys.Rename(from, to); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(to))
}
