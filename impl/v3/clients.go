package v3

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListConnections handles GET connections/.
func (h *Handlers) ListConnections(ctx context.Context, r gen.ListConnectionsRequestObject) (gen.ListConnectionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Clients(ctx, "", w)
	return gen.ListConnections200JSONResponse{Items: conv.Map(p.Rows, connection), Meta: meta(w, p)}, err
}

// ListNodeConnections handles GET nodes/{node}/connections/.
func (h *Handlers) ListNodeConnections(ctx context.Context, r gen.ListNodeConnectionsRequestObject) (gen.ListNodeConnectionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Clients(ctx, r.Node, w)
	return gen.ListNodeConnections200JSONResponse{Items: conv.Map(p.Rows, connection), Meta: meta(w, p)}, err
}

// LookupConnections handles GET connections/{id}.
func (h *Handlers) LookupConnections(ctx context.Context, r gen.LookupConnectionsRequestObject) (gen.LookupConnectionsResponseObject, error) {
	list, err := h.admin.Clients.Client(ctx, "", r.Clientid)
	return gen.LookupConnections200JSONResponse(conv.Map(list, connection)), err
}

// LookupNodeConnections handles GET nodes/{node}/connections/{id}.
func (h *Handlers) LookupNodeConnections(ctx context.Context, r gen.LookupNodeConnectionsRequestObject) (gen.LookupNodeConnectionsResponseObject, error) {
	list, err := h.admin.Clients.Client(ctx, r.Node, r.Clientid)
	return gen.LookupNodeConnections200JSONResponse(conv.Map(list, connection)), err
}

// KickoutConnection handles DELETE connections/{id}.
func (h *Handlers) KickoutConnection(ctx context.Context, r gen.KickoutConnectionRequestObject) (gen.KickoutConnectionResponseObject, error) {
	return gen.KickoutConnection200JSONResponse(ok), h.admin.Clients.Kick(ctx, r.Clientid)
}

// CleanAclCache handles DELETE connections/{id}/acl/{topic}.
func (h *Handlers) CleanAclCache(ctx context.Context, r gen.CleanAclCacheRequestObject) (gen.CleanAclCacheResponseObject, error) {
	return gen.CleanAclCache200JSONResponse(ok), h.admin.Clients.CleanACL(ctx, r.Clientid, r.Topic)
}

// ListSessions handles GET sessions/.
func (h *Handlers) ListSessions(ctx context.Context, r gen.ListSessionsRequestObject) (gen.ListSessionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Sessions(ctx, "", w)
	return gen.ListSessions200JSONResponse{Items: conv.Map(p.Rows, session), Meta: meta(w, p)}, err
}

// LookupSession handles GET sessions/{id}.
func (h *Handlers) LookupSession(ctx context.Context, r gen.LookupSessionRequestObject) (gen.LookupSessionResponseObject, error) {
	list, err := h.admin.Clients.Session(ctx, "", r.Clientid)
	return gen.LookupSession200JSONResponse(conv.Map(list, session)), err
}

// ListNodeSessions handles GET nodes/{node}/sessions/.
func (h *Handlers) ListNodeSessions(ctx context.Context, r gen.ListNodeSessionsRequestObject) (gen.ListNodeSessionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Sessions(ctx, r.Node, w)
	return gen.ListNodeSessions200JSONResponse{Items: conv.Map(p.Rows, session), Meta: meta(w, p)}, err
}

// LookupNodeSession handles GET nodes/{node}/sessions/{id}.
func (h *Handlers) LookupNodeSession(ctx context.Context, r gen.LookupNodeSessionRequestObject) (gen.LookupNodeSessionResponseObject, error) {
	list, err := h.admin.Clients.Session(ctx, r.Node, r.Clientid)
	return gen.LookupNodeSession200JSONResponse(conv.Map(list, session)), err
}

// ListSubscriptions handles GET subscriptions/.
func (h *Handlers) ListSubscriptions(ctx context.Context, r gen.ListSubscriptionsRequestObject) (gen.ListSubscriptionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Subscriptions(ctx, "", w)
	return gen.ListSubscriptions200JSONResponse{Items: conv.Map(p.Rows, subscription), Meta: meta(w, p)}, err
}

// LookupClientSubscriptions handles GET subscriptions/{id}.
func (h *Handlers) LookupClientSubscriptions(ctx context.Context, r gen.LookupClientSubscriptionsRequestObject) (gen.LookupClientSubscriptionsResponseObject, error) {
	list, err := h.admin.Clients.SubscriptionsOf(ctx, "", r.Clientid)
	return gen.LookupClientSubscriptions200JSONResponse(conv.Map(list, subscription)), err
}

// ListNodeSubscriptions handles GET nodes/{node}/subscriptions/.
func (h *Handlers) ListNodeSubscriptions(ctx context.Context, r gen.ListNodeSubscriptionsRequestObject) (gen.ListNodeSubscriptionsResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Subscriptions(ctx, r.Node, w)
	return gen.ListNodeSubscriptions200JSONResponse{Items: conv.Map(p.Rows, subscription), Meta: meta(w, p)}, err
}

// LookupClientSubscriptionsWithNode handles GET nodes/{node}/subscriptions/{id}.
func (h *Handlers) LookupClientSubscriptionsWithNode(ctx context.Context, r gen.LookupClientSubscriptionsWithNodeRequestObject) (gen.LookupClientSubscriptionsWithNodeResponseObject, error) {
	list, err := h.admin.Clients.SubscriptionsOf(ctx, r.Node, r.Clientid)
	return gen.LookupClientSubscriptionsWithNode200JSONResponse(conv.Map(list, subscription)), err
}

// ListRoutes handles GET routes/. The EMQ documentation mistakenly shows the node list for this operation.
func (h *Handlers) ListRoutes(ctx context.Context, r gen.ListRoutesRequestObject) (gen.ListRoutesResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Clients.Routes(ctx, w)
	return gen.ListRoutes200JSONResponse{Items: conv.Map(p.Rows, route), Meta: meta(w, p)}, err
}

// LookupRoutes handles GET routes/{topic}.
func (h *Handlers) LookupRoutes(ctx context.Context, r gen.LookupRoutesRequestObject) (gen.LookupRoutesResponseObject, error) {
	list, err := h.admin.Clients.RoutesOf(ctx, r.Topic)
	return gen.LookupRoutes200JSONResponse(conv.Map(list, route)), err
}

// MqttPublish handles POST mqtt/publish.
func (h *Handlers) MqttPublish(ctx context.Context, r gen.MqttPublishRequestObject) (gen.MqttPublishResponseObject, error) {
	err := h.admin.Publisher.SendToEach(ctx, lacewing.NewMessage{
		Payload: conv.Deref(r.Body.Payload), Qos: int(conv.Deref(r.Body.Qos)), Retain: conv.Deref(r.Body.Retain), From: conv.Deref(r.Body.ClientId),
	}, topics(r.Body.Topic, r.Body.Topics)...)
	return gen.MqttPublish200JSONResponse{}, err
}

// MqttSubscribe handles POST mqtt/subscribe.
func (h *Handlers) MqttSubscribe(ctx context.Context, r gen.MqttSubscribeRequestObject) (gen.MqttSubscribeResponseObject, error) {
	err := h.admin.Clients.Subscribe(ctx, clients.SubscribeRequest{
		ClientID: r.Body.ClientId, Topics: topics(r.Body.Topic, r.Body.Topics), QoS: byte(conv.Or(r.Body.Qos, 0)),
	})
	return gen.MqttSubscribe200JSONResponse{}, err
}

// MqttUnsubscribe handles POST mqtt/unsubscribe.
func (h *Handlers) MqttUnsubscribe(ctx context.Context, r gen.MqttUnsubscribeRequestObject) (gen.MqttUnsubscribeResponseObject, error) {
	err := h.admin.Clients.Unsubscribe(ctx, clients.UnsubscribeRequest{ClientID: r.Body.ClientId, Topics: []string{r.Body.Topic}})
	return gen.MqttUnsubscribe200JSONResponse{}, err
}

func connection(c admin.Client) gen.ConnectionRow {
	row := gen.ConnectionRow{
		ClientId: c.ID, Username: c.Username, Ipaddress: c.Peer.Addr().Unmap().String(), Port: int(c.Peer.Port()),
		CleanStart: c.CleanStart, ProtoName: c.Protocol, ProtoVer: c.Version, Keepalive: c.KeepAlive,
		ConnectedAt: admin.FormatTime(c.ConnectedAt), Node: c.Node, Zone: c.Zone, Mountpoint: admin.OrUndefined(c.Mountpoint),
		IsSuper: c.Superuser, IsBridge: c.Bridge, Peercert: "nossl", WillTopic: admin.OrUndefined(c.WillTopic),
	}
	if c.PeerCert != "" {
		row.Peercert = c.PeerCert
	}
	if t := c.Traffic; t != nil {
		row.RecvOct, row.RecvCnt, row.RecvPkt, row.RecvMsg = &t.BytesReceived, &t.PacketsReceived, &t.PacketsReceived, &t.MessagesReceived
		row.SendOct, row.SendCnt, row.SendPkt, row.SendMsg = &t.BytesSent, &t.PacketsSent, &t.PacketsSent, &t.MessagesSent
		row.SendPend, row.MailboxLen, row.HeapSize, row.Reductions = &t.BytesWaiting, new(int64), new(int64), new(int64)
	}
	return row
}

func session(s admin.Session) gen.SessionRow {
	return gen.SessionRow{
		ClientId: s.ClientID, Username: s.Username, CleanStart: s.CleanStart, Binding: gen.Local,
		ExpiryInterval: s.Expiry, CreatedAt: admin.FormatTime(s.CreatedAt), Node: s.Node,
		SubscriptionsCount: int64(s.Subscriptions), MaxSubscriptions: int64(s.MaxSubscriptions),
		InflightLen: int64(s.Inflight), MaxInflight: int64(s.MaxInflight),
		MqueueLen: int64(s.Queue), MaxMqueue: int64(s.MaxQueue), MqueueDropped: s.Dropped,
		AwaitingRelLen: int64(s.AwaitingRel), MaxAwaitingRel: int64(s.MaxAwaitingRel),
		DeliverMsg: s.Delivered, EnqueueMsg: s.Enqueued,
	}
}

func subscription(s admin.Subscription) gen.SubscriptionRow {
	return gen.SubscriptionRow{Node: s.Node, ClientId: s.ClientID, Topic: s.Topic, Qos: int(s.QoS)}
}

func route(r admin.Route) gen.RouteRow { return gen.RouteRow{Topic: r.Topic, Node: r.Node} }
