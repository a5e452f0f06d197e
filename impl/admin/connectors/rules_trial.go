package connectors

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// TestRule runs a statement on a sample input.
func (s *Rules) TestRule(t api.RuleTest) (api.RuleTestResult, error) {
	e, err := s.engine()
	if err != nil {
		return api.RuleTestResult{}, err
	}
	o, _, err := e.Test(rules.Rule{SQL: t.Sql, Dialect: cmp.Or(conv.Deref(t.Dialect), defaultDialect)}, conv.Deref(t.Input))
	out := api.RuleTestResult{Rows: orEmpty(o.Rows), Error: conv.NonZero(o.Error)}
	if len(o.Warnings) > 0 {
		out.Warnings = &o.Warnings
	}
	return out, invalid(err)
}

const (
	trialPoll = 100 * time.Millisecond
	// trialGrace is how much longer than requested a node keeps a trial, in case the node that started it fails.
	trialGrace = 5 * time.Second
)

// The arguments and the result of the queries about trials.
type (
	trialStart struct {
		Rule     rules.Rule // its name identifies the trial
		Limit    int
		Duration time.Duration
	}
	trialRead struct {
		ID  string
		End bool
	}
	trialReport struct {
		Outcomes []rules.Outcome
		Matched  int64
	}
)

func startTrial(e *rules.Engine, t trialStart) (bool, error) {
	if err := e.StartTrial(t.Rule.Name, t.Rule, t.Limit, t.Duration); err != nil {
		return false, refuse("%v", err)
	}
	return true, nil
}

func readTrial(e *rules.Engine, r trialRead) (trialReport, error) {
	outcomes, matched := e.ReadTrial(r.ID, r.End)
	return trialReport{outcomes, matched}, nil
}

// TryRule runs an unsaved rule on the traffic of all nodes, or on recorded messages. It returns when it has enough inputs
// or the time is over.
func (s *Rules) TryRule(ctx context.Context, t api.RuleTrial) (api.RuleTrialResult, error) {
	r := rules.Rule{
		Name: "trial:" + rand.Text()[:8], SQL: t.Sql, Dialect: cmp.Or(conv.Deref(t.Dialect), defaultDialect), Actions: actionsFromAPI(t.Actions), KeepStrings: true,
	}
	limit, duration := cmp.Or(conv.Deref(t.Limit), 20), time.Duration(cmp.Or(conv.Deref(t.Seconds), 10))*time.Second
	out := api.RuleTrialResult{Items: []api.RuleTrialItem{}}
	if err := rules.CheckRule(r); err != nil {
		return out, invalid(err)
	}
	switch {
	case t.Since != nil:
		return s.tryOnHistory(ctx, r, streams.Selection{Since: t.Since, Until: t.Until}, limit, duration)
	case t.Until != nil:
		return out, invalid(errors.New("until needs since"))
	}
	_, err := askStartTrial.TellAll(ctx, s.cluster, trialStart{r, limit, duration + trialGrace})
	for end := time.Now().Add(duration); err == nil && len(out.Items) < limit && time.Now().Before(end); {
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(trialPoll):
			err = s.collect(ctx, trialRead{ID: r.Name}, &out)
		}
	}
	err = cmp.Or(err, s.collect(context.WithoutCancel(ctx), trialRead{r.Name, true}, &out))
	slices.SortStableFunc(out.Items, func(a, b api.RuleTrialItem) int { return a.At.Compare(b.At) })
	out.Items = out.Items[:min(len(out.Items), limit)]
	return out, err
}

// collect adds the nodes' new outcomes to a result.
func (s *Rules) collect(ctx context.Context, read trialRead, out *api.RuleTrialResult) error {
	reports, err := askReadTrial.Ask(ctx, s.cluster, "", read)
	matched := int64(0)
	for _, node := range reports {
		matched += node.Value.Matched
		for _, o := range node.Value.Outcomes {
			out.Items = append(out.Items, outcomeToAPI(node.Node, o))
		}
	}
	out.Matched = max(out.Matched, matched)
	return err
}

func outcomeToAPI(node string, o rules.Outcome) api.RuleTrialItem {
	item := api.RuleTrialItem{
		At: o.At.UTC(), Node: node, Input: o.Input, Rows: orEmpty(o.Rows), Error: conv.NonZero(o.Error),
		Warnings: orEmpty(o.Warnings), Requests: []api.RuleRequest{},
	}
	for _, r := range o.Requests {
		item.Requests = append(item.Requests, api.RuleRequest{Action: r.Action, Text: r.Text})
	}
	return item
}
