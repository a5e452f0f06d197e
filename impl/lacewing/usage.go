package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// GetUsage implements get_usage.
func (h *handlers) GetUsage(ctx context.Context, r api.GetUsageRequestObject) (api.GetUsageResponseObject, error) {
	u, err := h.admin.Monitor.Usage(ctx, conv.Deref(r.Params.Node))
	return api.GetUsage200JSONResponse(u), err
}

// ListDelayed implements list_delayed.
func (h *handlers) ListDelayed(ctx context.Context, r api.ListDelayedRequestObject) (api.ListDelayedResponseObject, error) {
	list, err := h.admin.Delayed.ListDelayed(ctx, r.Params, false)
	return api.ListDelayed200JSONResponse(list), err
}

// ListDelayedPayloads implements list_delayed_payloads.
func (h *handlers) ListDelayedPayloads(ctx context.Context, r api.ListDelayedPayloadsRequestObject) (api.ListDelayedPayloadsResponseObject, error) {
	list, err := h.admin.Delayed.ListDelayed(ctx, api.ListDelayedParams(r.Params), true)
	return api.ListDelayedPayloads200JSONResponse(list), err
}

// DeleteDelayed implements delete_delayed.
func (h *handlers) DeleteDelayed(ctx context.Context, r api.DeleteDelayedRequestObject) (api.DeleteDelayedResponseObject, error) {
	done, err := h.admin.Delayed.DeleteDelayed(ctx, r.Params)
	return api.DeleteDelayed200JSONResponse(done), err
}
