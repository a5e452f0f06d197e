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
	settings      map[string]string // of all nodes
	nodes         int               // at the start; 0 means three
	hasTiebreaker bool              // one of them is

	devices                         int
	fleet                           int           // subscriptions and retained messages with long topics
	pace                            time.Duration // the mean time between the actions of a device
	padding                         int           // bytes in each message of a burst
	ignoreHealth                    bool          // devices also connect to nodes that are not ready
	publishing, roaming, forgetting []action

	crowdSize           int
	errands, departures []action // of the crowd
	broadcasts          int      // messages in each burst to the whole crowd

	sanctions           []func(administrator)
	steps               []step
	length              int // in steps
	faults, briefFaults []fault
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

// smallMix has a small crowd meet single crashes.
func smallMix() mix {
	x := plainMix(nil)
	x.crowdSize, x.errands, x.departures = 9, errands, departures
	x.length, x.steps, x.briefFaults = 2, []step{(*world).strikeBriefly}, []fault{(*world).falter}
	return x
}

// drawMix leaves out some kinds of operation, as in swarm testing. The others then happen often, and nothing undoes their effect.
func drawMix(seed uint64) mix {
	random := rand.New(rand.NewPCG(seed, math.MaxUint64))
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	x := mix{
		settings: map[string]string{}, devices: 4 + random.IntN(3), fleet: 1, pace: between(random, 2*time.Second, 5*time.Second), ignoreHealth: oneIn(2),
		publishing: drawSome(random, publishing), roaming: drawSome(random, roaming), forgetting: drawSome(random, forgetting),
		crowdSize: 36, errands: append(drawSome(random, errands), errands...), departures: append(drawSome(random, departures), departures...),
		faults: drawSome(random, faults), briefFaults: drawSome(random, briefFaults),
	}
	if !oneIn(4) { // the stores rewrite their live records
		x.settings["store.segment_size"] = "64KB"
	}
	if !oneIn(4) {
		x.sanctions = drawSome(random, sanctions)
		x.settings["plugins.loaded"] = "retainer,delayed_publish,auth_username"
		x.settings["auth.user.anonymous"], x.settings["auth.user.unknown"] = "ignore", "refuse"
		x.settings["mqtt.allow_anonymous"] = "true"                   // only some clients have a login
		x.settings["zone.external.session_user_mismatch"] = "recheck" // see switchUser
	}
	switch random.IntN(8) {
	case 0:
		x.settings[queueLimit] = "30"
	case 1, 2: // queues move to disk, and journals are compacted
		x.settings["store.queue_memory"], x.padding = "64KB", 1000
		x.publishing = append(x.publishing, (*device).publishBurst)
	case 3:
		x.fleet = fleetSize
	}
	x.length, x.steps = 8, []step{(*world).strikeBriefly, (*world).strikeBriefly, (*world).strikeBriefly, (*world).losePackets}
	switch seed % 8 { // any eight seeds in a row have all kinds of scenario
	case 0: // never more than one fault, so all guarantees apply
		x.briefFaults = []fault{(*world).falter, (*world).falterWithSlowGuest, (*world).falterAmidMoves}
	case 1:
		x.length, x.steps = 1, []step{(*world).sufferPartitions}
	case 3:
		x.length, x.steps = 3, []step{(*world).strike}
	case 5:
		x.settings["cluster.replication.copies"] = "1"
		x.nodes = 3 - int(seed/8%2)
		x.length, x.steps, x.sanctions = 5, append(x.steps, (*world).strike), nil // a deletion leads to a clean start; see startClean
	case 7:
		x.length, x.steps = 6, append(drawSome(random, plannedSteps), (*world).restart, (*world).drain)
		if !oneIn(4) {
			x.steps = slices.Concat(x.steps, drawSome(random, losses), []step{(*world).strike, (*world).strikeBriefly, (*world).strikeBriefly})
		}
	}
	if seed%16 == 11 || seed%32 == 5 || *alwaysQuorum && x.nodes != 2 {
		x.length, x.steps = 2, []step{(*world).loseOneAfterTurnover}
	}
	if oneIn(4) {
		x.faults = append(x.faults, (*world).bootWithWrongClock)
		x.briefFaults = append(x.briefFaults, (*world).bootWithWrongClock)
	}
	if x.padding > 0 || oneIn(3) {
		x.broadcasts = 3
	}
	x.hasTiebreaker = (seed/8%3 == 2 || *alwaysTiebreaker) && x.nodes != 2
	if x.hasTiebreaker && seed%8 == 7 {
		x.steps = append(x.steps, (*world).changeRole, (*world).changeRole)
	}
	return x
}

// drawSome returns about half of a list, and at least one element.
func drawSome[T any](random *rand.Rand, list []T) []T {
	return append(slices.DeleteFunc(slices.Clone(list), func(T) bool { return random.IntN(2) == 0 }), pick(random, list))
}
