package clients

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// askQueue is the query for a client's queued messages.
const askQueue admin.Query[queueSearch, *api.Queue] = "queue"

// queueSearch holds the arguments of askQueue.
type queueSearch struct {
	Client string
	Limit  int
}

// Limits on the payload bytes in a response, per message and in total.
const (
	maxPayloadLen   = 64 << 10
	maxTotalPayload = 4 << 20
)

// Queue returns the first messages in a client's queue. Errors: ObjectNotFound.
func (s *Service) Queue(ctx context.Context, client string, limit *int) (api.Queue, error) {
	return askOwner(ctx, s, client, askQueue, queueSearch{client, admin.RowLimit(limit, 20)})
}

// queue handles askQueue on this node. It returns nil if the client has no session here.
func (s *Service) queue(_ context.Context, q queueSearch) (*api.Queue, error) {
	first, total, err := s.cluster.Engine.Waiting(q.Client, q.Limit, min(maxPayloadLen, maxTotalPayload/max(q.Limit, 1)))
	if errors.Is(err, engine.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	out := &api.Queue{Items: make([]api.StoredMessage, len(first)), Total: total}
	for i, w := range first {
		out.Items[i] = api.StoredMessage{
			Topic: w.Topic, Payload: w.Payload, Size: w.Size, Qos: int(w.QoS), Retain: w.Retain, From: conv.NonZero(w.From), At: w.At.UTC(),
		}
	}
	return out, nil
}

// askOwner runs a query on all nodes and returns the result of the node that has the client. The other nodes must
// return nil. Errors: ObjectNotFound.
func askOwner[A, R any](ctx context.Context, s *Service, client string, query admin.Query[A, *R], args A) (r R, err error) {
	found, err := admin.FindClient(ctx, s.cluster, "", client, func(ctx context.Context, n admin.Node) ([]R, error) {
		result, err := query.With(args)(ctx, n)
		if result == nil {
			return nil, err
		}
		return []R{*result}, err
	})
	if err != nil {
		return r, err
	}
	if len(found) > 0 {
		return found[0], nil
	}
	return r, &admin.Error{Kind: admin.ObjectNotFound, Subject: client, Message: "client not found"}
}

// Retained returns the retained message of a topic. Every node has all retained messages. Errors: ObjectNotFound if
// there is none, Forbidden.
func (s *Service) Retained(ctx context.Context, topic string) (api.StoredMessage, error) {
	if err := admin.CheckFilter(ctx, topic); err != nil {
		return api.StoredMessage{}, err
	}
	r := s.cluster.Engine.RetainedOf(topic)
	if r == nil {
		return api.StoredMessage{}, &admin.Error{Kind: admin.ObjectNotFound, Subject: topic, Message: "the topic has no retained message"}
	}
	return api.StoredMessage{
		Topic: r.Topic, Payload: r.Payload[:min(len(r.Payload), maxPayloadLen)], Size: len(r.Payload), Qos: int(r.QoS), Retain: true, From: conv.NonZero(r.From), At: r.At.UTC(),
	}, nil
}
