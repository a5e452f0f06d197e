package simulation

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random scenario")
	scenarios = flag.Uint64("scenarios", 0, "number of random scenarios")

	alwaysTiebreaker = flag.Bool("tiebreaker", false, "give every random scenario of three nodes a tiebreaker")
	alwaysQuorum     = flag.Bool("quorum", false, "check in every random scenario of three nodes that two of them serve")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

// Without -scenarios, this runs one short scenario.
func TestRandomOperator(t *testing.T) {
	if *scenarios == 0 {
		simulateWith(t, *firstSeed-1+testkit.RandomSeed(t), smallMix(), (*world).operate)
		return
	}
	// A node that pages its queues forces a collection whenever the heap has grown by a sixth. The ballast is never touched.
	ballast := make([]byte, 512<<20)
	defer runtime.KeepAlive(ballast)
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	for i := range *scenarios {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { simulateWith(t, seed, drawMix(seed), (*world).operate) })
	}
}

// A cluster that is left alone raises no alarm and loses nothing.
func TestQuietCluster(t *testing.T) {
	simulate(t, 1, func(*world) { time.Sleep(time.Minute) })
}
