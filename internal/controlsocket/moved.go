package controlsocket

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
)

// movedSocketFile is the file in the data directory that has a movedSocket as JSON.
const movedSocketFile = "ctl.json"

// movedSocket describes a control socket that is in a temporary directory, because the data directory cannot hold it.
type movedSocket struct {
	Dir     string `json:"dir"`
	UID     int    `json:"uid"`
	DataDir string `json:"data_dir"`
}

// Path returns the path of the control socket that belongs to a data directory. The socket need not exist.
func Path(dataDir string) (string, error) {
	dir, err := findMovedSocket(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return filepath.Join(dataDir, Name), nil
	}
	return filepath.Join(dir, Name), err
}

// findMovedSocket returns the directory of a moved socket, or fs.ErrNotExist if there is no valid record of one.
func findMovedSocket(dataDir string) (string, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, movedSocketFile))
	if err != nil {
		return "", err
	}
	var moved movedSocket
	switch {
	case json.Unmarshal(text, &moved) != nil: // the node is still writing it
	case !isSameFile(moved.DataDir, dataDir): // a copy of the data directory must not lead to the original node
	case !fileowner.IsPrivateDir(moved.Dir, moved.UID): // after a power loss, any user can create a directory of that name
	default:
		return moved.Dir, nil
	}
	return "", fs.ErrNotExist
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// listenMoved opens the control socket in a new private directory, and records that in the data directory.
func (o Options) listenMoved(dataDir string) (net.Listener, error) {
	parent := os.TempDir()
	if !filepath.IsAbs(parent) || len(filepath.Join(parent, "lacewing-4294967295", Name)) > maxSocketName {
		parent = "/tmp"
	}
	dir, err := os.MkdirTemp(parent, "lacewing-")
	if err != nil {
		return nil, err
	}
	moved := movedSocket{Dir: dir, UID: os.Geteuid(), DataDir: dataDir}
	if !fileowner.IsPrivateDir(dir, moved.UID) {
		return nil, errors.Join(fmt.Errorf("%s cannot hold a private directory; set TMPDIR to one that can", parent), os.Remove(dir))
	}
	text, _ := json.Marshal(moved) // strings and numbers always encode
	if err := os.WriteFile(filepath.Join(dataDir, movedSocketFile), text, 0o600); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	return o.listenPrivately(filepath.Join(dir, Name))
}

// remove removes the files of the control socket, wherever it is.
func remove(dataDir string) error {
	if dir, err := findMovedSocket(dataDir); err == nil {
		// Leftovers there do no harm, and may belong to a user that ran the node before.
		_ = os.Remove(filepath.Join(dir, Name))
		_ = os.Remove(dir)
	}
	for _, name := range []string{movedSocketFile, Name} {
		if err := os.Remove(filepath.Join(dataDir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
