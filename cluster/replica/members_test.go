package replica

import "testing"

// A node that has lost its disk can become the host while its former copy still has a vote.
func TestFormerCopyIsReplacedOnEveryNode(t *testing.T) {
	g := &group{
		identity: identity{Copy: 2},
		n:        &Node{o: Options{Node: "host"}},
		history:  []pastConfig{{config: config{Nodes: map[uint64]string{1: "host", 2: "host", 3: "other", 4: "other"}}}},
		peers:    []*peer{{node: "other", copy: 4}},
	}
	for id, want := range map[uint64]bool{1: true, 2: false, 3: true, 4: false} {
		if got := g.replaced(id); got != want {
			t.Errorf("copy %d: replaced is %t", id, got)
		}
	}
}
