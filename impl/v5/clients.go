package v5

import (
	"cmp"
	"context"

	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

// ListClients handles GET /clients.
func (h *Handlers) ListClients(ctx context.Context, r gen.ListClientsRequestObject) (gen.ListClientsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := emqx.Clients(ctx, h.admin, r.Params, w)
	return gen.ListClients200JSONResponse{Data: conv.Map(p.Rows, client), Meta: emqx.Meta(w, p)}, err
}

// GetClient handles GET /clients/{clientid}.
func (h *Handlers) GetClient(ctx context.Context, r gen.GetClientRequestObject) (gen.GetClientResponseObject, error) {
	e, err := h.admin.Clients.Entry(ctx, r.Clientid)
	return gen.GetClient200JSONResponse(client(e)), err
}

// KickClient handles DELETE /clients/{clientid}.
func (h *Handlers) KickClient(ctx context.Context, r gen.KickClientRequestObject) (gen.KickClientResponseObject, error) {
	return gen.KickClient204Response{}, h.admin.Clients.EndSession(ctx, r.Clientid)
}

// KickClients handles POST /clients/kickout/bulk.
func (h *Handlers) KickClients(ctx context.Context, r gen.KickClientsRequestObject) (gen.KickClientsResponseObject, error) {
	return gen.KickClients204Response{}, h.admin.Clients.EndSessions(ctx, *r.Body)
}

// ListClientSubscriptions handles GET /clients/{clientid}/subscriptions.
func (h *Handlers) ListClientSubscriptions(ctx context.Context, r gen.ListClientSubscriptionsRequestObject) (gen.ListClientSubscriptionsResponseObject, error) {
	all, err := h.admin.Clients.AllSubscriptions(ctx, r.Clientid)
	return gen.ListClientSubscriptions200JSONResponse(conv.Map(all, subscription)), err
}

// Subscribe handles POST /clients/{clientid}/subscribe/bulk.
func (h *Handlers) Subscribe(ctx context.Context, r gen.SubscribeRequestObject) (gen.SubscribeResponseObject, error) {
	all, err := h.admin.Clients.ChangeSubscriptions(ctx, r.Clientid, conv.Map(*r.Body, newSubscription), false)
	return gen.Subscribe200JSONResponse(conv.Map(all, subscription)), err
}

// SubscribeOne handles POST /clients/{clientid}/subscribe.
func (h *Handlers) SubscribeOne(ctx context.Context, r gen.SubscribeOneRequestObject) (gen.SubscribeOneResponseObject, error) {
	all, err := h.admin.Clients.ChangeSubscriptions(ctx, r.Clientid, []clients.Subscription{newSubscription(*r.Body)}, false)
	if err != nil {
		return nil, err
	}
	return gen.SubscribeOne200JSONResponse(subscription(all[0])), nil
}

func newSubscription(u gen.NewSubscription) clients.Subscription {
	return clients.Subscription{Topic: u.Topic, QoS: u.Qos, NoLocal: u.Nl == 1, RetainAsPublished: u.Rap == 1, RetainHandling: u.Rh}
}

// UnsubscribeOne handles POST /clients/{clientid}/unsubscribe.
func (h *Handlers) UnsubscribeOne(ctx context.Context, r gen.UnsubscribeOneRequestObject) (gen.UnsubscribeOneResponseObject, error) {
	_, err := h.admin.Clients.ChangeSubscriptions(ctx, r.Clientid, []clients.Subscription{{Topic: r.Body.Topic}}, true)
	return gen.UnsubscribeOne204Response{}, err
}

// Unsubscribe handles POST /clients/{clientid}/unsubscribe/bulk.
func (h *Handlers) Unsubscribe(ctx context.Context, r gen.UnsubscribeRequestObject) (gen.UnsubscribeResponseObject, error) {
	_, err := h.admin.Clients.ChangeSubscriptions(ctx, r.Clientid, conv.Map(*r.Body, func(u gen.Unsubscription) clients.Subscription {
		return clients.Subscription{Topic: u.Topic}
	}), true)
	return gen.Unsubscribe204Response{}, err
}

// ListSubscriptions handles GET /subscriptions.
func (h *Handlers) ListSubscriptions(ctx context.Context, r gen.ListSubscriptionsRequestObject) (gen.ListSubscriptionsResponseObject, error) {
	q, w := r.Params, h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.ListSubscriptions(ctx, q.Node, clients.SubscriptionFilter{
		ClientID: q.Clientid, Topic: q.Topic, ByName: true, Group: q.ShareGroup, MatchTopic: q.MatchTopic, QoS: q.Qos,
	}, w)
	return gen.ListSubscriptions200JSONResponse{Data: conv.Map(p.Rows, subscription), Meta: emqx.Meta(w, p)}, err
}

// ListTopics handles GET /topics.
func (h *Handlers) ListTopics(ctx context.Context, r gen.ListTopicsRequestObject) (gen.ListTopicsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.ListRoutes(ctx, r.Params.Node, r.Params.Topic, w)
	rows := conv.Map(p.Rows, func(r admin.Route) gen.Topic { return gen.Topic{Topic: r.Topic, Node: r.Node} })
	return gen.ListTopics200JSONResponse{Data: rows, Meta: emqx.Meta(w, p)}, err
}

func client(e clients.Entry) gen.Client {
	c, address := emqx.ConnectionOf(e)
	out := gen.Client{
		Clientid: e.ClientID, Username: e.Username, Node: e.Node, Connected: e.Connection != nil, IpAddress: address, Port: int(c.Peer.Port()),
		Listener: c.Listener, ProtoName: c.Protocol, ProtoVer: c.Version, Keepalive: c.KeepAlive, CleanStart: e.CleanStart,
		ExpiryInterval: int64(e.Expiry), IsPersistent: e.Expiry > 0, IsBridge: c.Bridge, Mountpoint: conv.NonZero(c.Mountpoint), ClientAttrs: c.Attributes,
		CreatedAt: formatTime(e.CreatedAt), ConnectedAt: formatTime(c.Since),
		SubscriptionsCnt: e.Subscriptions, SubscriptionsMax: limit(e.MaxSubscriptions), InflightCnt: e.Inflight, InflightMax: limit(e.MaxInflight),
		AwaitingRelCnt: e.AwaitingRel, AwaitingRelMax: limit(e.MaxAwaitingRel), MqueueLen: e.Queue, MqueueMax: e.MaxQueue, MqueueDropped: e.Dropped,
		RecvOct: c.Traffic.BytesReceived, RecvCnt: c.Traffic.PacketsReceived, RecvPkt: c.Traffic.PacketsReceived, RecvMsg: c.Traffic.MessagesReceived,
		SendOct: c.Traffic.BytesSent, SendCnt: c.Traffic.PacketsSent, SendPkt: c.Traffic.PacketsSent, SendMsg: c.Traffic.MessagesSent,
	}
	if !out.Connected {
		out.DisconnectedAt = formatTime(cmp.Or(e.DisconnectedAt, e.CreatedAt))
	}
	return out
}

func limit(n int) gen.Limit {
	if n == 0 {
		return "infinity"
	}
	return n
}

func subscription(u clients.Subscription) gen.Subscription {
	bit := map[bool]int{true: 1}
	return gen.Subscription{Clientid: u.ClientID, Topic: u.Topic, Qos: u.QoS, Nl: bit[u.NoLocal], Rap: bit[u.RetainAsPublished], Rh: u.RetainHandling, Node: u.Node}
}
