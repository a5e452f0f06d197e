package control

import (
	"bytes"
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// PeerPages implements peer_pages.
func (h *handlers) PeerPages(ctx context.Context, request api.PeerPagesRequestObject) (api.PeerPagesResponseObject, error) {
	var answer []byte
	call, err := h.o.Cluster().Callee(ctx)
	if err == nil {
		answer, err = call.Engine.Backlog().Serve(ctx, call.From, request.Body.Request)
	}
	if err != nil {
		return api.PeerPages503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerPages200ApplicationoctetStreamResponse{Body: bytes.NewReader(answer), ContentLength: int64(len(answer))}, nil
}
