package packaging

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func buildHealth(t *testing.T) string {
	return testkit.Build(t, testkit.Target{Name: "lacewing-health", Package: "./packaging/health", Static: true})
}

// This process stands in for a node that is live, but not ready.
func TestHealthProgramAgreesWithCtl(t *testing.T) {
	t.Parallel()
	alone, beside := filepath.Join(t.TempDir(), "health"), filepath.Join(t.TempDir(), "health")
	for _, path := range []string{alone, beside} {
		testkit.Run(t, exec.Command("cp", buildHealth(t), path)) // a file that this process had open for writing could not be run
	}
	testkit.Must(t, os.Symlink(testkit.Lacewing(t), filepath.Join(filepath.Dir(beside), "lacewing")))
	for _, c := range []struct {
		name             string
		isLocked, serves bool
	}{{"running", true, true}, {"starting", true, false}, {"stopped", false, false}, {"in another container", false, true}} {
		dir := t.TempDir()
		lock := testkit.WriteFile(t, filepath.Join(dir, "lock"), fmt.Append(nil, os.Getpid()))
		if c.isLocked {
			f, err := os.Open(lock)
			testkit.Must(t, err)
			defer f.Close()
		}
		if c.serves {
			socket, err := controlsocket.Open(controlsocket.Options{DataDir: dir, Listen: net.Listen})
			testkit.Must(t, err)
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/livez" {
					http.Error(w, "not ready: it is draining", http.StatusServiceUnavailable)
				}
			})}
			go server.Serve(socket)
			defer server.Close()
		}
		for _, check := range []string{"", " Live", "other"} {
			run := func(command ...string) string {
				cmd := exec.Command(command[0], command[1:]...)
				cmd.Env = []string{"LACEWING_NODE__DATA_DIR=" + dir, "LACEWING_HEALTH_CHECK=" + check}
				out, err := cmd.CombinedOutput()
				return fmt.Sprintf("%s(%v)", out, err)
			}
			want := run(testkit.Lacewing(t), "ctl", "health")
			if got := run(beside); got != want {
				t.Errorf("%s, check %q: got %q, want %q", c.name, check, got, want)
			}
			needsCtl := check != "other" && !(c.isLocked && c.serves)
			if got := run(alone); strings.Contains(got, "no such file") != needsCtl {
				t.Errorf("%s, check %q, without the broker's program: got %q", c.name, check, got)
			}
		}
	}
}
