package control

import (
	"context"
	"errors"

	"github.com/lacewing-mqtt/lacewing/cluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// PeerMoveBeginBatch implements peer_move_begin_batch.
func (h *handlers) PeerMoveBeginBatch(ctx context.Context, request api.PeerMoveBeginBatchRequestObject) (api.PeerMoveBeginBatchResponseObject, error) {
	var offers api.PeerMoveOffers
	call, err := h.o.Cluster().Callee(ctx)
	if err == nil {
		offers, err = cluster.HandleBeginMoves(ctx, call.Engine, call.From, *request.Body)
	}
	switch {
	case errors.Is(err, cluster.ErrRefused):
		return api.PeerMoveBeginBatch409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	case err != nil:
		return api.PeerMoveBeginBatch503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerMoveBeginBatch200JSONResponse(offers), nil
}

// PeerMoveCommitBatch implements peer_move_commit_batch.
func (h *handlers) PeerMoveCommitBatch(ctx context.Context, request api.PeerMoveCommitBatchRequestObject) (api.PeerMoveCommitBatchResponseObject, error) {
	var results api.PeerMoveResults
	call, err := h.o.Cluster().Callee(ctx)
	if err == nil {
		results, err = cluster.HandleCommitMoves(ctx, call.Engine, call.From, *request.Body)
	}
	switch {
	case errors.Is(err, cluster.ErrRefused):
		return api.PeerMoveCommitBatch409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	case err != nil:
		return api.PeerMoveCommitBatch503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerMoveCommitBatch200JSONResponse(results), nil
}
