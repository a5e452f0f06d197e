package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// ListConnectors implements list_connectors.
func (h *handlers) ListConnectors(ctx context.Context, _ api.ListConnectorsRequestObject) (api.ListConnectorsResponseObject, error) {
	all, err := h.o.Monitor.Connectors(ctx)
	return api.ListConnectors200JSONResponse(all), err
}

// ActOnConnector implements act_on_connector.
func (h *handlers) ActOnConnector(ctx context.Context, r api.ActOnConnectorRequestObject) (api.ActOnConnectorResponseObject, error) {
	return api.ActOnConnector204Response{}, h.o.Monitor.Steer(ctx, string(r.Kind), r.Name, *r.Body)
}
