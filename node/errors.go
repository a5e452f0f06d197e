package node

import (
	"errors"

	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// Exit codes of the command. They tell a supervisor whether a restart may help.
const (
	ExitOK     = startup.ExitOK     // 0: graceful shutdown
	ExitFault  = startup.ExitFault  // 1: a failure at run time, or any error that has no other code
	ExitUsage  = startup.ExitUsage  // 2: invalid command line
	ExitConfig = startup.ExitConfig // 3: invalid configuration, ACL file or certificate
	ExitListen = startup.ExitListen // 4: a listener could not bind its address
	ExitData   = startup.ExitData   // 5: the data directory is not writable, is in use, or has a newer format
	ExitForced = startup.ExitForced // 6: ended by a second signal, or the shutdown timed out
)

// StartError explains to an operator why a node cannot start. Its field What is a one-line description, Err is the
// cause or nil, and Code is the exit code.
type StartError = startup.Error

// ExitCode returns the exit code of the command for err.
func ExitCode(err error) int {
	if err == nil {
		return ExitOK
	}
	if e, ok := errors.AsType[*StartError](err); ok {
		return e.Code
	}
	return ExitFault
}

// asStartError wraps err in a StartError unless it contains one.
func asStartError(err error) error {
	if _, ok := errors.AsType[*StartError](err); ok {
		return err
	}
	return &StartError{What: "the node cannot start", Err: err, Code: ExitConfig}
}
