package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/cluster/replica"
	"github.com/lacewing-mqtt/lacewing/raftstore"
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

// A new voter counts only when it knows that it is one, however long that takes.
func TestUninformedVoterIsBehind(t *testing.T) {
	r, h := &Replicator{c: &Cluster{self: "a"}}, &hosted{unsettled: time.Now().Add(-time.Hour)}
	stored := raftstore.Home{Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c"}}}
	st := replica.Status{Copies: []replica.Copy{
		{Node: "a", Voter: true, Current: true},
		{Node: "b", Voter: true, Current: true, Uninformed: true},
		{Node: "c", Voter: true, Current: true, Uninformed: true},
	}}
	want := []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}, {Node: "c", Voter: true, Behind: true}}
	if got := r.describeCopies(h, st, stored); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
