package lacewing

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// author returns the name to record with a change.
func author(ctx context.Context) string { return cmp.Or(caller.Of(ctx).Name, "ctl") }

// GetAccessRules implements get_access_rules.
func (h *handlers) GetAccessRules(ctx context.Context, _ api.GetAccessRulesRequestObject) (api.GetAccessRulesResponseObject, error) {
	rules, err := h.admin.Access.AccessRules(ctx)
	return api.GetAccessRules200JSONResponse(rules), err
}

// PutAccessRules implements put_access_rules.
func (h *handlers) PutAccessRules(ctx context.Context, r api.PutAccessRulesRequestObject) (api.PutAccessRulesResponseObject, error) {
	applied, err := h.admin.Access.PutAccessRules(ctx, *r.Body, author(ctx))
	return api.PutAccessRules200JSONResponse(applied), err
}

// DryRunAccessRules implements dry_run_access_rules.
func (h *handlers) DryRunAccessRules(ctx context.Context, r api.DryRunAccessRulesRequestObject) (api.DryRunAccessRulesResponseObject, error) {
	losses, err := h.admin.Access.DryRunAccessRules(ctx, *r.Body)
	return api.DryRunAccessRules200JSONResponse(losses), err
}

// RollBackAccessRules implements roll_back_access_rules.
func (h *handlers) RollBackAccessRules(ctx context.Context, r api.RollBackAccessRulesRequestObject) (api.RollBackAccessRulesResponseObject, error) {
	applied, err := h.admin.Access.RollBackAccessRules(ctx, *r.Body, author(ctx))
	return api.RollBackAccessRules200JSONResponse(applied), err
}

// ListAccessRuleVersions implements list_access_rule_versions.
func (h *handlers) ListAccessRuleVersions(context.Context, api.ListAccessRuleVersionsRequestObject) (api.ListAccessRuleVersionsResponseObject, error) {
	return api.ListAccessRuleVersions200JSONResponse{Items: h.admin.Access.AccessRuleVersions()}, nil
}

// GetAccessRuleVersion implements get_access_rule_version.
func (h *handlers) GetAccessRuleVersion(_ context.Context, r api.GetAccessRuleVersionRequestObject) (api.GetAccessRuleVersionResponseObject, error) {
	v, err := h.admin.Access.AccessRuleVersion(r.Version)
	return api.GetAccessRuleVersion200JSONResponse(v), err
}

// CreateBan implements create_ban.
func (h *handlers) CreateBan(ctx context.Context, r api.CreateBanRequestObject) (api.CreateBanResponseObject, error) {
	in := r.Body
	ban := access.Ban{As: string(in.Type), Who: in.Value, Reason: in.Reason, By: author(ctx), Desc: in.Description, Disconnect: conv.Or(in.Disconnect, true)}
	if in.By != "" && caller.Of(ctx).Role != caller.Provisioner { // the other roles can name any author through API v3 too
		ban.By = in.By
	}
	if in.Until != nil {
		ban.Until = max(in.Until.Unix(), 1) // 0 would mean never
	}
	keptLonger, err := h.admin.Bans.AddBan(ctx, ban)
	if err != nil {
		return nil, err
	}
	audit.Conclude(ctx)
	return api.CreateBan200JSONResponse{KeptLonger: keptLonger, PendingNodes: h.admin.Cluster.ConfirmAccess(ctx)}, nil
}

// ListBans implements list_bans.
func (h *handlers) ListBans(_ context.Context, r api.ListBansRequestObject) (api.ListBansResponseObject, error) {
	filter := access.BanFilter{As: conv.Deref(r.Params.Type), Who: conv.Deref(r.Params.Value), Search: conv.Deref(r.Params.Q), Address: conv.Deref(r.Params.Address)}
	bans, total, next, err := h.admin.Bans.BansAfter(filter, conv.Deref(r.Params.Cursor), admin.RowLimit(r.Params.Limit, 50))
	return api.ListBans200JSONResponse{Total: total, Next: next, Items: conv.Map(bans, func(b access.Ban) api.ActiveBan {
		return api.ActiveBan{
			Type: b.As, Value: b.Who, Reason: b.Reason, Description: b.Desc, By: b.By, Disconnect: b.Disconnect,
			At: conv.OptionalTime(b.At), Until: conv.OptionalTime(b.Until),
		}
	})}, err
}

// DeleteBan implements delete_ban.
func (h *handlers) DeleteBan(ctx context.Context, r api.DeleteBanRequestObject) (api.DeleteBanResponseObject, error) {
	return api.DeleteBan204Response{}, h.admin.Bans.LiftBan(ctx, r.Params.Type, r.Params.Value)
}

func credentialKind(kind *api.DeviceUserKind) access.CredentialKind {
	if conv.Deref(kind) == api.DeviceUsersByClientID {
		return access.ByClientID
	}
	return access.ByUsername
}

// ListDeviceUsers implements list_device_users.
func (h *handlers) ListDeviceUsers(ctx context.Context, r api.ListDeviceUsersRequestObject) (api.ListDeviceUsersResponseObject, error) {
	users, err := h.admin.Access.ListDeviceUsers(ctx, credentialKind(r.Params.Kind), r.Params)
	return api.ListDeviceUsers200JSONResponse(users), err
}

// AddDeviceUser implements add_device_user.
func (h *handlers) AddDeviceUser(ctx context.Context, r api.AddDeviceUserRequestObject) (api.AddDeviceUserResponseObject, error) {
	return api.AddDeviceUser204Response{}, h.admin.Access.PutDeviceUser(ctx, credentialKind(r.Params.Kind), *r.Body, false)
}

// SetDeviceUserPassword implements set_device_user_password.
func (h *handlers) SetDeviceUserPassword(ctx context.Context, r api.SetDeviceUserPasswordRequestObject) (api.SetDeviceUserPasswordResponseObject, error) {
	r.Body.Disconnect = new(conv.Or(r.Body.Disconnect, true))
	kind := credentialKind(r.Params.Kind)
	if !conv.Deref(r.Params.Create) {
		return api.SetDeviceUserPassword204Response{}, h.admin.Access.PutDeviceUser(ctx, kind, *r.Body, true)
	}
	added, err := h.admin.Access.EnsureDeviceUser(ctx, kind, *r.Body)
	if added {
		return api.SetDeviceUserPassword201Response{}, nil
	}
	return api.SetDeviceUserPassword204Response{}, err
}

// SetDeviceUserSuperuser implements set_device_user_superuser.
func (h *handlers) SetDeviceUserSuperuser(ctx context.Context, r api.SetDeviceUserSuperuserRequestObject) (api.SetDeviceUserSuperuserResponseObject, error) {
	return api.SetDeviceUserSuperuser204Response{}, h.admin.Access.SetSuperuser(ctx, credentialKind(r.Params.Kind), r.Body.Name, r.Body.Superuser, conv.Or(r.Body.Disconnect, true))
}

// DeleteDeviceUser implements delete_device_user.
func (h *handlers) DeleteDeviceUser(ctx context.Context, r api.DeleteDeviceUserRequestObject) (api.DeleteDeviceUserResponseObject, error) {
	return api.DeleteDeviceUser204Response{}, h.admin.Access.DeleteDeviceUser(ctx, credentialKind(r.Params.Kind), r.Params.Name, false)
}

// DeleteDeviceUsers implements delete_device_users.
func (h *handlers) DeleteDeviceUsers(ctx context.Context, r api.DeleteDeviceUsersRequestObject) (api.DeleteDeviceUsersResponseObject, error) {
	out, err := h.admin.Access.DeleteDeviceUsers(ctx, credentialKind(r.Params.Kind), *r.Body)
	return api.DeleteDeviceUsers200JSONResponse(out), err
}

// userExport is the response of export_device_users. It writes the file while it reads the users.
type userExport struct {
	access *access.Service
	kind   access.CredentialKind
	format api.ExportDeviceUsersParamsFormat
}

// VisitExportDeviceUsersResponse implements api.ExportDeviceUsersResponseObject.
func (x userExport) VisitExportDeviceUsersResponse(w http.ResponseWriter) error {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s.%s"`, x.kind, x.format))
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusOK)
	if x.access.ExportDeviceUsers(downloadWriter{w, http.NewResponseController(w)}, x.kind, x.format == api.DeviceUserFormatJSON) != nil {
		panic(http.ErrAbortHandler) // a partial file must not look complete
	}
	return nil
}

// ExportDeviceUsers implements export_device_users.
func (h *handlers) ExportDeviceUsers(ctx context.Context, r api.ExportDeviceUsersRequestObject) (api.ExportDeviceUsersResponseObject, error) {
	audit.Target(ctx, string(credentialKind(r.Params.Kind)))
	return userExport{h.admin.Access, credentialKind(r.Params.Kind), cmp.Or(conv.Deref(r.Params.Format), api.DeviceUserFormatCSV)}, nil
}

// ImportDeviceUsers implements import_device_users.
func (h *handlers) ImportDeviceUsers(ctx context.Context, r api.ImportDeviceUsersRequestObject) (api.ImportDeviceUsersResponseObject, error) {
	file, err := io.ReadAll(r.Body)
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, echo.NewHTTPError(http.StatusRequestEntityTooLarge, fmt.Sprintf("the file is larger than the %d MB that this node can import; split it", large.Limit>>20))
	} else if err != nil {
		return nil, echo.NewHTTPError(http.StatusBadRequest, "the file did not arrive completely: "+err.Error())
	}
	// A slow upload may have used up the request's time. What follows has timeouts of its own.
	status, err := h.admin.UserImports.Start(context.WithoutCancel(ctx), credentialKind(r.Params.Kind), file, access.ImportOptions{
		Algorithm: string(conv.Deref(r.Params.Algorithm)), SaltPosition: string(conv.Deref(r.Params.SaltPosition)),
		Existing: conv.Deref(r.Params.Existing), DryRun: conv.Deref(r.Params.DryRun), Disconnect: r.Params.Disconnect,
	})
	return api.ImportDeviceUsers202JSONResponse(status), err
}

// ListDeviceUserImports implements list_device_user_imports.
func (h *handlers) ListDeviceUserImports(ctx context.Context, _ api.ListDeviceUserImportsRequestObject) (api.ListDeviceUserImportsResponseObject, error) {
	all, err := h.admin.UserImports.List(ctx)
	return api.ListDeviceUserImports200JSONResponse{Items: all}, err
}

// GetDeviceUserImport implements get_device_user_import.
func (h *handlers) GetDeviceUserImport(ctx context.Context, r api.GetDeviceUserImportRequestObject) (api.GetDeviceUserImportResponseObject, error) {
	status, err := h.admin.UserImports.Progress(ctx, r.Id, false)
	return api.GetDeviceUserImport200JSONResponse(status), err
}

// CancelDeviceUserImport implements cancel_device_user_import.
func (h *handlers) CancelDeviceUserImport(ctx context.Context, r api.CancelDeviceUserImportRequestObject) (api.CancelDeviceUserImportResponseObject, error) {
	status, err := h.admin.UserImports.Progress(ctx, r.Id, true)
	return api.CancelDeviceUserImport200JSONResponse(status), err
}

// ListOverrides implements list_overrides.
func (h *handlers) ListOverrides(ctx context.Context, _ api.ListOverridesRequestObject) (api.ListOverridesResponseObject, error) {
	all, err := h.admin.Settings.Overrides(ctx)
	return api.ListOverrides200JSONResponse{Items: all, Cluster: new(h.admin.Settings.ClusterValues())}, err
}

// ChangeOverrides implements change_overrides.
func (h *handlers) ChangeOverrides(ctx context.Context, r api.ChangeOverridesRequestObject) (api.ChangeOverridesResponseObject, error) {
	done, err := h.admin.Settings.ChangeOverrides(ctx, *r.Body)
	return api.ChangeOverrides200JSONResponse(done), err
}

// UnsetOverride implements unset_override.
func (h *handlers) UnsetOverride(ctx context.Context, r api.UnsetOverrideRequestObject) (api.UnsetOverrideResponseObject, error) {
	done, err := h.admin.Settings.UnsetConfig(ctx, conv.Deref(r.Params.Key), conv.Deref(r.Params.Plugin), conv.Deref(r.Params.Node), conv.Deref(r.Params.Force))
	return api.UnsetOverride200JSONResponse(done), err
}

// SetPluginLoaded implements set_plugin_loaded.
func (h *handlers) SetPluginLoaded(ctx context.Context, r api.SetPluginLoadedRequestObject) (api.SetPluginLoadedResponseObject, error) {
	done, err := h.admin.Settings.SetPluginLoaded(ctx, r.Name, *r.Body)
	return api.SetPluginLoaded200JSONResponse(done), err
}

// TestLogin implements test_login. The schemas are those of the node API, whose types the service uses.
func (h *handlers) TestLogin(ctx context.Context, r api.TestLoginRequestObject) (api.TestLoginResponseObject, error) {
	var out api.TestLogin200JSONResponse
	trial, in := access.LoginTrial{Cluster: h.admin.Cluster}, nodeapi.LoginTest(*r.Body)
	if err := trial.Admit(ctx, in); err != nil {
		return nil, err
	}
	text, err := json.Marshal(trial.Run(ctx, in))
	if err == nil {
		err = json.Unmarshal(text, &out)
	}
	return out, err
}
