package host

import (
	"errors"
	"os"
	"os/user"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// openAs tries to open a file with the permissions of a user. Only root can do so; for other users, it does nothing.
func openAs(account *user.User, path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	number := func(id string) int {
		n, _ := strconv.Atoi(id) // IDs are numbers on Linux
		return n
	}
	ids, _ := account.GroupIds() // after an error, only the primary group applies
	var groups []int
	for _, id := range ids {
		groups = append(groups, number(id))
	}
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread and its changed credentials end with the goroutine
		if errors.Join(unix.Setgroups(groups), unix.Setfsgid(number(account.Gid)), unix.Setfsuid(number(account.Uid))) != nil {
			result <- nil // root without capabilities, as in a container
			return
		}
		f, err := os.Open(path)
		if err == nil {
			err = f.Close()
		}
		result <- err
	}()
	return <-result
}
