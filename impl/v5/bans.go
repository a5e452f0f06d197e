package v5

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

var banKinds = map[string]string{
	"clientid": access.BanClientID, "username": access.BanUsername, "peerhost": access.BanIPAddress, "peerhost_net": access.BanIPAddress,
}

// banKind returns the name of a ban's type in this API.
func banKind(b access.Ban) string {
	switch {
	case b.As == access.BanClientID:
		return "clientid"
	case b.As == access.BanUsername:
		return "username"
	case strings.Contains(b.Who, "/"):
		return "peerhost_net"
	}
	return "peerhost"
}

// lastSecond is the end of the year 9999, after which RFC 3339 cannot express a time.
const lastSecond = 253402300799 - 86400

func banToAPI(b access.Ban) gen.Ban {
	format := func(seconds int64) string {
		return time.Unix(min(seconds, lastSecond), 0).Format("2006-01-02T15:04:05-07:00")
	}
	out := gen.Ban{As: banKind(b), Who: b.Who, By: b.By, Reason: b.Reason, At: format(b.At), Until: "infinity"}
	if b.Until != 0 {
		out.Until = format(b.Until)
	}
	return out
}

// parseMoment returns a time of a request in Unix seconds, or 0 if it is absent or infinity.
func parseMoment(name string, m gen.Moment) (int64, error) {
	text, isText := m.(string)
	seconds, isNumber := m.(float64)
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		seconds, isNumber = float64(t.Unix()), true
	} else if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		seconds, isNumber = float64(n), true
	}
	switch {
	case m == nil, isText && (text == "" || text == "infinity"):
		return 0, nil
	case !isNumber || seconds > lastSecond:
		return 0, invalid(name + " must be a time in RFC 3339 or in Unix seconds")
	}
	return int64(max(seconds, 1)), nil
}

// ListBans handles GET /banned.
func (h *Handlers) ListBans(ctx context.Context, r gen.ListBansRequestObject) (gen.ListBansResponseObject, error) {
	q, w := r.Params, h.window(r.Params.Page, r.Params.Limit)
	found, filters := []access.Ban{}, 0
	for as, who := range map[string]string{"clientid": q.Clientid, "username": q.Username, "peerhost": q.Peerhost} {
		if who == "" {
			continue
		}
		filters++
		if b, active := h.admin.Bans.ActiveBan(banKinds[as], who); active {
			found = append(found, b)
		}
	}
	p, err := emqx.PageOf(h.admin.Cluster, w, found)
	switch filters {
	case 0:
		p, err = h.admin.Bans.Bans(ctx, w)
	case 2, 3:
		err = invalid("give only one of clientid, username and peerhost")
	}
	return gen.ListBans200JSONResponse{Data: conv.Map(p.Rows, banToAPI), Meta: emqx.Meta(w, p)}, err
}

// CreateBan handles POST /banned.
func (h *Handlers) CreateBan(ctx context.Context, r gen.CreateBanRequestObject) (gen.CreateBanResponseObject, error) {
	in := r.Body
	at, atErr := parseMoment("at", in.At)
	until, untilErr := parseMoment("until", in.Until)
	if err := cmp.Or(atErr, untilErr); err != nil {
		return nil, err
	}
	b := access.Ban{
		As: banKinds[in.As], Who: in.Who, By: cmp.Or(in.By, "mgmt_api"), Reason: in.Reason, Until: until, Disconnect: in.As == "clientid",
		At: cmp.Or(at, h.admin.Cluster.Now().Unix()), DropsWill: true,
	}
	if _, active := h.admin.Bans.ActiveBan(b.As, b.Who); active {
		return gen.CreateBan400JSONResponse{Code: alreadyExists, Message: fmt.Sprintf("%s %.100q is already banned", in.As, in.Who)}, nil
	}
	return gen.CreateBan200JSONResponse(banToAPI(b)), h.admin.Bans.BanNow(ctx, b)
}

// DeleteBan handles DELETE /banned/{as}/{who}.
func (h *Handlers) DeleteBan(ctx context.Context, r gen.DeleteBanRequestObject) (gen.DeleteBanResponseObject, error) {
	if _, active := h.admin.Bans.ActiveBan(banKinds[r.As], r.Who); !active {
		return nil, admin.NotFound("%s %.100q is not banned", r.As, r.Who)
	}
	return gen.DeleteBan204Response{}, h.admin.Bans.Unban(ctx, banKinds[r.As], r.Who)
}
