package connectors

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// A node of release 0.13.0 lacks this query, and is omitted like one that is down. None of the rows that it has queued could be repaired.
const askRepair admin.Query[deadletter.Repair, repairResult] = "sink.dead_letters.repair"

// repairResult is one node's result of a repair. A node can fail after it has repaired some.
type repairResult struct {
	deadletter.RepairReport
	Node  string
	Found bool
	Error string
}

// A repairCursor has the position of each node that has not finished, by name.
type repairCursor map[string]deadletter.Position

func parseRepairCursor(text string) (c repairCursor, err error) {
	raw, err := base64.RawURLEncoding.DecodeString(text)
	if text != "" && (err != nil || json.Unmarshal(raw, &c) != nil || len(c) == 0) {
		return nil, admin.Fail(admin.BadParam, "the cursor is invalid: use the field next of the previous response")
	}
	return c, nil
}

func (c repairCursor) String() string {
	if len(c) == 0 {
		return ""
	}
	raw, _ := json.Marshal(c) // its times come from JSON or from a clock
	return base64.RawURLEncoding.EncodeToString(raw)
}

// RepairDeadLetters runs the current rules on the messages of a sink's dead letters, on all nodes. Errors: BadParam, ObjectNotFound, Conflict.
func (s *Service) RepairDeadLetters(ctx context.Context, name string, spec api.DeadLetterRepair) (out api.DeadLetterRepairResult, err error) {
	repair := deadletter.Repair{Sink: name, DryRun: spec.DryRun, ToNewDestination: spec.ToNewDestination}
	if len(spec.Ids) > 0 {
		repair.IDs = spec.Ids
	}
	if spec.All == (repair.IDs != nil) {
		return out, admin.Fail(admin.BadParam, "specify either ids or all")
	}
	cursor, err := parseRepairCursor(spec.Cursor)
	if err != nil {
		return out, err
	}
	nodes := slices.DeleteFunc(slices.Clone(s.cluster.Nodes()), func(n admin.Node) bool {
		_, continues := cursor[n.Name()]
		return cursor != nil && !continues
	})
	results, err := admin.Gather(ctx, s.cluster, nodes, admin.ChangeTimeout, func(ctx context.Context, n admin.Node) (repairResult, error) {
		own := repair
		own.From = cursor[n.Name()]
		return askRepair.With(own)(ctx, n)
	})
	if err != nil {
		return out, err
	}
	out.Reasons, out.Items = []api.DeadLetterRepairReason{}, []api.DeadLetterOutcome{}
	found, failure, next := cursor != nil, "", repairCursor{}
	who := caller.Of(ctx)
	isAdmin := who == (caller.Actor{}) || who.Role.Allows(caller.Admin)
	for _, result := range results {
		r := result.Value
		found, failure = found || r.Found, cmp.Or(failure, r.Error)
		addRepair(&out, r, isAdmin)
		if r.Next != nil {
			next[r.Node] = *r.Next
		}
	}
	slices.SortFunc(out.Reasons, func(a, b api.DeadLetterRepairReason) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
	switch out.Next = next.String(); {
	case !found:
		return out, noConnector(plugins.KindSink, name)
	case failure != "":
		return out, refuse("stopped after %d dead letters: %s", out.Repaired, failure)
	case out.Repaired+out.Kept == 0 && repair.IDs != nil && cursor == nil && out.Next == "":
		return out, &admin.Error{Kind: admin.ObjectNotFound, Subject: repair.IDs[0], Message: "no such dead letter"}
	}
	return out, nil
}

// addRepair adds one node's result to out. Rows and errors can reveal the text of a rule, so they are only for admins.
func addRepair(out *api.DeadLetterRepairResult, r repairResult, isAdmin bool) {
	out.Repaired, out.Rows, out.Kept = out.Repaired+r.Repaired, out.Rows+r.Rows, out.Kept+r.Kept
	for reason, count := range r.Reasons {
		if i := slices.IndexFunc(out.Reasons, func(x api.DeadLetterRepairReason) bool { return x.Reason == reason }); i >= 0 {
			out.Reasons[i].Count += count
		} else {
			out.Reasons = append(out.Reasons, api.DeadLetterRepairReason{Reason: reason, Count: count})
		}
	}
	for _, o := range r.Outcomes {
		item := api.DeadLetterOutcome{Id: o.ID, Node: r.Node, Topic: o.Topic, Reason: o.Reason, MissingFields: o.Missing}
		if isAdmin {
			item.Rows, item.Error = o.Rows, o.Error
		}
		out.Items = append(out.Items, item)
	}
}

func (s *Service) answerRepairs(q admin.Queries, own *deadletter.Store) {
	askRepair.Answer(q, func(ctx context.Context, repair deadletter.Repair) (r repairResult, _ error) {
		ctx, cancel := context.WithTimeout(ctx, admin.ChangeTimeout/2) // so that the caller still learns the result
		defer cancel()
		e, err := s.prepareRepair(ctx, repair.Sink)
		if err == nil {
			r.RepairReport, err = own.Repair(ctx, repair, e.PlanRepairs(repair.Sink))
		}
		if r.Node, r.Found = s.cluster.NodeName(), !errors.Is(err, plugins.ErrNoConnector); err != nil && r.Found {
			r.Error = err.Error()
		}
		return r, nil
	})
}

// prepareRepair returns this node's rule engine once it has all corrections of the rules.
func (s *Service) prepareRepair(ctx context.Context, sink string) (*rules.Engine, error) {
	e := rules.Of(s.cluster.Plugins)
	if e == nil || !admin.CatchUp(ctx, s.cluster.Store.Sync) {
		return nil, fmt.Errorf("node %s cannot tell whether it has the current rules; try again when the cluster has a leader", s.cluster.NodeName())
	}
	e.Refresh()
	return e, s.checkConfigured(plugins.KindSink, sink)
}
