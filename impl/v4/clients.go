package v4

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v4"
	v5 "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/clients"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
)

var errNoTopic = admin.Fail(admin.BadTopic, "no topic is valid")

// Publish handles POST /mqtt/publish.
func (h *Handlers) Publish(ctx context.Context, r gen.PublishRequestObject) (gen.PublishResponseObject, error) {
	return gen.Publish200JSONResponse{}, h.publish(ctx, *r.Body)[0]
}

// PublishBatch handles POST /mqtt/publish_batch.
func (h *Handlers) PublishBatch(ctx context.Context, r gen.PublishBatchRequestObject) (gen.PublishBatchResponseObject, error) {
	batch := *r.Body
	results := make([]gen.MessageResult, len(batch))
	for i, err := range h.publish(ctx, batch...) {
		results[i].Topic = cmp.Or(batch[i].Topic, batch[i].Topics)
		if err != nil {
			_, failure := Refusal(err)
			results[i].Code, results[i].Message = failure.Code, failure.Message
		}
	}
	return gen.PublishBatch200JSONResponse{Data: results}, nil
}

// publish sends the entries of a batch together, and returns the first error of each.
func (h *Handlers) publish(ctx context.Context, batch ...gen.Message) []error {
	errs := make([]error, len(batch))
	var all []*clients.Message
	var entryOf []int // by the index in all
	for i, in := range batch {
		var messages []*clients.Message
		messages, errs[i] = h.compose(in)
		for _, m := range messages {
			all = append(all, m)
			entryOf = append(entryOf, i)
		}
	}
	for i, sent := range h.admin.Publisher.Send(ctx, all...) {
		if errs[entryOf[i]] == nil {
			errs[entryOf[i]] = sent.Err
		}
	}
	return errs
}

// compose returns a message for each valid topic of an entry.
func (h *Handlers) compose(in gen.Message) ([]*clients.Message, error) {
	if len(in.UserProperties) > 0 {
		maps.Copy(in.UserProperties, in.Properties.UserProperties)
		in.Properties.UserProperties = in.UserProperties
	}
	message := api.NewMessage{
		Payload: string(in.Payload), Base64: in.Encoding == "base64", Qos: in.Qos, Retain: in.Retain, From: in.Clientid,
		Properties: new(api.MessageProperties(in.Properties)),
	}
	if strings.HasPrefix(message.Payload, `"`) { // any other value stays JSON text
		message.Payload = gjson.Parse(message.Payload).Str
	}
	all, err := h.admin.Publisher.ComposeEach(message, admin.SplitTopics(cmp.Or(in.Topic, in.Topics)))
	if admin.KindOf(err) == admin.BadTopic {
		return nil, errNoTopic
	}
	return all, err
}

// changeSubscriptions adds or removes the valid filters of a list.
func (h *Handlers) changeSubscriptions(ctx context.Context, id, topics string, qos int, remove bool) error {
	valid := slices.DeleteFunc(admin.SplitTopics(topics), func(filter string) bool { return !clients.ValidFilter(filter) })
	if len(valid) == 0 {
		return errNoTopic
	}
	_, err := h.admin.Clients.ChangeSubscriptions(ctx, id, conv.Map(valid, func(filter string) clients.Subscription {
		return clients.Subscription{Topic: filter, QoS: qos}
	}), remove)
	return err
}

// Subscribe handles POST /mqtt/subscribe.
func (h *Handlers) Subscribe(ctx context.Context, r gen.SubscribeRequestObject) (gen.SubscribeResponseObject, error) {
	return gen.Subscribe200JSONResponse{}, h.changeSubscriptions(ctx, r.Body.Clientid, cmp.Or(r.Body.Topic, r.Body.Topics), r.Body.Qos, false)
}

// Unsubscribe handles POST /mqtt/unsubscribe.
func (h *Handlers) Unsubscribe(ctx context.Context, r gen.UnsubscribeRequestObject) (gen.UnsubscribeResponseObject, error) {
	return gen.Unsubscribe200JSONResponse{}, h.changeSubscriptions(ctx, r.Body.Clientid, r.Body.Topic, 0, true)
}

// ListClients handles GET /clients.
func (h *Handlers) ListClients(ctx context.Context, r gen.ListClientsRequestObject) (gen.ListClientsResponseObject, error) {
	q, w := r.Params, h.window(r.Params.UnderscorePage, r.Params.UnderscoreLimit)
	p, err := emqx.Clients(ctx, h.admin, v5.ListClientsParams{
		Clientid: q.Clientid, Username: q.Username, LikeClientid: q.UnderscoreLikeClientid, LikeUsername: q.UnderscoreLikeUsername,
		ConnState: q.ConnState, Node: q.Node, IpAddress: q.IpAddress,
	}, w)
	return gen.ListClients200JSONResponse{Data: conv.Map(p.Rows, client), Meta: meta(w, p)}, err
}

// ListClientsOfUser handles GET /clients/username/{username}.
func (h *Handlers) ListClientsOfUser(ctx context.Context, r gen.ListClientsOfUserRequestObject) (gen.ListClientsOfUserResponseObject, error) {
	p, err := emqx.Clients(ctx, h.admin, v5.ListClientsParams{Username: []string{r.Username}}, h.window(1, h.admin.Cluster.MaxRows()))
	if err == nil && p.Pages > 1 { // the response could not show that it is incomplete
		err = invalid("the user has more clients than management.max_row_limit; page through GET /clients?username=NAME instead")
	}
	return gen.ListClientsOfUser200JSONResponse{Data: conv.Map(p.Rows, client)}, err
}

// GetClient handles GET /clients/{clientid}.
func (h *Handlers) GetClient(ctx context.Context, r gen.GetClientRequestObject) (gen.GetClientResponseObject, error) {
	e, err := h.admin.Clients.Entry(ctx, r.Clientid)
	if admin.KindOf(err) == admin.ClientOffline {
		return gen.GetClient200JSONResponse{Data: []gen.Client{}}, nil
	}
	return gen.GetClient200JSONResponse{Data: []gen.Client{client(e)}}, err
}

// KickClient handles DELETE /clients/{clientid}.
func (h *Handlers) KickClient(ctx context.Context, r gen.KickClientRequestObject) (gen.KickClientResponseObject, error) {
	return gen.KickClient200JSONResponse{}, h.admin.Clients.EndSession(ctx, r.Clientid)
}

// ListSubscriptions handles GET /subscriptions.
func (h *Handlers) ListSubscriptions(ctx context.Context, r gen.ListSubscriptionsRequestObject) (gen.ListSubscriptionsResponseObject, error) {
	q, w := r.Params, h.window(r.Params.UnderscorePage, r.Params.UnderscoreLimit)
	p, err := h.admin.Clients.ListSubscriptions(ctx, q.Node, clients.SubscriptionFilter{
		ClientID: q.Clientid, Topic: q.Topic, Group: q.Share, MatchTopic: q.UnderscoreMatchTopic, QoS: q.Qos,
	}, w)
	return gen.ListSubscriptions200JSONResponse{Meta: meta(w, p), Data: conv.Map(p.Rows, func(u clients.Subscription) gen.Subscription {
		return gen.Subscription{Clientid: u.ClientID, Topic: u.Topic, Qos: u.QoS, Node: u.Node}
	})}, err
}

func client(e clients.Entry) gen.Client {
	c, address := emqx.ConnectionOf(e)
	out := gen.Client{
		Clientid: e.ClientID, Username: conv.Or(e.Username, admin.Undefined), Node: e.Node, Zone: e.Zone, Connected: e.Connection != nil,
		IpAddress: address, Port: int(c.Peer.Port()), Listener: c.Listener, ProtoName: c.Protocol, ProtoVer: c.Version, Keepalive: c.KeepAlive,
		CleanStart: e.CleanStart, ExpiryInterval: int64(e.Expiry), IsPersistent: e.Expiry > 0, IsBridge: c.Bridge,
		Mountpoint: admin.OrUndefined(c.Mountpoint), ClientAttrs: c.Attributes, CreatedAt: admin.FormatTime(e.CreatedAt), ConnectedAt: admin.FormatTime(c.Since),
		SubscriptionsCnt: e.Subscriptions, MaxSubscriptions: e.MaxSubscriptions, Inflight: e.Inflight, MaxInflight: e.MaxInflight,
		AwaitingRel: e.AwaitingRel, MaxAwaitingRel: e.MaxAwaitingRel, MqueueLen: e.Queue, MaxMqueue: e.MaxQueue, MqueueDropped: e.Dropped,
		RecvOct: c.Traffic.BytesReceived, RecvCnt: c.Traffic.PacketsReceived, RecvPkt: c.Traffic.PacketsReceived, RecvMsg: c.Traffic.MessagesReceived,
		SendOct: c.Traffic.BytesSent, SendCnt: c.Traffic.PacketsSent, SendPkt: c.Traffic.PacketsSent, SendMsg: c.Traffic.MessagesSent,
	}
	if !out.Connected {
		out.DisconnectedAt = admin.FormatTime(cmp.Or(e.DisconnectedAt, e.CreatedAt))
	}
	return out
}
