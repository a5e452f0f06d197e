// Package fileowner checks who owns files, and keeps a command that root runs from leaving files that the node's own user cannot open.
package fileowner

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Other returns the owner of dir if this process runs as root and dir belongs to another user.
func Other(dir string) (uid, gid int, other bool) {
	info, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 {
		return 0, 0, false
	}
	uid, gid = owner(info)
	return uid, gid, uid != 0
}

// Describe names the owner and the mode of path, or of its nearest parent that can be examined.
func Describe(path string) (text string, uid, gid int) {
	info, err := os.Stat(path)
	if err != nil {
		if parent := filepath.Dir(path); parent != path {
			return Describe(parent)
		}
		return "", 0, 0
	}
	uid, gid = owner(info)
	return fmt.Sprintf("%s belongs to %d:%d and has the mode %04o", path, uid, gid, info.Mode().Perm()), uid, gid
}

// IsPrivateDir reports whether path is a directory, and not a link to one, that only the given user can access. On Windows, where
// modes do not control access and each user has a temporary directory, every directory qualifies.
func IsPrivateDir(path string, uid int) bool {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() {
		return false
	}
	actual, _ := owner(info)
	return runtime.GOOS == "windows" || (actual == uid && info.Mode().Perm() == 0o700)
}

// Inherit gives path, and everything below it, to the owner of its parent directory if [Other] reports one. That user
// controls the directory, so Inherit does not follow symbolic links out of it.
func Inherit(path string) error {
	parent := filepath.Dir(path)
	uid, gid, other := Other(parent)
	if !other {
		return nil
	}
	root, err := os.OpenRoot(parent)
	if err != nil {
		return err
	}
	defer root.Close() // opened read-only
	return fs.WalkDir(root.FS(), filepath.Base(path), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return root.Lchown(name, uid, gid)
	})
}
