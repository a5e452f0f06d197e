package simulation

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

const queueLimit = "zone.external.max_mqueue_len"

// A mix is what can happen in a scenario.
type mix struct {
	settings map[string]string // of all nodes

	devices                         int
	fleet                           int           // subscriptions and retained messages with long topics
	pace                            time.Duration // the mean time between the actions of a device
	padding                         int           // bytes in each message of a burst
	ignoreHealth                    bool          // devices also connect to nodes that are not ready
	publishing, roaming, forgetting []action

	sanctions []func(administrator)
	steps     []step
	length    int // in steps
	faults    []fault
}

// plainMix is the light traffic of the scenarios that have fixed steps.
func plainMix(settings map[string]string) mix {
	return mix{
		settings: settings, devices: 5, fleet: 1, pace: 2 * time.Second,
		publishing: []action{(*device).publishData, (*device).publishData, (*device).publishJob, (*device).retain, (*device).askForReplies},
		roaming:    []action{(*device).reconnect},
	}
}

// fleetMix is plainMix with enough state to keep a slow link busy.
func fleetMix() mix {
	x := plainMix(nil)
	x.fleet = fleetSize
	return x
}

// drawMix leaves out some kinds of operation, as in swarm testing. The others then happen often, and nothing undoes their effect.
func drawMix(seed uint64) mix {
	random := rand.New(rand.NewPCG(seed, math.MaxUint64))
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	x := mix{
		settings: map[string]string{}, devices: 6 + random.IntN(6), fleet: 1, pace: between(random, time.Second, 3*time.Second), ignoreHealth: oneIn(2),
		publishing: drawSome(random, publishing), roaming: drawSome(random, roaming), forgetting: drawSome(random, forgetting),
		length: 4, steps: drawSome(random, plannedSteps), faults: drawSome(random, faults),
	}
	if !oneIn(3) {
		x.sanctions = drawSome(random, sanctions)
		x.settings["plugins.loaded"] = "retainer,delayed_publish,auth_username"
		x.settings["auth.user.anonymous"], x.settings["auth.user.unknown"] = "ignore", "refuse"
	}
	switch random.IntN(8) {
	case 0:
		x.settings[queueLimit] = "30"
	case 1, 2: // queues move to disk, and journals are compacted
		x.settings["store.queue_memory"], x.padding = "64KB", 2000
		x.publishing = append(x.publishing, (*device).publishBurst)
	case 3:
		x.fleet = fleetSize
	}
	switch random.IntN(8) {
	case 0: // only planned work
	case 1:
		x.settings["cluster.replication.copies"] = "1"
		x.steps, x.sanctions = []step{(*world).strike, (*world).falterBriefly}, nil // a deletion leads to a clean start; see startClean
	case 2, 3:
		x.steps = []step{(*world).falterBriefly, (*world).falterBriefly, (*world).falterBriefly, (*world).losePackets}
		x.length = 8
	default:
		x.steps = append(x.steps, drawSome(random, losses)...)
		x.steps = append(x.steps, slices.Repeat([]step{(*world).strike}, 3*len(x.steps))...)
	}
	if oneIn(2) {
		x.faults = append(x.faults, (*world).bootWithWrongClock)
	}
	return x
}

// drawSome returns about half of a list, and at least one element.
func drawSome[T any](random *rand.Rand, list []T) []T {
	return append(slices.DeleteFunc(slices.Clone(list), func(T) bool { return random.IntN(2) == 0 }), pick(random, list))
}
