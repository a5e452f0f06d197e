package connectors

import (
	"context"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// This file runs rules on the messages of streams.

// streamOf returns the stream that has recorded the inputs of a valid rule, and the rule's topic filters.
func (s *Rules) streamOf(r rules.Rule) (stream string, filters []string, err error) {
	if filters = r.Filters(); len(filters) == 0 {
		return "", nil, refuse("the FROM clause has only events, and streams record only messages")
	}
	stream, ok := s.streams.Covering(filters...)
	if !ok {
		return "", nil, refuse("no single stream records all of %s; see lacewing ctl streams list", strings.Join(filters, ", "))
	}
	return stream, filters, nil
}

// tryOnHistory runs a valid rule on the first recorded messages of a period.
func (s *Rules) tryOnHistory(ctx context.Context, r rules.Rule, period streams.Selection, limit int, duration time.Duration) (api.RuleTrialResult, error) {
	out := api.RuleTrialResult{Items: []api.RuleTrialItem{}}
	e, err := s.engine()
	if err != nil {
		return out, err
	}
	try, err := e.Rehearse(r)
	if err != nil {
		return out, invalid(err)
	}
	var stream string
	if stream, period.Filters, err = s.streamOf(r); err != nil {
		return out, err
	}
	audit.Target(ctx, "stream "+stream)
	end, late := time.Now().Add(duration), false
	complete, err := s.streams.Search(ctx, stream, period, duration, func(m *engine.StreamMessage, place Place) bool {
		if late = time.Now().After(end); !late { // a statement can take seconds
			out.Items = append(out.Items, outcomeToAPI(s.cluster.NodeName(), try(&m.Message, place)))
		}
		return !late && len(out.Items) < limit
	})
	out.Matched, out.Truncated = int64(len(out.Items)), new(late || !complete)
	return out, err
}
