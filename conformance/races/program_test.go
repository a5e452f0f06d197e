//go:build linux && integration

package races

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	build   = flag.String("build", "plain", "how the nodes are built: plain, perturbed or race")
	program = flag.String("program", "", "the binary to test in place of a build")
	rounds  = flag.Int("rounds", 600, "how often each race is repeated on a single node")
)

func buildProgram(t *testing.T) string {
	switch {
	case *program != "":
		return *program
	case *build == "perturbed":
		return testkit.Build(t, testkit.Target{Name: "lacewing-perturbed", Package: ".", Flags: []string{"-overlay", writeOverlay(t)}})
	case *build == "race":
		return testkit.Build(t, testkit.Target{Name: "lacewing-race", Package: ".", Flags: []string{"-race"}})
	case *build != "plain":
		t.Fatalf("unknown -build %q", *build)
	}
	return testkit.Lacewing(t)
}

const perturbedLocks = `
import ("math/rand/v2"; "runtime"; "sync"; "time")

func perturb() {
	if n := rand.N(256); n == 0 {
		time.Sleep(rand.N(300 * time.Microsecond))
	} else if n < 16 {
		runtime.Gosched()
	}
}

type perturbedMutex struct{ sync.Mutex }

func (m *perturbedMutex) Lock()   { perturb(); m.Mutex.Lock() }
func (m *perturbedMutex) Unlock() { m.Mutex.Unlock(); perturb() }

type perturbedRWMutex struct{ sync.RWMutex }

func (m *perturbedRWMutex) Lock()    { perturb(); m.RWMutex.Lock() }
func (m *perturbedRWMutex) Unlock()  { m.RWMutex.Unlock(); perturb() }
func (m *perturbedRWMutex) RLock()   { perturb(); m.RWMutex.RLock() }
func (m *perturbedRWMutex) RUnlock() { m.RWMutex.RUnlock(); perturb() }
`

// writeOverlay returns a file for "go build -overlay" that replaces the mutexes of some packages with perturbedLocks.
func writeOverlay(t *testing.T) string {
	dir, replace := t.TempDir(), map[string]string{}
	add := func(path, source string) {
		replace[path] = testkit.WriteFile(t, filepath.Join(dir, fmt.Sprint(len(replace), ".go")), []byte(source))
	}
	mutex := regexp.MustCompile(`\bsync\.((RW)?Mutex)\b`)
	for _, pkg := range []string{"engine", "engine/transport", "cluster/registry"} {
		files, err := filepath.Glob(filepath.Join(testkit.Root(), pkg, "*.go"))
		testkit.Must(t, err)
		for _, path := range files {
			source, err := os.ReadFile(path)
			testkit.Must(t, err)
			if mutex.Match(source) && !strings.HasSuffix(path, "_test.go") {
				add(path, mutex.ReplaceAllString(string(source), "perturbed$1")+"\nvar _ sync.Locker\n")
			}
		}
		add(filepath.Join(testkit.Root(), pkg, "perturbed.go"), "package "+filepath.Base(pkg)+perturbedLocks)
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	testkit.Must(t, err)
	return testkit.WriteFile(t, filepath.Join(dir, "overlay.json"), overlay)
}
