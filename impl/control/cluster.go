package control

import (
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/cluster"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// failure maps a cluster error to a 404, 503 or 409 response. Exactly one result is non-nil.
func failure(err error) (missing *api.NotFoundJSONResponse, later *api.UnavailableJSONResponse, refusal *api.RefusedJSONResponse) {
	message := api.Failure{Message: strings.TrimPrefix(strings.TrimPrefix(err.Error(), cluster.ErrRefused.Error()+": "), cluster.ErrUnavailable.Error()+": ")}
	switch {
	case errors.Is(err, raftstore.ErrNotFound):
		return &api.NotFoundJSONResponse{Message: "no such node"}, nil, nil
	case errors.Is(err, cluster.ErrUnavailable), errors.Is(err, raftstore.ErrNotLeader), errors.Is(err, raftstore.ErrNoLeader), errors.Is(err, raftstore.ErrClosed),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return nil, (*api.UnavailableJSONResponse)(&message), nil
	}
	return nil, nil, (*api.RefusedJSONResponse)(&message)
}

// refusedBy reports any cluster error as a 409 response, as the operator-facing operations do.
func refusedBy(err error) api.RefusedJSONResponse {
	missing, later, refusal := failure(err)
	switch {
	case missing != nil:
		return api.RefusedJSONResponse(*missing)
	case later != nil:
		return api.RefusedJSONResponse(*later)
	}
	return *refusal
}

// ClusterStatus implements cluster_status.
func (h *handlers) ClusterStatus(ctx context.Context, _ api.ClusterStatusRequestObject) (api.ClusterStatusResponseObject, error) {
	s, err := h.o.Members.ConfirmedStatus(ctx)
	if err != nil {
		return api.ClusterStatus409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterStatus200JSONResponse(s), nil
}

// statusAfter returns the cluster status if the preceding change succeeded, and otherwise its error.
func (h *handlers) statusAfter(err error) (api.ClusterStatus, error) {
	if err != nil {
		return api.ClusterStatus{}, err
	}
	return h.o.Members.Status()
}

// ClusterJoin implements cluster_join.
func (h *handlers) ClusterJoin(ctx context.Context, request api.ClusterJoinRequestObject) (api.ClusterJoinResponseObject, error) {
	force := request.Body.Force != nil && *request.Body.Force
	s, err := h.statusAfter(h.o.Members.Join(ctx, request.Body.Node, force))
	if err != nil {
		return api.ClusterJoin409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterJoin200JSONResponse(s), nil
}

// ClusterLeave implements cluster_leave.
func (h *handlers) ClusterLeave(ctx context.Context, request api.ClusterLeaveRequestObject) (api.ClusterLeaveResponseObject, error) {
	now := request.Body != nil && request.Body.Now != nil && *request.Body.Now
	s, err := h.statusAfter(h.o.Members.Leave(ctx, now))
	if err != nil {
		return api.ClusterLeave409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterLeave200JSONResponse(s), nil
}

// ClusterForceLeave implements cluster_force_leave.
func (h *handlers) ClusterForceLeave(ctx context.Context, request api.ClusterForceLeaveRequestObject) (api.ClusterForceLeaveResponseObject, error) {
	switch err := h.o.Members.ForceLeave(ctx, request.Name); {
	case err == nil:
		return api.ClusterForceLeave204Response{}, nil
	case errors.Is(err, raftstore.ErrNotFound):
		return api.ClusterForceLeave404JSONResponse{Message: "the cluster has no member with that name"}, nil
	default:
		return api.ClusterForceLeave409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
}

// ClusterStandalone implements cluster_standalone.
func (h *handlers) ClusterStandalone(ctx context.Context, _ api.ClusterStandaloneRequestObject) (api.ClusterStandaloneResponseObject, error) {
	s, err := h.statusAfter(h.o.Members.Standalone(ctx))
	if err != nil {
		return api.ClusterStandalone409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterStandalone200JSONResponse(s), nil
}

// ClusterRecover implements cluster_recover.
func (h *handlers) ClusterRecover(ctx context.Context, request api.ClusterRecoverRequestObject) (api.ClusterRecoverResponseObject, error) {
	var err error
	if undo := request.Body.Undo; undo != nil && *undo {
		err = h.o.Members.UndoRecovery(ctx)
	} else {
		err = h.o.Members.Recover(ctx, request.Body.Force)
	}
	s, err := h.statusAfter(err)
	if err != nil {
		return api.ClusterRecover409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterRecover200JSONResponse(s), nil
}

// ClusterDrain implements cluster_drain.
func (h *handlers) ClusterDrain(ctx context.Context, _ api.ClusterDrainRequestObject) (api.ClusterDrainResponseObject, error) {
	s, err := h.statusAfter(h.o.Members.Drain(ctx, false))
	if err != nil {
		return api.ClusterDrain409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterDrain200JSONResponse(s), nil
}

// ClusterDrainStop implements cluster_drain_stop.
func (h *handlers) ClusterDrainStop(context.Context, api.ClusterDrainStopRequestObject) (api.ClusterDrainStopResponseObject, error) {
	h.o.Members.StopDrain()
	s, err := h.o.Members.Status()
	if err != nil {
		return api.ClusterDrainStop409JSONResponse{RefusedJSONResponse: refusedBy(err)}, nil
	}
	return api.ClusterDrainStop200JSONResponse(s), nil
}
