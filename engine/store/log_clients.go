package store

import (
	"context"
	"errors"
	"maps"
	"slices"
)

// ClientIDs returns the client IDs of the sessions in the log, including those whose start or end may not be committed.
// It reads the files while the log is in use, and keeps no messages in memory.
func (l *Log) ClientIDs(ctx context.Context) ([]string, error) {
	state, ids := l.State(), map[uint64]string{}
	var uncommitted []string
	var failed error
	err := l.each(state.Base.Index+1, func(e Entry) bool {
		if !e.IsBatch() {
			return true
		}
		b, ok := parseBatch(e)
		if !ok {
			failed = errLogRecord
			return false
		}
		var r record
		for rest := b.payload; len(rest) > 0; {
			var n int
			if n, failed = r.decode(rest); failed != nil {
				return false
			}
			rest = rest[n:]
			switch {
			case r.kind == kindSession && e.Index > state.Commit:
				uncommitted = append(uncommitted, r.storedSession().ClientID)
			case r.kind == kindSession:
				ids[r.session] = r.storedSession().ClientID
			case r.kind == kindSessionEnd && e.Index <= state.Commit:
				delete(ids, r.session)
			}
		}
		return ctx.Err() == nil
	})
	if err = errors.Join(err, failed, ctx.Err()); err != nil {
		return nil, err
	}
	return slices.AppendSeq(uncommitted, maps.Values(ids)), nil
}
