package control

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// DropSession implements drop_session.
func (h *handlers) DropSession(ctx context.Context, request api.DropSessionRequestObject) (api.DropSessionResponseObject, error) {
	e := h.o.Engine()
	session, _ := e.Session(request.ClientId)
	switch err := e.DropSession(request.ClientId); {
	case errors.Is(err, engine.ErrNotFound):
		return api.DropSession404JSONResponse{Message: "this node has no session for that client ID"}, nil
	case errors.Is(err, engine.ErrNoQuorum):
		return nil, admin.Fail(admin.Retryable, "the client is disconnected, but another node may have an earlier session; try again when this node has a quorum")
	case err != nil:
		return nil, err
	case session.Persistent:
		if err := admin.SyncDeletions(ctx, e); err != nil {
			return nil, err
		}
	}
	return api.DropSession204Response{}, nil
}

// ListRetained implements list_retained.
func (h *handlers) ListRetained(_ context.Context, request api.ListRetainedRequestObject) (api.ListRetainedResponseObject, error) {
	offset, limit := 0, 100
	if p := request.Params.Offset; p != nil {
		offset = *p
	}
	if p := request.Params.Limit; p != nil {
		limit = *p
	}
	rows, total := h.o.Engine().Retained(offset, limit)
	out := api.ListRetained200JSONResponse{Total: total, Items: []api.RetainedMessage{}}
	for _, m := range rows {
		out.Items = append(out.Items, api.RetainedMessage{Topic: m.Topic, Qos: int(m.QoS), Size: len(m.Payload), From: m.From, At: m.At})
	}
	return out, nil
}

// CleanRetained implements clean_retained.
func (h *handlers) CleanRetained(_ context.Context, request api.CleanRetainedRequestObject) (api.CleanRetainedResponseObject, error) {
	if !topic.ValidFilter(request.Params.Filter) {
		return api.CleanRetained409JSONResponse{Message: "invalid topic filter"}, nil
	}
	return api.CleanRetained200JSONResponse{Count: h.o.Engine().CleanRetained(request.Params.Filter)}, nil
}
