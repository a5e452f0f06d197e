package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/engine/store"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/host"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Unusable returns the error for a directory that cannot be used. A permission error names the user ID, because in a
// container it often differs from the owner of the directory.
func (d Dir) Unusable(err error) error {
	what := "data directory " + d.Path + " cannot be used"
	advice := d.adviseAccess(err)
	if errors.Is(err, fs.ErrPermission) && os.Getuid() >= 0 {
		what += fmt.Sprintf(" by user %d", os.Getuid())
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(err, fs.ErrExist) {
		if target, linkErr := os.Readlink(filepath.Clean(failed.Path)); linkErr == nil {
			err = fmt.Errorf("%s is a symbolic link to %s, which does not exist; check that its disk is mounted", failed.Path, target)
		}
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
		if filepath.Clean(failed.Path) != filepath.Clean(d.Path) {
			what += ": " + failed.Path
		}
	}
	if badblock.IsDeviceError(err) || errors.Is(err, raftstore.ErrDamaged) {
		err = fmt.Errorf(`%w; check the disk, and run "lacewing ctl store repair --data-dir %s", which repairs it or says how to proceed`, err, shell.Quote(d.Path))
	}
	if advice != "" {
		err = fmt.Errorf("%w; %s", err, advice)
	}
	return &startup.Error{What: what, Err: err, Code: startup.ExitData}
}

// ExplainMetadataError returns the error for metadata that cannot be opened.
func (d Dir) ExplainMetadataError(err error) error {
	switch {
	case errors.Is(err, raftstore.ErrInUse):
		return &startup.Error{What: "data directory " + d.Path + " is in use by another node", Code: startup.ExitData}
	case errors.Is(err, raftstore.ErrNewer):
		return &startup.Error{What: "data directory " + d.Path + " was written by a newer version: run that version, or restore a backup into an empty directory", Err: err, Code: startup.ExitData}
	}
	return d.Unusable(err)
}

// adviseAccess says how to give the node access to the file that err is about. It returns "" for other errors.
func (d Dir) adviseAccess(err error) string {
	if errors.Is(err, syscall.EROFS) {
		return "mount a writable disk or volume there"
	}
	if !errors.Is(err, fs.ErrPermission) || os.Getuid() < 0 {
		return ""
	}
	path := d.Path
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		path = failed.Path
	}
	owner, uid, gid := fileowner.Describe(startup.Absolute(path))
	chown, runAs := fmt.Sprintf("chown -R %d:%d", os.Getuid(), os.Getgid()), fmt.Sprintf("as user %d", uid)
	target := startup.Absolute(d.Path)
	if host.IsInImage() {
		target, runAs = "DIR", fmt.Sprintf("with --user %d:%d", uid, gid)
	}
	fix := fmt.Sprintf(`run "%s %s"`, chown, target)
	switch {
	case uid == os.Getuid():
		fix = fmt.Sprintf(`run "chmod -R u+rwX %s"`, target)
	case d.isMissing():
		fix = "create the directory and " + fix
	}
	if host.IsInImage() {
		fix += " on the host, where DIR is the mounted directory or volume"
	}
	if uid != 0 && uid != os.Getuid() {
		fix += ", or start the node " + runAs
	}
	return owner + ": " + fix
}

// ExplainLoadError converts an error from loading the store to a startup.Error.
func (d Dir) ExplainLoadError(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return d.Unusable(err)
	}
	if damage, ok := errors.AsType[*store.DamageError](err); ok {
		return &startup.Error{What: damage.Error(), Code: startup.ExitData}
	}
	if errors.Is(err, store.ErrNewer) {
		return &startup.Error{What: "the message store was written by a newer version: run that version, or move the store directory away to start without its sessions and messages", Err: err, Code: startup.ExitData}
	}
	return &startup.Error{What: "cannot read the message store", Err: err, Code: startup.ExitData}
}
