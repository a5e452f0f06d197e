// Command health is the HEALTHCHECK of the default image. It has the result of "lacewing ctl health", for a tenth of the CPU time: most of
// that command's time goes to the initializers of libraries that it does not use.
//
// It handles only the usual case, in which a node serves the control socket of the image's data directory. Otherwise it becomes that command.
package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/healthcheck"
)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "lacewing:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	check, err := healthcheck.FromEnvironment()
	if err != nil {
		return err
	}
	conn := connect(ctx, os.Getenv("LACEWING_NODE__DATA_DIR"))
	if conn == nil {
		return execCtl()
	}
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	if err := check.Probe(ctx, "http://node", transport); err != nil {
		return err
	}
	_, err = fmt.Println(check)
	return err
}

// connect returns a connection to the node that runs in dataDir, or nil. The lock shows that it is this container's node, and not
// another one on a shared volume.
func connect(ctx context.Context, dataDir string) net.Conn {
	if dataDir == "" || !controlsocket.IsLocked(dataDir) {
		return nil
	}
	path, err := controlsocket.Path(dataDir)
	if err != nil {
		return nil
	}
	conn, _ := controlsocket.Dial(ctx, path) // the command reports the cause
	return conn
}

// execCtl replaces this process with "lacewing ctl health". That program is in the same directory.
func execCtl() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	program := filepath.Join(filepath.Dir(self), "lacewing")
	return fmt.Errorf("run %s: %w", program, syscall.Exec(program, []string{program, "ctl", "health"}, os.Environ()))
}
