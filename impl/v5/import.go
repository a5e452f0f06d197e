package v5

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/userfile"
)

// ImportUsers handles POST /authentication/{id}/import_users. The pipeline has turned every form of the body into the plain file.
func (h *Handlers) ImportUsers(ctx context.Context, r gen.ImportUsersRequestObject) (gen.ImportUsersResponseObject, error) {
	kind, err := h.users(ctx, r.Id)
	if err != nil {
		return nil, err
	}
	file, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	options := access.ImportOptions{Existing: api.ExistingUserReplace, Disconnect: new(false),
		EMQXField: userfile.PasswordField}
	if p := r.Params; p.Type != "plain" {
		translated := h.admin.Cluster.Config().Translation().UserHashes
		scheme := conv.Deref(translated)
		scheme.Name, scheme.SaltPosition = cmp.Or(p.Algorithm, scheme.Name), cmp.Or(p.SaltPosition, scheme.SaltPosition)
		if translated == nil && (p.Algorithm == "" || p.SaltPosition == "") {
			admin.Warn(ctx, "hexadecimal hashes are read with algorithm=%s and salt_position=%s; set these parameters if yours differ",
				cmp.Or(p.Algorithm, "sha256"), cmp.Or(p.SaltPosition, "prefix"))
		}
		options.EMQXField, options.Scheme = userfile.HashField, &scheme
	}
	result, err := h.admin.UserImports.Import(ctx, kind, file, options)
	if e, ok := errors.AsType[*access.FileErrors](err); ok {
		return nil, invalid(fmt.Sprintf("%s; line %d: %s", e.Message, e.Errors[0].Line, e.Errors[0].Message))
	}
	admin.WarnAll(ctx, result.Warnings)
	return gen.ImportUsers200JSONResponse{Total: result.Total, Success: result.Total - result.Replacing, Override: result.Replacing}, err
}
