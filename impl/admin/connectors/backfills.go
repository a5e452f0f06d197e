package connectors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/streams"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// Backfills runs rules on recorded messages.
type Backfills struct{ rules *Rules }

// NewBackfills returns the service for the backfills of the given rules.
func NewBackfills(r *Rules) Backfills { return Backfills{r} }

// storedBackfill is a backfill together with the place where it is stored.
type storedBackfill struct {
	rules.Backfill
	stream, rule, bookmark string
}

// backfills returns the backfills of all reachable streams, and whether all streams were reachable.
func (s Backfills) backfills(ctx context.Context) (all []storedBackfill, complete bool) {
	existing, err := s.rules.streams.Existing(ctx)
	for _, info := range existing {
		all = append(all, backfillsOf(info)...)
	}
	return all, err == nil
}

func backfillsOf(info engine.StreamInfo) (all []storedBackfill) {
	for key, bookmark := range info.Bookmarks {
		if rule, ours := strings.CutPrefix(key, rules.BackfillPrefix); ours {
			all = append(all, storedBackfill{rules.ParseBackfill(bookmark), info.Name, rule, bookmark})
		}
	}
	return all
}

// findBackfill returns the backfill of a rule.
func (s Backfills) findBackfill(ctx context.Context, name string) (storedBackfill, error) {
	all, complete := s.backfills(ctx)
	if i := slices.IndexFunc(all, func(b storedBackfill) bool { return b.rule == name }); i >= 0 {
		return all[i], nil
	}
	if !complete {
		return storedBackfill{}, admin.Fail(admin.NodeDown, "cannot look up the backfill of rule "+name+" while a node is down; try again")
	}
	return storedBackfill{}, notFound("a backfill of rule " + name)
}

func (s Backfills) deleteBackfill(ctx context.Context, b storedBackfill) error {
	return s.rules.cluster.Engine.Streams().SetBookmark(ctx, b.stream, rules.BackfillPrefix+b.rule, b.bookmark, "")
}

// StartBackfill starts to run the sink actions of a rule on the recorded messages of a period.
func (s Backfills) StartBackfill(ctx context.Context, name string, period api.BackfillPeriod) (out api.Backfill, err error) {
	audit.Target(ctx, "rule "+name)
	e, err := s.rules.current(ctx)
	if err != nil {
		return out, err
	}
	r, exists := e.Rule(name)
	switch {
	case !exists:
		return out, notFound("rule " + name)
	case r.Disabled:
		return out, refuse("rule %s is disabled: enable it first", name)
	case r.Problem != "":
		return out, refuse("%s", r.Problem)
	case len(r.Sinks()) == 0:
		return out, refuse("rule %s has no sink action, and a backfill skips all other actions", name)
	}
	if period.Until.IsZero() {
		if period.Until, err = defaultUntil(r.Rule, period.Since); err != nil {
			return out, err
		}
	}
	q, err := streams.Selection{Since: &period.Since, Until: &period.Until}.Query()
	if err != nil {
		return out, err
	}
	stream, _, err := s.rules.streamOf(r.Rule)
	if err != nil {
		return out, err
	}
	info, err := s.rules.cluster.Engine.Streams().Info(ctx, stream)
	if err != nil {
		return out, streams.Translate(stream, err)
	}

	// An earlier version of the rule may have read another stream. If that one is unreachable, its backfill fails by itself.
	errRunning := admin.Refuse(admin.AlreadyRunning, "rule %s already has a running backfill: wait for it, or cancel it", name)
	earlier, _ := s.backfills(ctx)
	if slices.ContainsFunc(earlier, func(b storedBackfill) bool { return b.rule == name && b.State == rules.BackfillRunning }) {
		return out, errRunning
	}
	for _, b := range earlier {
		if b.rule == name && b.stream != stream && conv.Deref(period.Offset) > 0 && uint64(*period.Offset) == b.Offset {
			return out, refuse("offset %d belongs to stream %s, but rule %s now reads stream %s: start a new backfill", b.Offset, b.stream, name, stream)
		}
		// A stream has room for a limited number of bookmarks, so those of deleted rules are removed too.
		if _, exists := e.Rule(b.rule); b.rule == name && b.stream != stream || !exists && b.stream == stream && b.State != rules.BackfillRunning {
			if err := s.deleteBackfill(ctx, b); err != nil && !errors.Is(err, engine.ErrBookmarkChanged) {
				return out, streams.Translate(b.stream, err)
			}
		}
	}
	key, b := rules.BackfillPrefix+name, rules.NewBackfill(r.Rule, info, q.Since, q.Until)
	b.Offset = uint64(conv.Deref(period.Offset))
	if bookmark := info.Bookmarks[key]; bookmark != "" {
		old := rules.ParseBackfill(bookmark)
		if old.State == rules.BackfillRunning {
			return out, errRunning
		}
		b = b.Resuming(old)
	}
	if err = s.rules.cluster.Engine.Streams().SetBookmark(ctx, stream, key, info.Bookmarks[key], b.Bookmark()); errors.Is(err, engine.ErrBookmarkChanged) {
		return out, errRunning
	}
	return backfillToAPI(stream, b), streams.Translate(stream, err)
}

// defaultUntil returns the end of a backfill that repeats none of the rule's live rows.
func defaultUntil(r rules.Rule, since time.Time) (time.Time, error) {
	switch {
	case r.Created.IsZero():
		return time.Time{}, invalid(fmt.Errorf("the creation of rule %s is not recorded, so the backfill needs until: end it where the rule's live rows begin, or those are written twice", r.Name))
	case !since.Before(r.Created):
		return time.Time{}, invalid(fmt.Errorf("rule %s was created at %s, so it has already run on this period: to write those rows again, set until", r.Name, r.Created.Format(time.RFC3339)))
	}
	return r.Created, nil
}

// Backfill returns the latest backfill of a rule.
func (s Backfills) Backfill(ctx context.Context, name string) (api.Backfill, error) {
	b, err := s.findBackfill(ctx, name)
	return backfillToAPI(b.stream, b.Backfill), err
}

// CancelBackfill stops the running backfill of a rule at its position, or forgets one that has ended.
func (s Backfills) CancelBackfill(ctx context.Context, name string) error {
	audit.Target(ctx, "rule "+name)
	for wasRunning := false; ; {
		b, err := s.findBackfill(ctx, name)
		if err != nil {
			return err
		}
		switch {
		case b.State == rules.BackfillRunning:
			wasRunning = true
			audit.Change(ctx, backfillToAPI(b.stream, b.Backfill), backfillToAPI(b.stream, b.Canceled()))
			err = s.rules.cluster.Engine.Streams().SetBookmark(ctx, b.stream, rules.BackfillPrefix+name, b.bookmark, b.Canceled().Bookmark())
		case !wasRunning:
			audit.Change(ctx, backfillToAPI(b.stream, b.Backfill), nil)
			err = s.deleteBackfill(ctx, b)
		}
		if !errors.Is(err, engine.ErrBookmarkChanged) || ctx.Err() != nil { // each step changes the bookmark
			return streams.Translate(b.stream, err)
		}
	}
}

func backfillToAPI(stream string, b rules.Backfill) api.Backfill {
	return api.Backfill{
		State: api.BackfillState(b.State), Stream: stream, Since: b.Since, Until: b.Until, Offset: int64(b.Offset), Reached: conv.NonZero(b.Reached),
		Matched: b.Matched, Failed: b.Failed, Rows: b.Rows, Paused: conv.NonZero(b.Paused), Error: conv.NonZero(b.Error),
		LastFailure: conv.NonZero(b.LastFailure),
	}
}
