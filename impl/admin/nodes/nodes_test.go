package nodes

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// member records how a node's membership is changed.
type member struct {
	Members
	calls []string
	takes time.Duration // to leave
}

func (m *member) Leave(ctx context.Context, _ bool) error {
	m.calls = append(m.calls, "leave")
	periodic.Sleep(ctx, m.takes)
	return ctx.Err()
}

func (m *member) ForceLeave(_ context.Context, name string) error {
	m.calls = append(m.calls, "force "+name)
	return nil
}

func TestRemoveUsesForceOnlyForANodeThatIsDown(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x") // b@x answers no query, so it counts as down
	var running, local member
	New(c.Views["a@x"], &running, nil)
	s := New(c.Cluster, &local, nil)
	testkit.Must(t, s.Remove(t.Context(), "a@x"))
	testkit.Must(t, s.Remove(t.Context(), "b@x"))
	if err := s.Remove(t.Context(), "d@x"); admin.KindOf(err) != admin.UnknownNode {
		t.Errorf("an unknown node: got %v, want UnknownNode", err)
	}
	if !slices.Equal(running.calls, []string{"leave"}) || !slices.Equal(local.calls, []string{"force b@x"}) {
		t.Errorf("got %q on the running node and %q on the local node", running.calls, local.calls)
	}
}

func TestRemoveWaitsWhileTheNodeAnswers(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		c := admintest.New(t, "a@x", "b@x")
		New(c.Views["a@x"], &member{takes: time.Minute}, nil)
		s := New(c.Cluster, &member{}, nil)
		testkit.Must(t, s.Remove(t.Context(), "a@x"))

		c.Fail("a@x", &admintest.Faulty{Hangs: true})
		if began := time.Now(); s.Remove(t.Context(), "a@x") == nil || time.Since(began) > 2*admin.NodeTimeout {
			t.Errorf("a silent node was waited for during %v", time.Since(began))
		}
	})
}
