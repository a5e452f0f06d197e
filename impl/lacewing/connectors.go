package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// ListConnectors implements list_connectors.
func (h *handlers) ListConnectors(ctx context.Context, _ api.ListConnectorsRequestObject) (api.ListConnectorsResponseObject, error) {
	all, err := h.admin.Connectors.Connectors(ctx)
	return api.ListConnectors200JSONResponse(all), err
}

// ActOnConnector implements act_on_connector.
func (h *handlers) ActOnConnector(ctx context.Context, r api.ActOnConnectorRequestObject) (api.ActOnConnectorResponseObject, error) {
	return api.ActOnConnector204Response{}, h.admin.Connectors.ControlConnector(ctx, string(r.Kind), r.Name, *r.Body)
}

// ListDeadLetters implements list_dead_letters.
func (h *handlers) ListDeadLetters(ctx context.Context, r api.ListDeadLettersRequestObject) (api.ListDeadLettersResponseObject, error) {
	out, err := h.admin.Connectors.DeadLetters(ctx, string(r.Kind), r.Name, conv.Deref(r.Params.Cursor), conv.Deref(r.Params.Limit))
	return api.ListDeadLetters200JSONResponse(out), err
}

// RetryDeadLetters implements retry_dead_letters.
func (h *handlers) RetryDeadLetters(ctx context.Context, r api.RetryDeadLettersRequestObject) (api.RetryDeadLettersResponseObject, error) {
	out, err := h.admin.Connectors.RemoveDeadLetters(ctx, string(r.Kind), r.Name, *r.Body, true)
	return api.RetryDeadLetters200JSONResponse(out), err
}

// RepairDeadLetters implements repair_dead_letters.
func (h *handlers) RepairDeadLetters(ctx context.Context, r api.RepairDeadLettersRequestObject) (api.RepairDeadLettersResponseObject, error) {
	out, err := h.admin.Connectors.RepairDeadLetters(ctx, r.Name, *r.Body)
	return api.RepairDeadLetters200JSONResponse(out), err
}

// DeleteDeadLetters implements delete_dead_letters.
func (h *handlers) DeleteDeadLetters(ctx context.Context, r api.DeleteDeadLettersRequestObject) (api.DeleteDeadLettersResponseObject, error) {
	out, err := h.admin.Connectors.RemoveDeadLetters(ctx, string(r.Kind), r.Name, *r.Body, false)
	return api.DeleteDeadLetters200JSONResponse(out), err
}

// ListBridges implements list_bridges.
func (h *handlers) ListBridges(ctx context.Context, _ api.ListBridgesRequestObject) (api.ListBridgesResponseObject, error) {
	out, err := h.admin.Connectors.Bridges(ctx)
	return api.ListBridges200JSONResponse(out), err
}

// GetBridge implements get_bridge.
func (h *handlers) GetBridge(ctx context.Context, r api.GetBridgeRequestObject) (api.GetBridgeResponseObject, error) {
	out, err := h.admin.Connectors.Bridge(ctx, r.Name)
	return api.GetBridge200JSONResponse(out), err
}

// CreateBridge implements create_bridge.
func (h *handlers) CreateBridge(ctx context.Context, r api.CreateBridgeRequestObject) (api.CreateBridgeResponseObject, error) {
	out, err := h.admin.Connectors.PutBridge(ctx, r.Body.Name, r.Body.Settings, true)
	return api.CreateBridge201JSONResponse(out), err
}

// UpdateBridge implements update_bridge.
func (h *handlers) UpdateBridge(ctx context.Context, r api.UpdateBridgeRequestObject) (api.UpdateBridgeResponseObject, error) {
	out, err := h.admin.Connectors.PutBridge(ctx, r.Name, r.Body.Settings, false)
	return api.UpdateBridge200JSONResponse(out), err
}

// DeleteBridge implements delete_bridge.
func (h *handlers) DeleteBridge(ctx context.Context, r api.DeleteBridgeRequestObject) (api.DeleteBridgeResponseObject, error) {
	return api.DeleteBridge204Response{}, h.admin.Connectors.DeleteBridge(ctx, r.Name)
}

// TestBridge implements test_bridge.
func (h *handlers) TestBridge(ctx context.Context, r api.TestBridgeRequestObject) (api.TestBridgeResponseObject, error) {
	out, err := h.admin.Connectors.TestBridge(ctx, conv.Deref(r.Body.Name), r.Body.Settings)
	return api.TestBridge200JSONResponse(out), err
}
