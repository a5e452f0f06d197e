package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListNodes implements list_nodes.
func (h *handlers) ListNodes(ctx context.Context, _ api.ListNodesRequestObject) (api.ListNodesResponseObject, error) {
	n, err := h.admin.Monitor.Nodes(ctx)
	return api.ListNodes200JSONResponse(n), err
}

// DrainNode implements drain_node.
func (h *handlers) DrainNode(ctx context.Context, r api.DrainNodeRequestObject) (api.DrainNodeResponseObject, error) {
	return api.DrainNode204Response{}, h.admin.Nodes.Drain(ctx, r.Node)
}

// ForceDrainNode implements force_drain_node.
func (h *handlers) ForceDrainNode(ctx context.Context, r api.ForceDrainNodeRequestObject) (api.ForceDrainNodeResponseObject, error) {
	return api.ForceDrainNode204Response{}, h.admin.Nodes.ForceDrain(ctx, r.Node)
}

// StopDrainingNode implements stop_draining_node.
func (h *handlers) StopDrainingNode(ctx context.Context, r api.StopDrainingNodeRequestObject) (api.StopDrainingNodeResponseObject, error) {
	return api.StopDrainingNode204Response{}, h.admin.Nodes.StopDrain(ctx, r.Node)
}

// RemoveNode implements remove_node.
func (h *handlers) RemoveNode(ctx context.Context, r api.RemoveNodeRequestObject) (api.RemoveNodeResponseObject, error) {
	return api.RemoveNode204Response{}, h.admin.Nodes.Remove(ctx, r.Node)
}

// GetRetained implements get_retained.
func (h *handlers) GetRetained(ctx context.Context, r api.GetRetainedRequestObject) (api.GetRetainedResponseObject, error) {
	m, err := h.admin.Clients.Retained(ctx, r.Params.Topic)
	m.Decoded = h.admin.Rules.PayloadDecoder(conv.Deref(r.Params.Decode)).Decode(m.Topic, m.Payload, m.Size, m.At, connectors.Place{})
	return api.GetRetained200JSONResponse(m), err
}

// ListListeners implements list_listeners.
func (h *handlers) ListListeners(ctx context.Context, _ api.ListListenersRequestObject) (api.ListListenersResponseObject, error) {
	all, err := h.admin.Nodes.ConfiguredListeners(ctx)
	return api.ListListeners200JSONResponse(all), err
}

// StopListener implements stop_listener.
func (h *handlers) StopListener(ctx context.Context, r api.StopListenerRequestObject) (api.StopListenerResponseObject, error) {
	return api.StopListener204Response{}, h.admin.Nodes.SwitchListener(ctx, r.Node, r.Name, false)
}

// RestartListener implements restart_listener.
func (h *handlers) RestartListener(ctx context.Context, r api.RestartListenerRequestObject) (api.RestartListenerResponseObject, error) {
	return api.RestartListener204Response{}, h.admin.Nodes.SwitchListener(ctx, r.Node, r.Name, true)
}
