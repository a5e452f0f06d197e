package control

import (
	"bytes"
	"context"
	"fmt"
	"io"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// PeerState implements peer_state.
func (h *handlers) PeerState(ctx context.Context, _ api.PeerStateRequestObject) (api.PeerStateResponseObject, error) {
	from, _ := cluster.PeerOf(ctx)
	s, err := h.o.Cluster().State(from.ID)
	if err != nil {
		return api.PeerState503JSONResponse{Message: err.Error()}, nil
	}
	return api.PeerState200JSONResponse(s), nil
}

// PeerAdmit implements peer_admit.
func (h *handlers) PeerAdmit(ctx context.Context, request api.PeerAdmitRequestObject) (api.PeerAdmitResponseObject, error) {
	b := request.Body
	m := raftstore.Member{ID: b.Id, Name: b.Name, Address: b.Address, Version: b.Version, Level: b.Level}
	err := h.o.Cluster().AddMember(ctx, m, b.Check != nil && *b.Check)
	if err == nil {
		return api.PeerAdmit204Response{}, nil
	}
	if _, later, _ := failure(err); later != nil {
		return api.PeerAdmit503JSONResponse{UnavailableJSONResponse: *later}, nil
	}
	return api.PeerAdmit409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
}

// PeerDismiss implements peer_dismiss.
func (h *handlers) PeerDismiss(ctx context.Context, request api.PeerDismissRequestObject) (api.PeerDismissResponseObject, error) {
	err := h.o.Cluster().RemoveMember(ctx, request.Id)
	if err == nil {
		return api.PeerDismiss204Response{}, nil
	}
	if missing, _, _ := failure(err); missing != nil {
		return api.PeerDismiss404JSONResponse{NotFoundJSONResponse: *missing}, nil
	}
	return api.PeerDismiss503JSONResponse{UnavailableJSONResponse: api.UnavailableJSONResponse(refusedBy(err))}, nil
}

// PeerCommand implements peer_command.
func (h *handlers) PeerCommand(ctx context.Context, request api.PeerCommandRequestObject) (api.PeerCommandResponseObject, error) {
	var command bytes.Buffer
	_, err := io.Copy(&command, request.Body)
	if err != nil {
		return nil, fmt.Errorf("read the command: %w", err)
	}
	a, err := h.o.Store().Apply(ctx, command.Bytes())
	if err == nil {
		return api.PeerCommand200JSONResponse{Index: int64(a.Index), Outcome: int(a.Outcome)}, nil
	}
	if _, later, _ := failure(err); later != nil {
		return api.PeerCommand503JSONResponse{UnavailableJSONResponse: *later}, nil
	}
	return api.PeerCommand409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
}

// PeerReadIndex implements peer_read_index.
func (h *handlers) PeerReadIndex(ctx context.Context, _ api.PeerReadIndexRequestObject) (api.PeerReadIndexResponseObject, error) {
	from, _ := cluster.PeerOf(ctx)
	i, err := h.o.Store().ReadIndex(ctx, from.ID)
	if err != nil {
		return api.PeerReadIndex503JSONResponse{Message: err.Error()}, nil
	}
	return api.PeerReadIndex200JSONResponse{Index: int64(i)}, nil
}

// unavailable returns a 503 body, which makes the calling node retry.
func unavailable(err error) api.UnavailableJSONResponse {
	return api.UnavailableJSONResponse{Message: err.Error()}
}

// PeerHomesPull implements peer_homes_pull.
func (h *handlers) PeerHomesPull(ctx context.Context, request api.PeerHomesPullRequestObject) (api.PeerHomesPullResponseObject, error) {
	call, err := h.o.Cluster().Callee(ctx)
	if err != nil {
		return api.PeerHomesPull503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	out, err := cluster.HandlePull(call.Registry, call.From, *request.Body)
	if err != nil {
		return api.PeerHomesPull503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerHomesPull200JSONResponse(out), nil
}

// PeerMoveBegin implements peer_move_begin.
func (h *handlers) PeerMoveBegin(ctx context.Context, request api.PeerMoveBeginRequestObject) (api.PeerMoveBeginResponseObject, error) {
	call, err := h.o.Cluster().Callee(ctx)
	var s engine.MoveState
	if err == nil {
		s, err = call.Engine.BeginMove(ctx, cluster.MoveRequestIn(call.From, *request.Body))
	}
	if err != nil {
		return api.PeerMoveBegin503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerMoveBegin200JSONResponse(cluster.MoveStateOut(s)), nil
}

// PeerMoveCommit implements peer_move_commit.
func (h *handlers) PeerMoveCommit(ctx context.Context, request api.PeerMoveCommitRequestObject) (api.PeerMoveCommitResponseObject, error) {
	call, err := h.o.Cluster().Callee(ctx)
	var s engine.MoveResult
	if err == nil {
		s, err = call.Engine.CommitMove(ctx, cluster.MoveCommitIn(call.From, *request.Body))
	}
	if err != nil {
		return api.PeerMoveCommit503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	return api.PeerMoveCommit200JSONResponse(cluster.MoveResultOut(s)), nil
}

// PeerMoveAdopt implements peer_move_adopt.
func (h *handlers) PeerMoveAdopt(ctx context.Context, request api.PeerMoveAdoptRequestObject) (api.PeerMoveAdoptResponseObject, error) {
	call, err := h.o.Cluster().Callee(ctx)
	if err != nil {
		return api.PeerMoveAdopt503JSONResponse{UnavailableJSONResponse: unavailable(err)}, nil
	}
	left := call.Engine.AdoptAll(ctx, request.Body.Clients, call.From)
	return api.PeerMoveAdopt200JSONResponse{Left: append([]string{}, left...), MissingBytes: call.Engine.MissingRoom(left...)}, nil
}
