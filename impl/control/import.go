package control

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// MaxImport limits the body of an import request, in bytes.
const MaxImport = 256 << 20

// Importer imports settings and data from another broker.
type Importer interface {
	Status(ctx context.Context) (api.ImportStatus, error)
	Setup(ctx context.Context, s *api.ImportSetup) (api.ImportNotes, error)
	Take(ctx context.Context, b *api.ImportBatch) (api.ImportTallies, error)
}

// ImportStatus implements import_status.
func (h *handlers) ImportStatus(ctx context.Context, _ api.ImportStatusRequestObject) (api.ImportStatusResponseObject, error) {
	status, err := h.o.Importer.Status(ctx)
	if err != nil {
		return api.ImportStatus409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportStatus200JSONResponse(status), nil
}

// ImportSetup implements import_setup.
func (h *handlers) ImportSetup(ctx context.Context, request api.ImportSetupRequestObject) (api.ImportSetupResponseObject, error) {
	notes, err := h.o.Importer.Setup(ctx, request.Body)
	if err != nil {
		return api.ImportSetup409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportSetup200JSONResponse(notes), nil
}

// ImportBatch implements import_batch.
func (h *handlers) ImportBatch(ctx context.Context, request api.ImportBatchRequestObject) (api.ImportBatchResponseObject, error) {
	tallies, err := h.o.Importer.Take(ctx, request.Body)
	if err != nil {
		return api.ImportBatch409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ImportBatch200JSONResponse(tallies), nil
}
