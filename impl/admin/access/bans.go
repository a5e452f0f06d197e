package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Ban prevents clients from connecting. As is client_id, username or ip_address. Until is in Unix seconds, or 0 for a
// permanent ban. Disconnect applies the ban to connected clients too.
type Ban struct {
	As, Who, Reason, By, Desc string
	Until                     int64
	Disconnect                bool
	At                        int64 // when the ban began, in Unix seconds; 0 if that is unknown
}

// The values of Ban.As.
const BanClientID, BanUsername, BanIPAddress = raftstore.BanClientID, raftstore.BanUsername, raftstore.BanIPAddress

// Bans lists the active bans, sorted by As and Who.
func (s *Service) Bans(_ context.Context, w admin.Window) (admin.Page[Ban], error) {
	return admin.PageOf(s.cluster, w, func(offset, limit int) ([]Ban, int, error) {
		rows, total := s.cluster.Store.View().Bans(s.cluster.Now(), offset, limit)
		return conv.Map(rows, func(b raftstore.Ban) Ban { return Ban(b) }), total, nil
	})
}

// BansAfter returns the page of active bans that follows cursor, the number of all, and the next cursor or "". Error: BadPage.
func (s *Service) BansAfter(cursor string, limit int) (page []Ban, total int, next string, err error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return nil, 0, "", admin.Fail(admin.BadPage, "invalid cursor")
	}
	as, who, _ := strings.Cut(string(after), " ")
	view, now := s.cluster.Store.View(), s.cluster.Now()
	rows := view.BansAfter(now, as, who, limit+1)
	if len(rows) > limit {
		rows, next = rows[:limit], base64.RawURLEncoding.EncodeToString([]byte(rows[limit-1].As+" "+rows[limit-1].Who))
	}
	_, total = view.Bans(now, 0, 0)
	return conv.Map(rows, func(b raftstore.Ban) Ban { return Ban(b) }), total, next, nil
}

// ActiveBan returns a ban, and reports whether it exists and has not expired.
func (s *Service) ActiveBan(as, who string) (Ban, bool) {
	b, exists := s.cluster.Store.View().Ban(as, who)
	return Ban(b), exists && !b.Ended(s.cluster.Now())
}

// Ban adds a ban, or replaces the ban with the same As and Who. A ban that has already expired is accepted, as EMQ X
// accepts it, but it is logged and recorded in ctx for the response. Errors: BadParam, ConfigRefused.
func (s *Service) Ban(ctx context.Context, b Ban) error {
	s.auditBan(ctx, b.As, b.Who, &b)
	b.At = cmp.Or(b.At, s.cluster.Now().Unix())
	if s.cluster.Store.RequireLevel(raftstore.ListsLevel) != nil {
		b.At = 0 // an older node would drop the field
	}
	if err := s.cluster.Store.PutBan(ctx, raftstore.Ban(b)); err != nil {
		return admin.FeatureError(err)
	}
	if b.Until > 0 && b.Until <= s.cluster.Now().Unix() {
		admin.NoteEnded(ctx)
		if suppressed, ok := s.expiredBans.Allow(time.Minute); ok {
			s.cluster.Log.Warn("ban has already expired", "as", b.As, "who", b.Who, "until", time.Unix(b.Until, 0), "suppressed", suppressed)
		}
	}
	return nil
}

// askEnforceRevocations makes a node catch up with the metadata and disconnect the clients whose login is revoked.
const askEnforceRevocations admin.Query[struct{}, struct{}] = "enforce_revocations"

// askEnforceBan is askEnforceRevocations for one ban. A node that has the ban already does not ask the leader.
const askEnforceBan admin.Query[banQuery, struct{}] = "enforce_ban"

type banQuery struct {
	As, Who string
	Until   int64
}

// enforceBan answers askEnforceBan.
func (s *Service) enforceBan(ctx context.Context, q banQuery) (none struct{}, _ error) {
	b, _ := s.cluster.Store.View().Ban(q.As, q.Who)
	if known := b.Disconnect && b.Until == q.Until; !known && !s.cluster.Store.Sync(ctx) {
		return none, admin.NodeDownError(s.cluster.NodeName(), errNotCaughtUp)
	}
	return none, s.cluster.Engine.RecheckLogins(ctx)
}

// BanNow is like Ban, but rejects a ban that has expired. With b.Disconnect, it waits until the nodes have disconnected
// the matching clients, and returns the nodes that have not confirmed that. Errors: BadParam, ConfigRefused.
func (s *Service) BanNow(ctx context.Context, b Ban) (pending []string, err error) {
	if b.Until != 0 && b.Until <= s.cluster.Now().Unix() {
		return nil, admin.Fail(admin.BadParam, "the expiry time is in the past, so the ban would have no effect")
	}
	if !b.Disconnect {
		return []string{}, s.Ban(ctx, b)
	}
	if err := admin.FeatureError(s.cluster.Store.RequireAccessLevel()); err != nil {
		return nil, err
	}
	if err := s.Ban(ctx, b); err != nil {
		return nil, err
	}
	ask := askEnforceBan.With(banQuery{b.As, b.Who, b.Until})
	if s.cluster.Store.RequireLevel(raftstore.LeaseLevel) != nil {
		ask = askEnforceRevocations.With(struct{}{})
	}
	_, pending = admin.Confirm(ctx, s.cluster.Nodes(), ask)
	return pending, nil
}

// Unban lifts a ban. Lifting one that does not exist succeeds.
func (s *Service) Unban(ctx context.Context, as, who string) error {
	err := s.LiftBan(ctx, as, who)
	if _, missing := errors.AsType[*admin.MissingError](err); missing {
		return nil
	}
	return err
}

// LiftBan is like Unban for a ban that must exist. Error: *[admin.MissingError].
func (s *Service) LiftBan(ctx context.Context, as, who string) error {
	s.auditBan(ctx, as, who, nil)
	err := s.cluster.Store.DeleteBan(ctx, as, who)
	if errors.Is(err, raftstore.ErrNotFound) {
		return admin.NotFound("the %s %.100q is not banned", as, who)
	}
	return admin.StoreError(err)
}

func (s *Service) auditBan(ctx context.Context, as, who string, after *Ban) {
	describe := func(b *Ban) any {
		if b == nil {
			return nil
		}
		return struct {
			Reason string `json:"reason,omitempty"`
			By     string `json:"by,omitempty"`
			Desc   string `json:"desc,omitempty"`
			Until  int64  `json:"until"`

			Disconnect bool `json:"disconnect,omitempty"`
		}{b.Reason, b.By, b.Desc, b.Until, b.Disconnect}
	}
	var before *Ban
	if row, found := s.cluster.Store.View().Ban(as, who); found {
		before = &Ban{Reason: row.Reason, By: row.By, Desc: row.Desc, Until: row.Until, Disconnect: row.Disconnect}
	}
	audit.Target(ctx, as+" "+who)
	audit.Change(ctx, describe(before), describe(after))
}
