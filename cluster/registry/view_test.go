package registry

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestTiebreakerIsLastInLine(t *testing.T) {
	for _, tc := range []struct {
		servers []string
		place   int // of the tiebreaker, for every shard; 2 is neither the owner nor the backup owner
	}{{[]string{"a", "z"}, 2}, {[]string{"a"}, 1}, {nil, 0}} {
		table := raftstore.Liveness{Tiebreaker: "t", Up: map[string]raftstore.Incarnation{"t": {}, "guest": {Guest: true}}}
		for _, id := range tc.servers {
			table.Up[id] = raftstore.Incarnation{}
		}
		v := newHomeView(table)
		for n, top := range v.top {
			if (top[0] == "t") != (tc.place == 0) || (top[1] == "t") != (tc.place == 1) {
				t.Fatalf("with the servers %q, shard %d belongs to %q", tc.servers, n, top)
			}
		}
		if _, isPulled := v.sources["t"]; isPulled != (tc.place < 2) {
			t.Errorf("with the servers %q, owners pull from %v", tc.servers, v.sources)
		}
	}
}

// Nobody pulls from a tiebreaker, so nothing else would end the doubts about a server that has crashed and returned as one.
func TestNoClaimAwaitsATiebreaker(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		h, n := startThreeNodes(t)
		ctx := testContext(t)
		h.rows.Store("a", raftstore.Home{ID: "a", Owner: "a", Copies: []raftstore.Copy{{Node: "a", Voter: true}, {Node: "b", Voter: true}}})
		known := ownedBy(n[0].reg, "b", "")
		_, err := n[0].connect(ctx, known, true, nil)
		testkit.Must(t, err)
		h.awaitSettled(n...)
		h.kill(n[0])
		h.tiebreaker = "a"
		h.mark(h.open("a", nil), n[1], n[2])
		for _, id := range []string{known, "new"} {
			if c, err := n[2].reg.Claim(ctx, id, true); err != nil || c.Holder != "" {
				t.Errorf("%s: got %+v, %v, want a claim without a holder", id, c, err)
			}
		}
	})
}
