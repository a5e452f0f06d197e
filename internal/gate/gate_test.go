package gate

import (
	"errors"
	"slices"
	"testing"
)

func TestActivitiesOfEachState(t *testing.T) {
	want := map[State][]Activity{
		Retired: nil, Waiting: {OwnQueues}, Closed: {API, OwnQueues}, Voting: {Handover, API, OwnQueues},
		Draining: {Devices, ClusterWork, Handover, API, OwnQueues}, Isolated: {Devices, ClusterWork, Handover, API, OwnQueues},
		Degraded: {Devices, ClusterWork, Handover, API, OwnQueues},
	}
	wantStates := map[Condition]State{
		Outside:  Retired,
		Starting: Waiting, Expected: Waiting, Joining: Waiting, Refused: Waiting, Stale: Waiting, Salvaged: Waiting,
		Unmigrated: Closed,
		Inheriting: Closed, Lone: Closed, Restoring: Closed, ACLMissing: Closed, Applying: Closed,
		PluginMissing: Closed, PluginFailed: Closed, ScriptMissing: Closed, CatchingUp: Closed,
		Tiebreaker: Voting, Drain: Draining, NoQuorum: Isolated, DiskFull: Degraded, ListenerClosed: Degraded, LoginRejected: Degraded,
	}
	for c := range conditions {
		var facts Facts
		facts[c] = errors.New("a reason")
		s := Derive(facts)
		if s.State != wantStates[c] {
			t.Errorf("condition %d has the state %q, want %q", c, s.State, wantStates[c])
		}
		activities, known := want[s.State]
		for a := range allowed {
			if err := s.Check(a); !known || (err == nil) != slices.Contains(activities, a) {
				t.Errorf("condition %d has the state %q, in which activity %d gets %v", c, s.State, a, err)
			}
		}
	}
}

func TestAnotherConditionNeverAllowsMore(t *testing.T) {
	for first := range conditions {
		for second := range conditions {
			var one Facts
			one[first] = errors.New("first")
			both := one
			both[second] = errors.New("second")
			for a := range allowed {
				if Derive(one).Check(a) != nil && Derive(both).Check(a) == nil {
					t.Errorf("condition %d allows activity %d, which condition %d forbids", second, a, first)
				}
			}
		}
	}
}
