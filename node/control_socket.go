package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// ControlSocket is the name of the Unix socket in the data directory that lacewing ctl connects to.
const ControlSocket = "ctl.sock"

// openControlSocket opens the control socket, accessible only to the user that the node runs as.
func (n *Node) openControlSocket() error {
	path := n.data.file(ControlSocket)
	// This node has locked the data directory, so an existing socket was left by a node that was killed.
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return &StartError{What: "control socket " + path, Err: startup.Cause(err), Code: ExitData}
	}
	name, done, err := ShortSocket(path)
	if err != nil {
		return &StartError{What: "control socket " + path, Err: startup.Cause(err), Code: ExitData}
	}
	defer done()
	socket, err := cmp.Or(n.sockets, cluster.SystemSockets()).Listen("unix", name)
	if err != nil {
		return startup.ListenError("control socket", path, err)
	}
	if u, ok := socket.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(false) // it would use the short name, which is no longer valid by then
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return errors.Join(&StartError{What: "control socket " + path, Err: startup.Cause(err), Code: ExitData}, socket.Close())
	}
	n.listeners.ServeControl(namedListener{socket}, path, n.httpHandler(impl.Control))
	return nil
}

// maxSocketName is the length of a Unix socket path that every supported system accepts.
const maxSocketName = 100

// ShortSocket returns a name for the Unix socket at path that is short enough to listen on or dial. For a long path
// the name goes through /proc/self/fd and is valid until done is called.
func ShortSocket(path string) (name string, done func(), err error) {
	if len(path) <= maxSocketName {
		return path, func() {}, nil
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return "", nil, err
	}
	short := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path))
	if _, err := os.Stat(filepath.Dir(short)); err != nil {
		return "", nil, errors.Join(fmt.Errorf("the path is longer than %d bytes", maxSocketName), dir.Close())
	}
	return short, func() { dir.Close() }, nil // opened read-only
}
