package durability

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lacewing-mqtt/lacewing/conformance/durability/lossyfs"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	cycles = flag.Int("cycles", number("LACEWING_DURABILITY_CYCLES", 20), "kills of a run (LACEWING_DURABILITY_CYCLES)")
	seed   = flag.Uint64("seed", uint64(number("LACEWING_DURABILITY_SEED", 0)), "seed of the random choices; 0 leaves it to RAPID_SEED (LACEWING_DURABILITY_SEED)")
)

func number(name string, otherwise int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil {
		return n
	}
	return otherwise
}

func TestMain(m *testing.M) {
	flag.Parse()
	if code, done := lossyfs.Apart(); done {
		os.Exit(code)
	}
	code := m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// chooseSeed returns the seed of a test. The flag -seed takes precedence over the seed of all tests.
func chooseSeed(t *testing.T) uint64 {
	if *seed != 0 {
		return *seed
	}
	return testkit.RandomSeed(t)
}

// must ends a test that cannot go on, and says what was broken until then.
func (w *workload) must(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if broken := w.ledger.Verdict(); broken != "" {
		t.Errorf("BROKEN PROMISES\n%s", broken)
	}
	t.Fatal(err)
}

// enough fails a run that has proved nothing.
func enough(t *testing.T, w *workload, what string, least int) {
	t.Helper()
	t.Log(w.report(what))
	if acked, arrived := w.ledger.Counts(); acked < least || arrived < least {
		t.Errorf("%d messages were acknowledged and %d arrived, the run proves nothing with less than %d", acked, arrived, least)
	}
	if broken := w.ledger.Verdict(); broken != "" {
		t.Errorf("BROKEN PROMISES\n%s\nlog of the last process:\n%s", broken, &w.Process.Output)
	}
}

// TestKill ends the broker with kill -9 at instants of chance under load of QoS 1 and 2, over and over.
func TestKill(t *testing.T) {
	seed := chooseSeed(t)
	w := newWorkload(newBroker(command(t), filepath.Join(t.TempDir(), "data"), nil), seed, pace{})
	defer w.close()
	defer func() { w.Kill() }()
	w.must(t, w.run(*cycles, w.crash))
	enough(t, w, fmt.Sprintf("kill -9, %d cycles", *cycles), *cycles*50)
}

// run loads the broker and has crash end it so many times, while it is under load and sometimes while it starts; then everything
// that was promised has to be there, also after a stop in order.
func (w *workload) run(cycles int, crash func()) error {
	address, err := w.start()
	if err != nil {
		return err
	}
	if err := w.open(address); err != nil {
		return err
	}
	var slowest time.Duration
	for i := range cycles {
		if i == cycles/2 {
			if err := w.changeSubscriptions(); err != nil {
				return err
			}
		}
		if i%3 == 0 {
			if err := w.addRetainedAndWill(); err != nil {
				return err
			}
		}
		if err := w.awaitAcks(50 + w.random.IntN(400)); err != nil {
			return err
		}
		time.Sleep(time.Duration(w.random.IntN(3000)) * time.Microsecond) // the instant of the kill
		crash()
		if w.random.IntN(4) == 0 { // and again while it starts
			if err := w.launch(); err != nil {
				return err
			}
			time.Sleep(time.Duration(w.random.Int64N(int64(max(slowest, 100*time.Millisecond)))))
			crash()
		}
		took, err := w.restart()
		if err != nil {
			return err
		}
		slowest = max(slowest, took)
		if err := w.observe(w.address()); err != nil {
			return err
		}
		if w.ledger.Verdict() != "" {
			return nil // it does not get better
		}
	}
	w.settle()
	if err := w.stop(); err != nil {
		return err
	}
	w.place.Set("")
	if _, err := w.restart(); err != nil {
		return err
	}
	if err := w.mark(); err != nil { // whatever comes again comes before
		w.ledger.Broken("after a stop in order: %v", err)
	}
	return w.observe(w.address())
}
