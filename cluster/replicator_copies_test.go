package cluster

import (
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/raftstore"
	"github.com/lacewing-mqtt/lacewing/replica"
)

// It is not safe to stop a node while another node's copy cannot vote, however quickly that copy is replaced.
func TestLostCopyIsReportedAtOnce(t *testing.T) {
	r, h := &Replicator{c: &Cluster{self: "a"}}, &hosted{}
	stored := raftstore.Home{Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}}
	for _, step := range []struct {
		name            string
		copies          []replica.Copy
		settled, counts bool
	}{
		{"lagging", []replica.Copy{{Node: "b", Voter: true}}, true, true},
		{"being replaced", []replica.Copy{{Node: "b", Voter: true}, {Node: "b", Current: true}}, false, false},
		{"just promoted", []replica.Copy{{Node: "b", Voter: true, Current: true}}, false, false},
		{"replaced", []replica.Copy{{Node: "b", Voter: true, Current: true}}, true, true},
		{"lost", []replica.Copy{{Node: "b", Voter: true, Lost: true}}, true, false},
	} {
		st := replica.Status{Settled: step.settled, Copies: append([]replica.Copy{{Node: "a", Voter: true, Current: true}}, step.copies...)}
		stored.Copies = r.describeCopies(h, st, stored)
		if counts := slices.Contains(stored.Copies, raftstore.Copy{Node: "b", Voter: true}); counts != step.counts {
			t.Errorf("%s: got %+v", step.name, stored.Copies)
		}
	}
}
