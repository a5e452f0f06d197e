// Package startup defines the errors that keep a node from starting, and the exit code for each kind.
// Package node exports them as StartError and the Exit constants.
package startup

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
)

// Exit codes of the command. Package node documents them.
const (
	ExitOK = iota
	ExitFault
	ExitUsage
	ExitConfig
	ExitListen
	ExitData
	ExitForced
)

// Error is a failure that is worded for an operator and determines the exit code.
type Error struct {
	What string // one line that says what is wrong
	Err  error  // the cause, or nil
	Code int    // the exit code
}

// Error returns the description, followed by the cause if there is one.
func (e *Error) Error() string {
	if e.Err == nil {
		return e.What
	}
	return e.What + ": " + e.Err.Error()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Cause strips the operation and the path from an operating system error, for messages that already name them.
func Cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	if e, ok := errors.AsType[*os.SyscallError](err); ok {
		return e.Err
	}
	return err
}

// ListenError explains why a listener could not bind its address.
func ListenError(listener, address string, err error) error {
	e := &Error{What: "listener " + listener + ": " + address, Code: ExitListen}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		e.What += " is in use by another program"
	case errors.Is(err, syscall.EACCES):
		e.What += " cannot be opened: permission denied (a port below 1024 needs root or CAP_NET_BIND_SERVICE)"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		e.What += " is not an address of this machine"
	default:
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err
		}
		e.What += " cannot be opened"
		e.Err = Cause(err)
	}
	return e
}

// Absolute returns a path for messages, whose reader may not know the node's working directory.
func Absolute(name string) string {
	if path, err := filepath.Abs(name); err == nil {
		return path
	}
	return name
}
