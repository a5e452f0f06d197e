package control

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// MaxImport is the limit that the OpenAPI document declares for the body of an import request, in bytes.
const MaxImport = 256 << 20

// ImportStatus implements import_status.
func (h *handlers) ImportStatus(ctx context.Context, _ api.ImportStatusRequestObject) (api.ImportStatusResponseObject, error) {
	status, err := h.o.Services().Imports.Status(ctx)
	if err != nil {
		return api.ImportStatus409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportStatus200JSONResponse(status), nil
}

// ImportSetup implements import_setup.
func (h *handlers) ImportSetup(ctx context.Context, request api.ImportSetupRequestObject) (api.ImportSetupResponseObject, error) {
	notes, err := h.o.Services().Imports.Setup(ctx, request.Body)
	if err != nil {
		return api.ImportSetup409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportSetup200JSONResponse(notes), nil
}

// ImportBatch implements import_batch.
func (h *handlers) ImportBatch(ctx context.Context, request api.ImportBatchRequestObject) (api.ImportBatchResponseObject, error) {
	tallies, err := h.o.Services().Imports.Take(ctx, request.Body)
	if err != nil {
		return api.ImportBatch409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportBatch200JSONResponse(tallies), nil
}
