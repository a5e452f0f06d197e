package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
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
	return api.SetAdminRole204Response{}, h.admin.Accounts.UpdateUser(ctx, r.Username, nil, caller.Role(r.Body.Role))
}

// DeleteAdmin implements delete_admin.
func (h *handlers) DeleteAdmin(ctx context.Context, r api.DeleteAdminRequestObject) (api.DeleteAdminResponseObject, error) {
	return api.DeleteAdmin204Response{}, h.admin.Accounts.DeleteUser(ctx, r.Username)
}

// ListApiKeys implements list_api_keys.
func (h *handlers) ListApiKeys(ctx context.Context, _ api.ListApiKeysRequestObject) (api.ListApiKeysResponseObject, error) {
	keys, err := h.admin.Accounts.Apps(ctx)
	out := api.ListApiKeys200JSONResponse{Items: []api.ApiKey{}, RolesSupported: h.admin.Accounts.SupportsRoles()}
	for _, k := range keys {
		out.Items = append(out.Items, api.ApiKey{
			Id: k.ID, Name: k.Name, Description: k.Desc, Enabled: k.Status, Expires: conv.OptionalTime(k.Expired),
			Role: api.Role(k.Role), Roles: convertRoles[api.Role](k.AllRoles()), Topics: k.Topics,
		})
	}
	return out, err
}

func convertRoles[To, From ~string](roles []From) (out []To) {
	for _, r := range roles {
		out = append(out, To(r))
	}
	return out
}

// CreateApiKey implements create_api_key.
func (h *handlers) CreateApiKey(ctx context.Context, r api.CreateApiKeyRequestObject) (api.CreateApiKeyResponseObject, error) {
	if r.Body.Role == "" && len(r.Body.Roles) == 0 {
		return nil, admin.Fail(admin.MissingParam, "an API key needs role or roles")
	}
	key := accounts.App{
		ID: r.Body.Id, Name: r.Body.Name, Desc: r.Body.Description, Secret: r.Body.Secret, Status: true,
		Role: caller.Role(r.Body.Role), Roles: convertRoles[caller.Role](r.Body.Roles), Topics: r.Body.Topics,
	}
	if r.Body.Expires != nil {
		key.Expired = max(r.Body.Expires.Unix(), 1) // 0 would mean never
	}
	secret, err := h.admin.Accounts.CreateApp(ctx, key)
	return api.CreateApiKey200JSONResponse{Secret: secret}, err
}

// UpdateApiKey implements update_api_key.
func (h *handlers) UpdateApiKey(ctx context.Context, r api.UpdateApiKeyRequestObject) (api.UpdateApiKeyResponseObject, error) {
	in := r.Body
	if in.Id != nil && *in.Id != r.Id {
		return nil, admin.Fail(admin.BadParam, "the ID in the body differs from the ID in the path; IDs cannot be changed")
	}
	change := accounts.AppChange{
		ID: r.Id, Name: in.Name, Desc: in.Description, Status: in.Enabled,
		Role: caller.Role(conv.Deref(in.Role)), Roles: convertRoles[caller.Role](conv.Deref(in.Roles)), Topics: in.Topics,
	}
	if in.Expires.IsNull() {
		change.Expired = new(int64(0))
	} else if in.Expires.IsSpecified() {
		change.Expired = new(max(in.Expires.MustGet().Unix(), 1)) // 0 would mean never
	}
	return api.UpdateApiKey204Response{}, h.admin.Accounts.UpdateApp(ctx, change)
}

// SetApiKeyRole implements set_api_key_role.
func (h *handlers) SetApiKeyRole(ctx context.Context, r api.SetApiKeyRoleRequestObject) (api.SetApiKeyRoleResponseObject, error) {
	return api.SetApiKeyRole204Response{}, h.admin.Accounts.UpdateApp(ctx, accounts.AppChange{ID: r.Id, Role: caller.Role(r.Body.Role)})
}

// DeleteApiKey implements delete_api_key.
func (h *handlers) DeleteApiKey(ctx context.Context, r api.DeleteApiKeyRequestObject) (api.DeleteApiKeyResponseObject, error) {
	return api.DeleteApiKey204Response{}, h.admin.Accounts.RevokeApp(ctx, r.Id)
}
