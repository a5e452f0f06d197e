package lacewing

import (
	"context"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// ListAdmins implements list_admins.
func (h *handlers) ListAdmins(ctx context.Context, _ api.ListAdminsRequestObject) (api.ListAdminsResponseObject, error) {
	users, err := h.admin.Accounts.Users(ctx)
	out := api.ListAdmins200JSONResponse{Items: []api.AdminUser{}, RolesSupported: h.admin.Accounts.SupportsRoles()}
	for _, u := range users {
		out.Items = append(out.Items, api.AdminUser{Username: u.Name, Role: api.Role(u.Role), Tags: u.Tags})
	}
	return out, err
}

// CreateAdmin implements create_admin.
func (h *handlers) CreateAdmin(ctx context.Context, r api.CreateAdminRequestObject) (api.CreateAdminResponseObject, error) {
	u := accounts.NewUser{Name: r.Body.Username, Password: r.Body.Password, Tags: r.Body.Tags, Role: caller.Role(r.Body.Role)}
	return api.CreateAdmin204Response{}, h.admin.Accounts.CreateUser(ctx, u)
}

// SetAdminRole implements set_admin_role.
func (h *handlers) SetAdminRole(ctx context.Context, r api.SetAdminRoleRequestObject) (api.SetAdminRoleResponseObject, error) {
	err := h.admin.Accounts.UpdateUser(ctx, r.Username, nil, caller.Role(r.Body.Role))
	if admin.KindOf(err) == admin.UserUnknown {
		return api.SetAdminRole404JSONResponse{NotFoundJSONResponse: api.NotFoundJSONResponse{Message: err.Error()}}, nil
	}
	return api.SetAdminRole204Response{}, err
}

// ListApiKeys implements list_api_keys.
func (h *handlers) ListApiKeys(ctx context.Context, _ api.ListApiKeysRequestObject) (api.ListApiKeysResponseObject, error) {
	keys, err := h.admin.Accounts.Apps(ctx)
	out := api.ListApiKeys200JSONResponse{Items: []api.ApiKey{}, RolesSupported: h.admin.Accounts.SupportsRoles()}
	for _, k := range keys {
		row := api.ApiKey{Id: k.ID, Name: k.Name, Description: k.Desc, Enabled: k.Status, Role: api.Role(k.Role)}
		if k.Expired != 0 {
			row.Expires = new(time.Unix(min(k.Expired, lastSecond), 0).UTC())
		}
		out.Items = append(out.Items, row)
	}
	return out, err
}

// lastSecond is the end of the year 9999. REST API v3 accepts later expiry times, which RFC 3339 cannot express.
const lastSecond = 253402300799

// CreateApiKey implements create_api_key.
func (h *handlers) CreateApiKey(ctx context.Context, r api.CreateApiKeyRequestObject) (api.CreateApiKeyResponseObject, error) {
	key := accounts.App{ID: r.Body.Id, Name: r.Body.Name, Desc: r.Body.Description, Secret: r.Body.Secret, Status: true, Role: caller.Role(r.Body.Role)}
	if r.Body.Expires != nil {
		key.Expired = max(r.Body.Expires.Unix(), 1) // 0 would mean never
	}
	secret, err := h.admin.Accounts.CreateApp(ctx, key)
	return api.CreateApiKey200JSONResponse{Secret: secret}, err
}

// SetApiKeyRole implements set_api_key_role.
func (h *handlers) SetApiKeyRole(ctx context.Context, r api.SetApiKeyRoleRequestObject) (api.SetApiKeyRoleResponseObject, error) {
	err := h.admin.Accounts.SetAppRole(ctx, r.Id, caller.Role(r.Body.Role))
	if admin.KindOf(err) == admin.AppUnknown {
		return api.SetApiKeyRole404JSONResponse{NotFoundJSONResponse: api.NotFoundJSONResponse{Message: err.Error()}}, nil
	}
	return api.SetApiKeyRole204Response{}, err
}
