package lacewing

import (
	"cmp"
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (h *handlers) SearchClients(ctx context.Context, r api.SearchClientsRequestObject) (api.SearchClientsResponseObject, error) {
	found, err := h.admin.Clients.Search(ctx, r.Params)
	return api.SearchClients200JSONResponse(found), err
}

func (h *handlers) GetClient(ctx context.Context, r api.GetClientRequestObject) (api.GetClientResponseObject, error) {
	c, err := h.admin.Clients.Detail(ctx, r.ClientId)
	return api.GetClient200JSONResponse(c), err
}

func (h *handlers) ActOnClients(ctx context.Context, r api.ActOnClientsRequestObject) (api.ActOnClientsResponseObject, error) {
	done, err := h.admin.Clients.Act(ctx, *r.Body, cmp.Or(tokenOf(ctx).User, "ctl"))
	return api.ActOnClients200JSONResponse(done), err
}

func (h *handlers) GetClientQueue(ctx context.Context, r api.GetClientQueueRequestObject) (api.GetClientQueueResponseObject, error) {
	q, err := h.admin.Clients.Queue(ctx, r.ClientId, r.Params.Limit)
	return api.GetClientQueue200JSONResponse(q), err
}

func (h *handlers) SearchSubscriptions(ctx context.Context, r api.SearchSubscriptionsRequestObject) (api.SearchSubscriptionsResponseObject, error) {
	found, err := h.admin.Clients.SearchSubscriptions(ctx, r.Params)
	return api.SearchSubscriptions200JSONResponse(found), err
}

func (h *handlers) WatchClient(ctx context.Context, r api.WatchClientRequestObject) (api.WatchClientResponseObject, error) {
	seen, err := h.admin.Monitor.Packets(ctx, r.ClientId)
	return api.WatchClient200JSONResponse(seen), err
}

// PublishMessage implements publish_message.
func (h *handlers) PublishMessage(ctx context.Context, r api.PublishMessageRequestObject) (api.PublishMessageResponseObject, error) {
	m, err := h.admin.Publisher.Compose(*r.Body)
	if err != nil {
		return nil, err
	}
	sent := h.admin.Publisher.Send(ctx, m)[0]
	return api.PublishMessage200JSONResponse{Matched: sent.Matched}, sent.Err
}
