package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// ListSchemas implements list_schemas.
func (h *handlers) ListSchemas(ctx context.Context, _ api.ListSchemasRequestObject) (api.ListSchemasResponseObject, error) {
	out, err := h.admin.Schemas.Schemas(ctx)
	return api.ListSchemas200JSONResponse(out), err
}

// GetSchema implements get_schema.
func (h *handlers) GetSchema(ctx context.Context, r api.GetSchemaRequestObject) (api.GetSchemaResponseObject, error) {
	out, err := h.admin.Schemas.Schema(ctx, r.Name)
	return api.GetSchema200JSONResponse(out), err
}

// PutSchema implements put_schema.
func (h *handlers) PutSchema(ctx context.Context, r api.PutSchemaRequestObject) (api.PutSchemaResponseObject, error) {
	out, err := h.admin.Schemas.SaveSchema(ctx, r.Name, *r.Body)
	return api.PutSchema200JSONResponse(out), err
}

// DeleteSchema implements delete_schema.
func (h *handlers) DeleteSchema(ctx context.Context, r api.DeleteSchemaRequestObject) (api.DeleteSchemaResponseObject, error) {
	return api.DeleteSchema204Response{}, h.admin.Schemas.DeleteSchema(ctx, r.Name)
}

// ListValidations implements list_validations.
func (h *handlers) ListValidations(ctx context.Context, _ api.ListValidationsRequestObject) (api.ListValidationsResponseObject, error) {
	out, err := h.admin.Schemas.Validations(ctx)
	return api.ListValidations200JSONResponse(out), err
}

// GetValidation implements get_validation.
func (h *handlers) GetValidation(ctx context.Context, r api.GetValidationRequestObject) (api.GetValidationResponseObject, error) {
	out, err := h.admin.Schemas.Validation(ctx, r.Name)
	return api.GetValidation200JSONResponse(out), err
}

// PutValidation implements put_validation.
func (h *handlers) PutValidation(ctx context.Context, r api.PutValidationRequestObject) (api.PutValidationResponseObject, error) {
	out, err := h.admin.Schemas.SaveValidation(ctx, r.Name, *r.Body)
	return api.PutValidation200JSONResponse(out), err
}

// DeleteValidation implements delete_validation.
func (h *handlers) DeleteValidation(ctx context.Context, r api.DeleteValidationRequestObject) (api.DeleteValidationResponseObject, error) {
	return api.DeleteValidation204Response{}, h.admin.Schemas.DeleteValidation(ctx, r.Name)
}
