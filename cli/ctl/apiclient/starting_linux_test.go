package apiclient

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestWaitForControlSocket(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name    string
		held    bool          // whether the process named in the lock file has it open
		opens   time.Duration // when the control socket opens
		wantErr string
		maxWait time.Duration
	}{
		{"starting", true, 5 * time.Second, "", 6 * time.Second},
		{"just launched", false, 200 * time.Millisecond, "", time.Second},
		{"stuck", true, never, "still starting", 11 * time.Second},
		{"loading", true, never, "still starting: reading the store (1 of 9 MB)", 11 * time.Second},
		{"stopped, and its process ID reused", false, never, "no node is running", time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			path := testkit.WriteFile(t, filepath.Join(dir, "lock"), fmt.Appendf(nil, "%-20d\n", os.Getpid()))
			if c.name == "loading" {
				testkit.WriteFile(t, filepath.Join(dir, node.LoadingFile), []byte("reading the store (1 of 9 MB)\n"))
			}
			if c.held {
				lock, err := os.Open(path)
				testkit.Must(t, err)
				defer lock.Close()
			}
			short, done, err := controlsocket.ShortName(filepath.Join(dir, "pending"))
			testkit.Must(t, err)
			defer done()
			l, err := net.Listen("unix", short)
			testkit.Must(t, err)
			defer l.Close()
			testkit.Bubble(t, func(t *testing.T) {
				opening := time.AfterFunc(c.opens, func() { os.Rename(short, filepath.Join(dir, controlsocket.Name)) })
				defer opening.Stop()
				began := time.Now()
				_, err := Target{DataDir: dir}.socket()
				if (err == nil) != (c.wantErr == "") || !strings.Contains(fmt.Sprint(err), c.wantErr) || time.Since(began) > c.maxWait {
					t.Errorf("got %v after %v, want %q within %v", err, time.Since(began), c.wantErr, c.maxWait)
				}
			})
		})
	}
	if _, err := (Target{DataDir: t.TempDir(), NoWait: true}).socket(); !errors.Is(err, errNoNode) {
		t.Errorf("NoWait: got %v", err)
	}
}

// This process stands in for the nodes of a container, by having their locks open.
func TestConfiguredNodeOfAContainerComesFirst(t *testing.T) {
	t.Setenv("LACEWING_IN_IMAGE", "true")
	lock := func() string {
		dir, err := filepath.EvalSymlinks(t.TempDir())
		testkit.Must(t, err)
		f, err := os.Open(testkit.WriteFile(t, filepath.Join(dir, "lock"), fmt.Appendf(nil, "%d\n", os.Getpid())))
		testkit.Must(t, err)
		t.Cleanup(func() { f.Close() })
		return dir
	}
	check := func(configured, want string) {
		t.Helper()
		t.Setenv("LACEWING_NODE__DATA_DIR", configured)
		if dirs, err := (Target{}).dirs(); err != nil || dirs[0] != want {
			t.Errorf("with %s: got %v, %v, want %s", configured, dirs, err, want)
		}
	}
	first := lock()
	check(t.TempDir(), first)
	second := lock()
	check(first, first)
	check(second, second)
}
