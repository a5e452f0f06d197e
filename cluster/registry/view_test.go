package registry

import (
	"testing"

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
