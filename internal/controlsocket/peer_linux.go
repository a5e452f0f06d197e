package controlsocket

import (
	"fmt"
	"net"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// noLoginUID is the login user ID of a process that does not descend from a login.
const noLoginUID = "4294967295"

// peerUser returns the user at the other end of a connection, as the kernel reports it, or "" if that is unknown. After
// sudo or su, it is the user who logged in.
func peerUser(c *net.UnixConn) string {
	raw, err := c.SyscallConn()
	if err != nil {
		return ""
	}
	var cred *syscall.Ucred
	if raw.Control(func(fd uintptr) {
		cred, err = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	}) != nil || err != nil {
		return ""
	}
	if login, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", cred.Pid)); err == nil && len(login) > 0 && string(login) != noLoginUID {
		return userName(string(login))
	}
	return userName(strconv.FormatUint(uint64(cred.Uid), 10))
}

// userName returns the name of a user ID, or "uid N" if it has none.
func userName(uid string) string {
	if u, err := user.LookupId(uid); err == nil {
		return u.Username
	}
	return "uid " + uid
}
