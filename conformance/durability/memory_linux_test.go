//go:build integration

package durability

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/load"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestStartMemory compares the peak memory of a start after kill -9 with the peak of the run before it. A node that fits
// into its container has to be able to start in it.
func TestStartMemory(t *testing.T) {
	t.Run("shared messages", func(t *testing.T) { compareStartMemory(t, 6000, 1, 100, 100) })
	// This store is larger than four segments, so a cleaner that ran during the start would add to the peak.
	t.Run("own messages", func(t *testing.T) { compareStartMemory(t, 5000, 5000, 32, 1024) })
}

// compareStartMemory spreads the sessions over the topics, and publishes that many messages of that size to each topic.
func compareStartMemory(t *testing.T, sessions, topics, messages, size int) {
	const workers = 128
	b := newBroker(child(t), filepath.Join(t.TempDir(), "data"), nil)
	b.Env = []string{testkit.DefaultGC}
	address, err := b.start()
	testkit.Must(t, err)
	defer func() { b.Kill() }()
	parallel := func(work func(worker int) error) {
		errs := make([]error, workers)
		var tasks sync.WaitGroup
		for w := range workers {
			tasks.Go(func() { errs[w] = work(w) })
		}
		tasks.Wait()
		testkit.Must(t, errors.Join(errs...))
	}
	parallel(func(w int) (err error) {
		for i := w; i < sessions && err == nil; i += workers {
			var c *load.Conn
			if c, _, err = load.Connect(address, 5, load.Hello{ID: fmt.Sprint("offline", i)}); err == nil {
				err = errors.Join(c.Subscribe(fmt.Sprint("t/", i%topics), 1), c.Bye())
			}
		}
		return err
	})
	payload := strings.Repeat("x", size)
	parallel(func(w int) error {
		c, _, err := load.Connect(address, 5, load.Hello{ID: fmt.Sprint("filler", w), Clean: true})
		if err != nil {
			return err
		}
		defer c.Close()
		for i := w; i < topics*messages && err == nil; i += workers {
			err = c.Publish(fmt.Sprint("t/", i%topics), payload, false)
		}
		return err
	})
	before, err := peak(b)
	testkit.Must(t, err)
	b.Kill()
	address, err = b.start()
	testkit.Must(t, err)
	c, _, err := load.Connect(address, 5, load.Hello{ID: "first", Clean: true})
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(c.Publish("t/0", payload, false), c.Bye()))
	after, err := peak(b)
	testkit.Must(t, err)
	t.Logf("ran in %d MB, started again in %d MB", before>>10, after>>10)
	// The tolerance covers the timing of the garbage collector, which varies most on a busy machine.
	if after > before*12/10 {
		t.Errorf("the start took %d kB, the node had run in %d", after, before)
	}
}

var highWater = regexp.MustCompile(`VmHWM:\s*(\d+) kB`)

// peak is the most memory that the process of b has had, kB.
func peak(b *broker) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.Process.Cmd.Process.Pid))
	if err != nil {
		return 0, fmt.Errorf("the system does not tell the memory of a process: %w", err)
	}
	m := highWater.FindSubmatch(status)
	if m == nil {
		return 0, errors.New("the system does not tell the most memory of a process")
	}
	return strconv.Atoi(string(m[1]))
}
