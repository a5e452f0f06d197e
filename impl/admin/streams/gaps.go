package streams

import (
	"context"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// selectGaps returns those of a stream's gaps that can concern the period of q. removed is the highest offset that the stream has removed.
// A gap has no time, so it counts unless a message lies between it and the period.
func (s *Service) selectGaps(ctx context.Context, name string, q engine.StreamQuery, gaps []uint64, removed uint64) ([]uint64, error) {
	var err error
	// find returns the offset of the first message of a query, or 0.
	find := func(q engine.StreamQuery) uint64 {
		q.Limit, q.MaxPayload = 1, 1
		for b := (engine.StreamBatch{}); !b.End && err == nil; {
			if b, err = s.read(ctx, name, &q); len(b.Messages) > 0 {
				return b.Messages[0].Offset
			}
		}
		return 0
	}
	if len(gaps) > 0 && gaps[0] <= removed { // only damage leaves messages before that offset
		oldest := find(engine.StreamQuery{})
		gaps = slices.DeleteFunc(gaps, func(at uint64) bool { return at <= removed && (oldest == 0 || at < oldest) })
	}
	if len(gaps) > 0 && !q.Since.IsZero() {
		before := find(engine.StreamQuery{To: find(engine.StreamQuery{Since: q.Since}), Backward: true})
		gaps = slices.DeleteFunc(gaps, func(at uint64) bool { return at <= before })
	}
	if len(gaps) > 0 && !q.Until.IsZero() {
		after := find(engine.StreamQuery{From: find(engine.StreamQuery{Until: q.Until, Backward: true}) + 1})
		gaps = slices.DeleteFunc(gaps, func(at uint64) bool { return after > 0 && at > after })
	}
	return gaps, err
}
