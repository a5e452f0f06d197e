package lacewing

import (
	"cmp"
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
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

// SubscribeClient implements subscribe_client.
func (h *handlers) SubscribeClient(ctx context.Context, r api.SubscribeClientRequestObject) (api.SubscribeClientResponseObject, error) {
	all := conv.Map(r.Body.Subscriptions, func(u api.NewSubscription) clients.Subscription {
		return clients.Subscription{Topic: u.Filter, QoS: u.Qos, NoLocal: u.NoLocal, RetainAsPublished: u.RetainAsPublished, RetainHandling: u.RetainHandling}
	})
	_, err := h.admin.Clients.ChangeSubscriptions(ctx, r.ClientId, all, false)
	return api.SubscribeClient204Response{}, err
}

// UnsubscribeClient implements unsubscribe_client.
func (h *handlers) UnsubscribeClient(ctx context.Context, r api.UnsubscribeClientRequestObject) (api.UnsubscribeClientResponseObject, error) {
	_, err := h.admin.Clients.ChangeSubscriptions(ctx, r.ClientId, []clients.Subscription{{Topic: r.Params.Filter}}, true)
	return api.UnsubscribeClient204Response{}, err
}
