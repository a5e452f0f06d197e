//go:build unix

package cli

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
)

func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// lookupIDs returns the user ID and the group IDs in the variables PUID and PGID. The named user supplies each ID that is missing. It
// returns none for root.
func lookupIDs(name string) (ids []int, err error) {
	uid, gid := os.Getenv("PUID"), os.Getenv("PGID")
	var groups []string
	if uid == "" || gid == "" {
		u, err := user.Lookup(name)
		if err != nil && name == mosquitto.DefaultUser {
			u, err = user.Lookup("nobody")
		}
		if err != nil || name == "root" && uid+gid == "" {
			return nil, err
		}
		if uid+gid == "" {
			groups, _ = u.GroupIds() // without them, the process has fewer rights
		}
		uid, gid = cmp.Or(uid, u.Uid), cmp.Or(gid, u.Gid)
	}
	for _, text := range append([]string{uid, gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return nil, fmt.Errorf("%q is not a valid value of PUID or PGID", text)
		}
		ids = append(ids, int(id))
	}
	return ids, nil
}

// dropPrivileges changes from root to the IDs of lookupIDs. It calls prepare with them while the process is still root.
func dropPrivileges(name string, prepare func(owner)) error {
	ids, err := lookupIDs(name)
	if ids == nil {
		return err
	}
	prepare(owner{ids[0], ids[1]})
	err = syscall.Setgroups(slices.Compact(slices.Sorted(slices.Values(ids[1:]))))
	if err == nil {
		err = syscall.Setgid(ids[1])
	}
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	return err
}

// giveToNode makes the user of a node the owner of a file that root has written. That is the owner of its data directory, or else the named
// user, which may be "".
func giveToNode(path, dataDir, name string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	if info, err := os.Stat(dataDir); err == nil && info.Sys().(*syscall.Stat_t).Uid != 0 {
		stat := info.Sys().(*syscall.Stat_t)
		return os.Lchown(path, int(stat.Uid), int(stat.Gid))
	}
	ids, err := lookupIDs(cmp.Or(name, "root"))
	if ids == nil {
		return err
	}
	return os.Lchown(path, ids[0], ids[1])
}

// takeOver makes o the owner of what it needs below the directory tree, and could not use otherwise. That includes the directories on the way
// to a path, and to the target of a link. It reports no errors, because the node says which path it cannot use.
func (o owner) takeOver(tree string, needs []mosquitto.Need) {
	tree, _ = filepath.EvalSymlinks(tree)
	root, err := os.OpenRoot(tree) // a link cannot lead out of it
	if err != nil {
		return
	}
	defer root.Close()
	give := func(path string, access fs.FileMode) {
		target, _ := filepath.EvalSymlinks(path)
		name, _ := filepath.Rel(tree, target)
		if info, err := root.Lstat(name); err == nil && !o.isAllowed(info, access) {
			_ = root.Lchown(name, o.uid, o.gid)
		}
	}
	for _, need := range needs {
		give(need.Path, need.Access)
		target, _ := filepath.EvalSymlinks(need.Path)
		for _, path := range []string{need.Path, target} {
			for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
				give(dir, mosquitto.MaySearch)
			}
		}
	}
}

func (o owner) isAllowed(info fs.FileInfo, access fs.FileMode) bool {
	stat, granted := info.Sys().(*syscall.Stat_t), info.Mode()
	if int(stat.Gid) == o.gid {
		granted >>= 3
	}
	return int(stat.Uid) == o.uid || granted&access == access
}
