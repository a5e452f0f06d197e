package control

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
)

// TestLogin implements test_login.
func (h *handlers) TestLogin(ctx context.Context, request api.TestLoginRequestObject) (api.TestLoginResponseObject, error) {
	trial := access.LoginTrial{Cluster: h.o.Services().Cluster}
	return api.TestLogin200JSONResponse(trial.Run(ctx, *request.Body)), nil
}
