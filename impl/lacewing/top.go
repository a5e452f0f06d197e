package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (h *handlers) ListTroubles(ctx context.Context, _ api.ListTroublesRequestObject) (api.ListTroublesResponseObject, error) {
	all, err := h.admin.Monitor.Troubles(ctx)
	return api.ListTroubles200JSONResponse(all), err
}

func (h *handlers) TopClients(ctx context.Context, r api.TopClientsRequestObject) (api.TopClientsResponseObject, error) {
	top, err := h.admin.Monitor.TopClients(ctx, r.Params)
	return api.TopClients200JSONResponse(top), err
}

func (h *handlers) TopTopics(ctx context.Context, r api.TopTopicsRequestObject) (api.TopTopicsResponseObject, error) {
	top, err := h.admin.Monitor.TopTopics(ctx, r.Params)
	return api.TopTopics200JSONResponse(top), err
}

func (h *handlers) ListGroups(ctx context.Context, r api.ListGroupsRequestObject) (api.ListGroupsResponseObject, error) {
	all, err := h.admin.Monitor.Groups(ctx, r.Params)
	return api.ListGroups200JSONResponse(all), err
}

func (h *handlers) BrowseTopics(ctx context.Context, r api.BrowseTopicsRequestObject) (api.BrowseTopicsResponseObject, error) {
	page, err := h.admin.Monitor.Topics(ctx, r.Params)
	return api.BrowseTopics200JSONResponse(page), err
}
