package node

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/gate"
)

func TestOnlyATiebreakersBuffersFollowItsMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		isTiebreaker bool
		memory       uint64
		want         int64 // 0 is the default of package replica
	}{
		{true, 256 << 20, 8 << 20},
		{true, 0, 0},
		{false, 256 << 20, 0},
	} {
		n := &Node{startMemory: c.memory}
		n.gate.Set(gate.Tiebreaker, reasonIf(c.isTiebreaker, errTiebreaker))
		if got := n.maxUnwritten(); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
