package simulation

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random scenario")
	scenarios = flag.Uint64("scenarios", 1, "number of random scenarios")
)

func TestMain(m *testing.M) {
	// A simulation has little to do at a time. A second CPU would mostly spin, and make the runs of a seed differ more.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	m.Run()
}

func TestRandomOperator(t *testing.T) {
	for i := range *scenarios {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { simulateWith(t, seed, drawMix(seed), (*world).operate) })
	}
}

// A cluster that is left alone raises no alarm and loses nothing.
func TestQuietCluster(t *testing.T) {
	simulate(t, 1, func(*world) { time.Sleep(time.Minute) })
}
