package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// ControlSocket is the name of the Unix socket that lacewing ctl connects to. [ControlSocketPath] finds it.
const ControlSocket = "ctl.sock"

// openControlSocket opens the control socket, accessible only to the user that the node runs as.
func (n *Node) openControlSocket() error {
	fail := func(err error) error {
		return &StartError{What: "control socket " + n.data.file(ControlSocket), Err: err, Code: ExitData}
	}
	dir, err := filepath.Abs(n.data.path) // ctl may run in another directory, so the length of this path decides
	if err != nil {
		return fail(err)
	}
	// This node has locked the data directory, so an existing socket was left by a node that was killed.
	if err := removeControlSocket(dir); err != nil {
		return fail(startup.Cause(err))
	}
	socket, err := n.listenPrivately(filepath.Join(dir, ControlSocket))
	if err != nil {
		reason := startup.Cause(err)
		socket, err = n.listenMoved(dir)
		if err != nil {
			_ = removeControlSocket(dir) // the next start tries again
			return fail(fmt.Errorf("%w; a temporary directory cannot be used either: %w", reason, err))
		}
		n.log.Info("control socket moved out of the data directory", "path", socket.Addr().String(), "reason", reason)
	}
	n.listeners.ServeControl(namedListener{socket}, n.httpHandler(impl.Control), func() error { return removeControlSocket(dir) })
	return nil
}

// listenPrivately opens a Unix socket with the mode 0600. Closing it does not remove its file.
func (n *Node) listenPrivately(path string) (net.Listener, error) {
	name, done, err := ShortSocket(path)
	if err != nil {
		return nil, err
	}
	defer done()
	socket, err := cmp.Or(n.sockets, cluster.SystemSockets()).Listen("unix", name)
	if err != nil {
		return nil, err
	}
	if u, ok := socket.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(false) // it would use the short name, which is no longer valid by then
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	return socket, nil
}

// maxSocketName is the length of a Unix socket path that every supported system accepts.
const maxSocketName = 100

// ShortSocket returns a name for the Unix socket at path that is short enough to listen on or dial. For a long path
// the name goes through /proc/self/fd and is valid until done is called.
func ShortSocket(path string) (name string, done func(), err error) {
	if strings.HasPrefix(path, "@") { // it would name an abstract socket, which any user can open
		path = "./" + path
	}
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
