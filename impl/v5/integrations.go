package v5

import (
	"context"
	"fmt"
	"slices"
	"strings"

	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/emqxsink"
)

// currentID returns a TYPE:NAME with the current name of its type.
func currentID(id string) string {
	kind, name, _ := strings.Cut(id, ":")
	return emqxsink.CurrentKind(kind) + ":" + name
}

// refuseKind returns the body of the response to a connector or an action whose type has no sink, or nil.
func refuseKind(d connectors.Document) *gen.Failure {
	if slices.Contains(emqxsink.Kinds, emqxsink.CurrentKind(d.Text("type"))) {
		return nil
	}
	return &gen.Failure{Code: "NOT_IMPLEMENTED", Message: fmt.Sprintf("Lacewing does not implement the type %.40q; it has %s", d.Text("type"), strings.Join(emqxsink.Kinds, ", "))}
}

func documentToAPI(d connectors.Document) gen.Integration { return d }

// only returns the result of a lookup by ID.
func only(found []connectors.Document, err error) (gen.Integration, error) {
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

// ListConnectors handles GET /connectors.
func (h *Handlers) ListConnectors(ctx context.Context, _ gen.ListConnectorsRequestObject) (gen.ListConnectorsResponseObject, error) {
	all, err := h.admin.Integrations.Connectors(ctx, "")
	return gen.ListConnectors200JSONResponse(conv.Map(all, documentToAPI)), err
}

// CreateConnector handles POST /connectors.
func (h *Handlers) CreateConnector(ctx context.Context, r gen.CreateConnectorRequestObject) (gen.CreateConnectorResponseObject, error) {
	if failure := refuseKind(*r.Body); failure != nil {
		return gen.CreateConnector501JSONResponse(*failure), nil
	}
	id := currentID(connectors.DocumentID(*r.Body))
	if err := h.admin.Integrations.PutConnector(ctx, id, *r.Body, true); admin.CodeOf(err) == admin.AlreadyExists {
		return gen.CreateConnector400JSONResponse{Code: alreadyExists, Message: err.Error()}, nil
	} else if err != nil {
		return nil, err
	}
	d, err := only(h.admin.Integrations.Connectors(ctx, id))
	return gen.CreateConnector201JSONResponse(d), err
}

// GetConnector handles GET /connectors/{id}.
func (h *Handlers) GetConnector(ctx context.Context, r gen.GetConnectorRequestObject) (gen.GetConnectorResponseObject, error) {
	d, err := only(h.admin.Integrations.Connectors(ctx, currentID(r.Id)))
	return gen.GetConnector200JSONResponse(d), err
}

// PutConnector handles PUT /connectors/{id}.
func (h *Handlers) PutConnector(ctx context.Context, r gen.PutConnectorRequestObject) (gen.PutConnectorResponseObject, error) {
	if err := h.admin.Integrations.PutConnector(ctx, currentID(r.Id), *r.Body, false); err != nil {
		return nil, err
	}
	d, err := only(h.admin.Integrations.Connectors(ctx, currentID(r.Id)))
	return gen.PutConnector200JSONResponse(d), err
}

// DeleteConnector handles DELETE /connectors/{id}.
func (h *Handlers) DeleteConnector(ctx context.Context, r gen.DeleteConnectorRequestObject) (gen.DeleteConnectorResponseObject, error) {
	return gen.DeleteConnector204Response{}, h.admin.Integrations.DeleteConnector(ctx, currentID(r.Id))
}

// ListActions handles GET /actions.
func (h *Handlers) ListActions(ctx context.Context, _ gen.ListActionsRequestObject) (gen.ListActionsResponseObject, error) {
	all, err := h.admin.Integrations.Actions(ctx, "")
	return gen.ListActions200JSONResponse(conv.Map(all, documentToAPI)), err
}

// CreateAction handles POST /actions.
func (h *Handlers) CreateAction(ctx context.Context, r gen.CreateActionRequestObject) (gen.CreateActionResponseObject, error) {
	if failure := refuseKind(*r.Body); failure != nil {
		return gen.CreateAction501JSONResponse(*failure), nil
	}
	id := currentID(connectors.DocumentID(*r.Body))
	if err := h.admin.Integrations.PutAction(ctx, id, *r.Body, true); admin.CodeOf(err) == admin.AlreadyExists {
		return gen.CreateAction400JSONResponse{Code: alreadyExists, Message: err.Error()}, nil
	} else if err != nil {
		return nil, err
	}
	d, err := only(h.admin.Integrations.Actions(ctx, id))
	return gen.CreateAction201JSONResponse(d), err
}

// GetAction handles GET /actions/{id}.
func (h *Handlers) GetAction(ctx context.Context, r gen.GetActionRequestObject) (gen.GetActionResponseObject, error) {
	d, err := only(h.admin.Integrations.Actions(ctx, currentID(r.Id)))
	return gen.GetAction200JSONResponse(d), err
}

// PutAction handles PUT /actions/{id}.
func (h *Handlers) PutAction(ctx context.Context, r gen.PutActionRequestObject) (gen.PutActionResponseObject, error) {
	if err := h.admin.Integrations.PutAction(ctx, currentID(r.Id), *r.Body, false); err != nil {
		return nil, err
	}
	d, err := only(h.admin.Integrations.Actions(ctx, currentID(r.Id)))
	return gen.PutAction200JSONResponse(d), err
}

// DeleteAction handles DELETE /actions/{id}.
func (h *Handlers) DeleteAction(ctx context.Context, r gen.DeleteActionRequestObject) (gen.DeleteActionResponseObject, error) {
	return gen.DeleteAction204Response{}, h.admin.Integrations.DeleteAction(ctx, currentID(r.Id), r.Params.AlsoDeleteDepActions)
}
