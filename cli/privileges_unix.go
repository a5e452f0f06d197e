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

// dropPrivileges changes from root to the IDs in the variables PUID and PGID. The named user supplies each ID that is missing.
// It calls prepare with those IDs while the process is still root.
func dropPrivileges(name string, prepare func(owner)) error {
	if os.Geteuid() != 0 {
		return nil
	}
	uid, gid := os.Getenv("PUID"), os.Getenv("PGID")
	var groups []string
	if uid == "" || gid == "" {
		u, err := user.Lookup(name)
		if err != nil && name == "mosquitto" {
			u, err = user.Lookup("nobody")
		}
		if err != nil || name == "root" && uid+gid == "" {
			return err
		}
		if uid+gid == "" {
			groups, _ = u.GroupIds() // without them, the process has fewer rights
		}
		uid, gid = cmp.Or(uid, u.Uid), cmp.Or(gid, u.Gid)
	}
	var ids []int
	for _, text := range append([]string{uid, gid}, groups...) {
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return fmt.Errorf("%q is not a valid value of PUID or PGID", text)
		}
		ids = append(ids, int(id))
	}
	prepare(owner{ids[0], ids[1]})
	err := syscall.Setgroups(slices.Compact(slices.Sorted(slices.Values(ids[1:]))))
	if err == nil {
		err = syscall.Setgid(ids[1])
	}
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	return err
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
