package lacewing

import (
	"context"
	"fmt"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// ListEvents implements list_events.
func (h *handlers) ListEvents(ctx context.Context, r api.ListEventsRequestObject) (api.ListEventsResponseObject, error) {
	page, err := pageOfEvents(r.Params, func(p api.ListEventsParams) (api.Events, error) { return h.admin.Events.List(ctx, p) })
	return api.ListEvents200JSONResponse(page), err
}

// pageOfEvents builds a page from a list that can only be limited and cut at a time, which nodes of all releases can do.
// Several events can have the same time, so a cursor has the time of the last event, and how many of that time were returned.
func pageOfEvents(p api.ListEventsParams, list func(api.ListEventsParams) (api.Events, error)) (api.Events, error) {
	var at int64
	var seen int
	if p.Cursor != nil && *p.Cursor != "" {
		if _, err := fmt.Sscanf(*p.Cursor, "%d.%d", &at, &seen); err != nil || seen < 0 || seen > admin.MaxRowLimit {
			return api.Events{}, admin.Fail(admin.BadPage, "invalid cursor")
		}
		p.Before = new(time.Unix(0, at).Add(1))
	}
	limit := admin.RowLimit(p.Limit, 50)
	asked := min(seen+limit+1, admin.MaxRowLimit)
	p.Cursor, p.Limit = nil, &asked
	out, err := list(p)
	if err != nil {
		return out, err
	}
	all, first := out.Items, 0
	for first < min(seen, len(all)) && all[first].At.UnixNano() == at {
		first++
	}
	end := min(first+limit, len(all))
	out.Items = all[first:end]
	if end == len(all) && len(all) < asked {
		return out, nil
	}
	at, seen = all[end-1].At.UnixNano(), 0
	for _, e := range all[:end] {
		if e.At.UnixNano() == at {
			seen++
		}
	}
	if seen == admin.MaxRowLimit { // further events of this time cannot be reached
		at, seen = at-1, 0
	}
	out.Next = fmt.Sprintf("%d.%d", at, seen)
	return out, nil
}
