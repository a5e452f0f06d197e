// Package controlsocket opens and finds the Unix socket on which "lacewing ctl" calls a node. The socket is in the data directory if that
// can hold one. The package has few imports, because the image's health check starts a program with it every few seconds.
package controlsocket

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// Name is the file name of the socket. [Path] finds it.
const Name = "ctl.sock"

// Dial connects to the Unix socket at path, which may be long.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	name, done, err := ShortName(path)
	if err != nil {
		return nil, err
	}
	defer done()
	return new(net.Dialer).DialContext(ctx, "unix", name)
}

// maxSocketName is the length of a Unix socket path that every supported system accepts.
const maxSocketName = 100

// ShortName returns a name for the Unix socket at path that is short enough to listen on or dial. For a long path
// the name goes through /proc/self/fd and is valid until done is called.
func ShortName(path string) (name string, done func(), err error) {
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
