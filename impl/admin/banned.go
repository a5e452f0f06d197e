package admin

import (
	"context"
	"errors"
	"time"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Ban prevents clients from connecting. As is client_id, username or ip_address. Until is in Unix seconds, or 0 for a
// permanent ban. Disconnect applies the ban to connected clients too.
type Ban struct {
	As, Who, Reason, By, Desc string
	Until                     int64
	Disconnect                bool
}

// Bans lists the active bans, sorted by As and Who.
func (s *Service) Bans(_ context.Context, w Window) (Page[Ban], error) {
	offset, limit, err := w.span(s.maxRows())
	if err != nil {
		return Page[Ban]{}, err
	}
	rows, total := s.store.View().Bans(s.now(), offset, limit)
	return Page[Ban]{Rows: convert(rows, func(b raftstore.Ban) Ban { return Ban(b) }), Total: total, Pages: pages(total, limit)}, nil
}

// Ban adds a ban, or replaces the ban with the same As and Who. A ban that has already expired is accepted, as EMQ X
// accepts it, but it is logged and recorded in ctx for the response. Errors: BadParam, ConfigRefused.
func (s *Service) Ban(ctx context.Context, b Ban) error {
	s.auditBan(ctx, b.As, b.Who, &b)
	if err := s.store.PutBan(ctx, raftstore.Ban(b)); err != nil {
		return accessError(err)
	}
	if b.Until > 0 && b.Until <= s.now().Unix() {
		noteEnded(ctx)
		if suppressed, ok := s.expiredBans.Allow(time.Minute); ok {
			s.log.Warn("ban has already expired", "as", b.As, "who", b.Who, "until", time.Unix(b.Until, 0), "suppressed", suppressed)
		}
	}
	return nil
}

// AskEnforceRevocations makes a node catch up with the metadata and disconnect the clients whose login is revoked.
const AskEnforceRevocations Query[struct{}, struct{}] = "enforce_revocations"

// BanNow is like Ban, but rejects a ban that has expired. With b.Disconnect, it waits until the nodes have disconnected
// the matching clients, and returns the nodes that have not confirmed that. Errors: BadParam, ConfigRefused.
func (s *Service) BanNow(ctx context.Context, b Ban) (pending []string, err error) {
	if b.Until != 0 && b.Until <= s.now().Unix() {
		return nil, fail(BadParam, "the expiry time is in the past, so the ban would have no effect")
	}
	if !b.Disconnect {
		return []string{}, s.Ban(ctx, b)
	}
	if err := accessError(s.store.RequireAccessLevel()); err != nil {
		return nil, err
	}
	if err := s.Ban(ctx, b); err != nil {
		return nil, err
	}
	_, pending = confirm(ctx, s.nodes(), AskEnforceRevocations.With(struct{}{}))
	return pending, nil
}

// Unban lifts a ban. Lifting one that does not exist succeeds.
func (s *Service) Unban(ctx context.Context, as, who string) error {
	s.auditBan(ctx, as, who, nil)
	err := s.store.DeleteBan(ctx, as, who)
	if errors.Is(err, raftstore.ErrNotFound) {
		return nil
	}
	return storeError(err)
}
