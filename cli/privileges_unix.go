//go:build unix

package cli

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"syscall"
)

func newSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// dropPrivileges changes from root to the IDs in the variables PUID and PGID. The named user supplies each ID that is missing.
func dropPrivileges(name string) error {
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
	err := syscall.Setgroups(slices.Compact(slices.Sorted(slices.Values(ids[1:]))))
	if err == nil {
		err = syscall.Setgid(ids[1])
	}
	if err == nil {
		err = syscall.Setuid(ids[0])
	}
	return err
}
