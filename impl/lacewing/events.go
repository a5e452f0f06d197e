package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (h *handlers) ListEvents(ctx context.Context, r api.ListEventsRequestObject) (api.ListEventsResponseObject, error) {
	all, err := h.admin.Monitor.Events(ctx, r.Params)
	return api.ListEvents200JSONResponse(all), err
}
