package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Bans manages the bans of clients, users and addresses. It is safe for concurrent use.
type Bans struct {
	cluster *admin.Cluster
	expired loglimit.Limiter // warnings about bans that have already expired
}

// NewBans returns the bans of a cluster.
func NewBans(c *admin.Cluster) *Bans { return &Bans{cluster: c} }

// Ban prevents clients from connecting. As is client_id, username or ip_address. Until is in Unix seconds, or 0 for a
// permanent ban. Disconnect applies the ban to connected clients too.
type Ban struct {
	As, Who, Reason, By, Desc string
	Until                     int64
	Disconnect                bool
	At                        int64 // when the ban began, in Unix seconds; 0 if that is unknown
	DropsWill                 bool  // the wills of the matching clients are not published
}

func banOf(b raftstore.Ban) Ban {
	return Ban{As: b.As, Who: b.Who, Reason: b.Reason, By: b.By, Desc: b.Desc, Until: b.Until, Disconnect: b.Disconnect, At: b.At, DropsWill: b.DropsWill}
}

// The values of Ban.As.
const BanClientID, BanUsername, BanIPAddress = raftstore.BanClientID, raftstore.BanUsername, raftstore.BanIPAddress

// Bans lists the active bans, sorted by As and Who.
func (s *Bans) Bans(_ context.Context, w admin.Window) (admin.Page[Ban], error) {
	return admin.PageOf(s.cluster, w, func(offset, limit int) ([]Ban, int, error) {
		rows, total := s.cluster.Store.View().Bans(s.cluster.Now(), offset, limit)
		return conv.Map(rows, banOf), total, nil
	})
}

// BanFilter selects the bans that match all of its fields that are set.
type BanFilter struct {
	As, Who string
	Search  string // text that Who, Reason or By contains, ignoring case, or an address that the ban covers
	Address string // an IP address that the ban covers
}

// BansAfter returns the page of matching active bans that follows cursor, the number of all that match, and the next cursor or "".
// Errors: BadPage, BadParam.
func (s *Bans) BansAfter(f BanFilter, cursor string, limit int) (page []Ban, total int, next string, err error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return nil, 0, "", admin.Fail(admin.BadPage, "invalid cursor")
	}
	if _, err := netip.ParseAddr(f.Address); err != nil && f.Address != "" {
		return nil, 0, "", admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not an IP address", f.Address))
	}
	as, who, _ := strings.Cut(string(after), " ")
	view, now := s.cluster.Store.View(), s.cluster.Now()
	var rows []raftstore.Ban
	if f == (BanFilter{}) {
		rows = view.BansAfter(now, as, who, limit+1)
		_, total = view.Bans(now, 0, 0)
	} else {
		f.each(view, now, func(b raftstore.Ban) {
			if total++; len(rows) <= limit && cmp.Or(cmp.Compare(b.As, as), cmp.Compare(b.Who, who)) > 0 {
				rows = append(rows, b)
			}
		})
	}
	if len(rows) > limit {
		rows, next = rows[:limit], base64.RawURLEncoding.EncodeToString([]byte(rows[limit-1].As+" "+rows[limit-1].Who))
	}
	return conv.Map(rows, banOf), total, next, nil
}

// each calls visit for the matching active bans, sorted by As and Who. With Who, it reads no other bans.
func (f BanFilter) each(view raftstore.View, now time.Time, visit func(raftstore.Ban)) {
	search := strings.ToLower(f.Search)
	contains := func(text string) bool { return strings.Contains(strings.ToLower(text), search) }
	searched, _ := netip.ParseAddr(f.Search) // no range contains an invalid one
	wanted, _ := netip.ParseAddr(f.Address)
	covers := func(b raftstore.Ban, address netip.Addr) bool {
		if !address.IsValid() || b.As != BanIPAddress {
			return false
		}
		address = address.Unmap().WithZone("")
		banned, _ := netip.ParsePrefix(b.Who)
		return banned.Contains(address) || b.Who == address.String()
	}
	check := func(b raftstore.Ban) {
		isFound := search == "" || contains(b.Who) || contains(b.Reason) || contains(b.By) || covers(b, searched)
		if isFound && !b.Ended(now) && (f.Address == "" || covers(b, wanted)) {
			visit(b)
		}
	}
	for _, as := range []string{BanClientID, BanIPAddress, BanUsername} {
		if f.As != "" && f.As != as || f.Address != "" && as != BanIPAddress {
			continue
		}
		if f.Who == "" {
			view.EachBan(as, check)
		} else if b, exists := view.Ban(as, f.Who); exists {
			check(b)
		}
	}
}

// ActiveBan returns a ban, and reports whether it exists and has not expired.
func (s *Bans) ActiveBan(as, who string) (Ban, bool) {
	b, exists := s.cluster.Store.View().Ban(as, who)
	return banOf(b), exists && !b.Ended(s.cluster.Now())
}

// Ban adds a ban, or replaces the ban with the same As and Who. A ban that has already expired is accepted, as EMQ X
// accepts it, but it is logged and recorded in ctx for the response. Errors: BadParam, Conflict.
func (s *Bans) Ban(ctx context.Context, b Ban) error {
	return admin.FeatureError(s.putBan(ctx, b))
}

func (s *Bans) putBan(ctx context.Context, b Ban) error {
	s.auditBan(ctx, b.As, b.Who, &b)
	b.At = cmp.Or(b.At, s.cluster.Now().Unix())
	row := raftstore.Ban{
		As: b.As, Who: b.Who, Reason: b.Reason, By: b.By, Desc: b.Desc, Until: b.Until, Disconnect: b.Disconnect, At: b.At,
		DropsWill: b.DropsWill, Stored: s.cluster.Now().UnixNano(),
	}
	if old, _ := s.cluster.Store.View().Ban(b.As, b.Who); old.Stored != 0 && !old.Ended(s.cluster.Now()) {
		row.Stored = old.Stored // a node that is behind may see only the new version
	}
	if err := s.cluster.Store.PutBan(ctx, row); err != nil {
		return err
	}
	if b.Until > 0 && b.Until <= s.cluster.Now().Unix() {
		admin.NoteEnded(ctx)
		if suppressed, ok := s.expired.Allow(time.Minute); ok {
			s.cluster.Log.Warn("ban has already expired", "as", b.As, "who", b.Who, "until", time.Unix(b.Until, 0), "suppressed", suppressed)
		}
	}
	return nil
}

// BanNow is like Ban, but rejects a ban that has expired. Errors: BadParam, Conflict.
func (s *Bans) BanNow(ctx context.Context, b Ban) error {
	if b.Until != 0 && b.Until <= s.cluster.Now().Unix() {
		return errBanInThePast()
	}
	return s.Ban(ctx, b)
}

func errBanInThePast() error {
	return admin.Fail(admin.BadParam, "the expiry time is in the past, so the ban would have no effect")
}

// AddBan is like [Bans.BanNow], but keeps a ban that lasts longer than b, and reports that. Clients are still disconnected if b asks for it.
func (s *Bans) AddBan(ctx context.Context, b Ban) (keptLonger bool, err error) {
	if b.Until == 0 { // no ban is longer, so the round trips for reading the present one are saved
		return false, s.Ban(ctx, b)
	}
	if b.Until <= s.cluster.Now().Unix() {
		return false, errBanInThePast()
	}
	lookup := func(v raftstore.View, who string) (raftstore.Ban, bool) { return v.Ban(b.As, who) }
	err = raftstore.Update(ctx, s.cluster.Store, raftstore.Row(lookup, b.Who), func(ctx context.Context, old *raftstore.Ban) error {
		next := b
		if keptLonger = old != nil && (old.Until == 0 || old.Until > b.Until); keptLonger {
			next = banOf(*old)
			next.Disconnect = old.Disconnect || b.Disconnect
		}
		return s.putBan(ctx, next)
	})
	if err == nil && keptLonger {
		admin.Warn(ctx, "the %s %.100q already has a longer ban, which stays in effect; to shorten it, lift it first", b.As, b.Who)
	}
	return keptLonger, admin.FeatureError(err)
}

// Unban lifts a ban. Lifting one that does not exist succeeds.
func (s *Bans) Unban(ctx context.Context, as, who string) error {
	err := s.LiftBan(ctx, as, who)
	if _, missing := errors.AsType[*admin.MissingError](err); missing {
		return nil
	}
	return err
}

// LiftBan is like Unban for a ban that must exist. Error: *[admin.MissingError].
func (s *Bans) LiftBan(ctx context.Context, as, who string) error {
	s.auditBan(ctx, as, who, nil)
	err := s.cluster.Store.DeleteBan(ctx, as, who)
	if errors.Is(err, raftstore.ErrNotFound) {
		return admin.NotFound("the %s %.100q is not banned", as, who)
	}
	return admin.StoreError(err)
}

func (s *Bans) auditBan(ctx context.Context, as, who string, after *Ban) {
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
