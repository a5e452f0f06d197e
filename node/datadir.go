package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/atomicfile"
	"github.com/lacewing-mqtt/lacewing/internal/badblock"
	"github.com/lacewing-mqtt/lacewing/internal/fileowner"
	"github.com/lacewing-mqtt/lacewing/internal/shell"
	"github.com/lacewing-mqtt/lacewing/node/internal/certs"
	"github.com/lacewing-mqtt/lacewing/node/internal/upgrade"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// dataDir is the directory that holds everything a node persists. The metadata store locks it.
type dataDir struct{ path string }

func (d dataDir) file(name string) string { return filepath.Join(d.path, name) }

// hasMetadata reports whether a node has used the directory before.
func (d dataDir) hasMetadata() bool { return d.has("format") || d.has("node_id") }

func (d dataDir) isMissing() bool {
	_, err := os.Stat(d.path)
	return errors.Is(err, fs.ErrNotExist)
}

func (d dataDir) has(name string) bool {
	_, err := os.Stat(d.file(name))
	return err == nil
}

// hasOpenedMetadata reports whether an earlier start got as far as opening the metadata. A first start that was interrupted
// before that has written none of these entries.
func (d dataDir) hasOpenedMetadata() bool {
	return d.has(openedFile) || (d.hasMetadata() && d.has(StoreDir)) || d.hasJournal()
}

// hasJournal reports whether the store has a segment. The directory alone proves nothing, because it may be the mount point of a new disk.
func (d dataDir) hasJournal() bool {
	segments, _ := fs.Glob(os.DirFS(d.file(StoreDir)), "*.log") // the pattern is valid
	return len(segments) > 0
}

// unusable returns the error for a directory that cannot be used. A permission error names the user ID, because in a
// container it often differs from the owner of the directory.
func (d dataDir) unusable(err error) error {
	what := "data directory " + d.path + " cannot be used"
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
		if filepath.Clean(failed.Path) != filepath.Clean(d.path) {
			what += ": " + failed.Path
		}
	}
	if badblock.IsDeviceError(err) || errors.Is(err, raftstore.ErrDamaged) {
		err = fmt.Errorf(`%w; check the disk, and run "lacewing ctl store repair --data-dir %s", which repairs it or says how to proceed`, err, shell.Quote(d.path))
	}
	if advice != "" {
		err = fmt.Errorf("%w; %s", err, advice)
	}
	return &StartError{What: what, Err: err, Code: ExitData}
}

// explainMetadataError returns the error for metadata that cannot be opened.
func (d dataDir) explainMetadataError(err error) error {
	switch {
	case errors.Is(err, raftstore.ErrInUse):
		return &StartError{What: "data directory " + d.path + " is in use by another node", Code: ExitData}
	case errors.Is(err, raftstore.ErrNewer):
		return &StartError{What: "data directory " + d.path + " was written by a newer version: run that version, or restore a backup into an empty directory", Err: err, Code: ExitData}
	}
	return d.unusable(err)
}

// adviseAccess says how to give the node access to the file that err is about. It returns "" for other errors.
func (d dataDir) adviseAccess(err error) string {
	if errors.Is(err, syscall.EROFS) {
		return "mount a writable disk or volume there"
	}
	if !errors.Is(err, fs.ErrPermission) || os.Getuid() < 0 {
		return ""
	}
	path := d.path
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		path = failed.Path
	}
	owner, uid, gid := fileowner.Describe(absolute(path))
	chown, runAs := fmt.Sprintf("chown -R %d:%d", os.Getuid(), os.Getgid()), fmt.Sprintf("as user %d", uid)
	target := absolute(d.path)
	if IsInImage() {
		target, runAs = "DIR", fmt.Sprintf("with --user %d:%d", uid, gid)
	}
	fix := fmt.Sprintf(`run "%s %s"`, chown, target)
	switch {
	case uid == os.Getuid():
		fix = fmt.Sprintf(`run "chmod -R u+rwX %s"`, target)
	case d.isMissing():
		fix = "create the directory and " + fix
	}
	if IsInImage() {
		fix += " on the host, where DIR is the mounted directory or volume"
	}
	if uid != 0 && uid != os.Getuid() {
		fix += ", or start the node " + runAs
	}
	return owner + ": " + fix
}

// warnOtherOwner warns when root runs a node in the directory of another user, such as that of the service.
func (n *Node) warnOtherOwner() {
	if uid, gid, other := fileowner.Other(n.data.path); other {
		n.logging.Always.Warn("running as root in a data directory of another user, who cannot open the new files",
			"data_dir", absolute(n.data.path), "fix", fmt.Sprintf("chown -R %d:%d %s", uid, gid, absolute(n.data.path)))
	}
}

// These files mark the progress of the first start in a data directory.
const (
	createdFile = "created" // has the version of the release that created the directory
	openedFile  = "ways"    // exists once the metadata has been opened; only upgrade steps read its content
)

// markNewDirectory writes createdFile into a data directory that no node has used. It runs before
// the store is opened, so that a first start that is interrupted does not look like an upgrade.
func (n *Node) markNewDirectory() error {
	if n.data.hasMetadata() {
		return nil
	}
	err := os.MkdirAll(n.data.path, 0o700)
	if err == nil {
		err = atomicfile.WriteFile(n.data.file(followsEMQX5File), []byte(NewDirectory+"\n"), 0o600)
	}
	if err == nil {
		err = atomicfile.WriteFile(n.data.file(createdFile), []byte(n.release+"\n"), 0o600)
	}
	if err != nil {
		return n.data.unusable(err)
	}
	return nil
}

// markOpenedDirectory writes openedFile, after the settings that upgrade steps have derived from its absence or its content.
func (n *Node) markOpenedDirectory(settings map[string]string) error {
	err := upgrade.StoreSettings(n.data.path, settings)
	if err == nil && !n.data.has(openedFile) {
		err = atomicfile.WriteFile(n.data.file(openedFile), []byte("detect\n"), 0o600)
	}
	if err != nil {
		return n.data.unusable(err)
	}
	return nil
}

// SelfSignedName is the issuer of the certificates that a node creates in its data directory.
const SelfSignedName = certs.SelfSignedName
