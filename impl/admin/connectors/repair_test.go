package connectors

import (
	"context"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/admintest"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
)

// Node a@x lacks the query, as one of release 0.13.0 does.
func TestRepairContinuesOnEachNode(t *testing.T) {
	c := admintest.New(t, "a@x", "b@x", "c@x")
	s := newService(c.Cluster)
	delete(c.Views["a@x"].Queries, string(askRepair))
	for node, letters := range map[string]uint64{"b@x": 3, "c@x": 1} {
		askRepair.Answer(c.Views[node].Queries, func(_ context.Context, q deadletter.Repair) (repairResult, error) {
			r := repairResult{Node: node, Found: true, Repaired: 1, Outcomes: []deadletter.Outcome{{Rows: []string{"{}"}, Error: "of the rule"}}}
			if q.From.After+1 < letters {
				r.Next = &deadletter.Position{After: q.From.After + 1}
			}
			return r, nil
		})
	}
	for role, seesRows := range map[caller.Role]bool{caller.Admin: true, caller.Operator: false} {
		ctx, spec, repaired := caller.With(t.Context(), caller.Actor{Role: role}), api.DeadLetterRepair{All: true}, 0
		for range 3 {
			r, err := s.RepairDeadLetters(ctx, "db", spec)
			if err != nil || (r.Items[0].Rows != nil) != seesRows || (r.Items[0].Error != "") != seesRows {
				t.Fatalf("%s: got %+v, %v", role, r, err)
			}
			spec.Cursor, repaired = r.Next, repaired+r.Repaired
		}
		if repaired != 4 || spec.Cursor != "" {
			t.Errorf("%s: repaired %d, and got the cursor %q", role, repaired, spec.Cursor)
		}
	}
	for _, spec := range []api.DeadLetterRepair{{}, {All: true, Ids: []string{"A"}}, {All: true, Cursor: "junk"}} {
		if _, err := s.RepairDeadLetters(t.Context(), "db", spec); admin.KindOf(err) != admin.BadParam {
			t.Errorf("%+v: got %v", spec, err)
		}
	}
}
