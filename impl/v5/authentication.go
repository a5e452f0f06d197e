package v5

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/admin/settings"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

const (
	passwordBased = "password_based"
	builtIn       = "built_in_database"
	builtInID     = passwordBased + ":" + builtIn
)

// backendNames has the names that EMQX gives the backends of the plugins.
var backendNames = map[string]string{
	"auth_username": builtIn, "auth_clientid": builtIn, "auth_http": "http", "auth_mysql": "mysql", "auth_pgsql": "postgresql",
	"auth_redis": "redis", "auth_mongo": "mongodb", "auth_ldap": "ldap", "auth_jwt": "jwt",
}

// authenticator is an authenticator with its state.
type authenticator struct {
	gen.Authenticator
	reachable bool
}

// authenticators returns the authenticators in the order in which they are checked.
func (h *Handlers) authenticators(ctx context.Context) (all []authenticator, err error) {
	backends, err := h.admin.Access.Backends(ctx)
	for _, b := range backends {
		name := backendNames[b.Plugin]
		a := gen.Authenticator{Id: passwordBased + ":" + name, Mechanism: passwordBased, Backend: name, Enable: true}
		switch {
		case !b.Authenticates || name == "" || slices.ContainsFunc(all, func(other authenticator) bool { return other.Id == a.Id }):
			continue
		case name == "jwt":
			a = gen.Authenticator{Id: name, Mechanism: name, Enable: true}
		case name != builtIn:
		case slices.ContainsFunc(backends, func(b access.Backend) bool { return b.Plugin == string(access.ByUsername) }):
			a.UserIdType = "username"
		default:
			a.UserIdType = "clientid"
		}
		all = append(all, authenticator{a, b.Reachable})
	}
	return all, err
}

func (h *Handlers) authenticator(ctx context.Context, id string) (authenticator, error) {
	all, err := h.authenticators(ctx)
	switch i := slices.IndexFunc(all, func(a authenticator) bool { return a.Id == id }); {
	case err != nil:
		return authenticator{}, err
	case i >= 0:
		return all[i], nil
	case id == builtInID:
		return authenticator{}, admin.NotFound("the built-in database is not in use: create it with POST /api/v5/authentication, " +
			"or run: lacewing ctl plugins load auth_username --all-nodes")
	}
	return authenticator{}, admin.NotFound("authenticator %.100q does not exist", id)
}

func backendStatus(reachable bool) gen.BackendStatus {
	return gen.BackendStatus{Status: connectionState(reachable), NodeMetrics: []map[string]any{}}
}

func connectionState(connected bool) string {
	if connected {
		return "connected"
	}
	return "disconnected"
}

// unsupportedBackend returns the error for a backend that cannot be created through this API.
func unsupportedBackend(backend string) error {
	for plugin, name := range backendNames {
		if name == backend && name != builtIn {
			return invalid(fmt.Sprintf("only %s can be set up through this API: configure and load the plugin %s instead", builtIn, plugin))
		}
	}
	return invalid(fmt.Sprintf("only %s can be set up through this API, not %.40q", builtIn, backend))
}

// ListAuthenticators handles GET /authentication.
func (h *Handlers) ListAuthenticators(ctx context.Context, _ gen.ListAuthenticatorsRequestObject) (gen.ListAuthenticatorsResponseObject, error) {
	all, err := h.authenticators(ctx)
	return gen.ListAuthenticators200JSONResponse(conv.Map(all, func(a authenticator) gen.Authenticator { return a.Authenticator })), err
}

// GetAuthenticator handles GET /authentication/{id}.
func (h *Handlers) GetAuthenticator(ctx context.Context, r gen.GetAuthenticatorRequestObject) (gen.GetAuthenticatorResponseObject, error) {
	a, err := h.authenticator(ctx, r.Id)
	return gen.GetAuthenticator200JSONResponse(a.Authenticator), err
}

// GetAuthenticatorStatus handles GET /authentication/{id}/status.
func (h *Handlers) GetAuthenticatorStatus(ctx context.Context, r gen.GetAuthenticatorStatusRequestObject) (gen.GetAuthenticatorStatusResponseObject, error) {
	a, err := h.authenticator(ctx, r.Id)
	return gen.GetAuthenticatorStatus200JSONResponse(backendStatus(a.reachable)), err
}

// CreateAuthenticator handles POST /authentication.
func (h *Handlers) CreateAuthenticator(ctx context.Context, r gen.CreateAuthenticatorRequestObject) (gen.CreateAuthenticatorResponseObject, error) {
	const anonymousKey = "mqtt.allow_anonymous"
	in, idType := r.Body, cmp.Or(r.Body.UserIdType, "username")
	old, absent := h.authenticator(ctx, builtInID)
	switch {
	case in.Mechanism != passwordBased:
		return nil, unsupportedBackend(in.Mechanism)
	case in.Backend != builtIn:
		return nil, unsupportedBackend(in.Backend)
	case !conv.Or(in.Enable, true):
		return nil, invalid("an authenticator cannot be disabled: load or unload the plugin auth_" + idType + " instead")
	case absent == nil && (old.UserIdType != idType || !h.admin.Cluster.Config().Zone("external").Anonymous.IsOpen(true)):
		return nil, admin.Fail(admin.CredentialExists, "authenticator "+builtInID+" already exists, with the user_id_type "+old.UserIdType)
	}
	_, err := h.admin.Settings.SetPluginLoaded(ctx, "auth_"+idType, api.PluginLoaded{Loaded: true})
	if err == nil { // EMQX rejects unknown clients once it has an authenticator
		_, err = h.admin.Settings.Change(ctx, settings.Change{Set: map[string]string{anonymousKey: "false"}})
	}
	audit.Target(ctx, "authenticator "+builtInID)
	audit.Change(ctx, nil, map[string]string{"plugin": "auth_" + idType, anonymousKey: "false"})
	return gen.CreateAuthenticator200JSONResponse{Id: builtInID, Mechanism: passwordBased, Backend: builtIn, Enable: true, UserIdType: idType}, err
}

// users returns the table of device users that an authenticator has.
func (h *Handlers) users(ctx context.Context, id string) (access.CredentialKind, error) {
	a, err := h.authenticator(ctx, id)
	if err == nil && a.UserIdType == "" {
		err = admin.NotFound("authenticator %.100q does not store users", id)
	}
	return access.CredentialKind("auth_" + a.UserIdType), err
}

func user(u api.DeviceUser) gen.User { return gen.User{UserId: u.Name, IsSuperuser: u.Superuser} }

// ListUsers handles GET /authentication/{id}/users.
func (h *Handlers) ListUsers(ctx context.Context, r gen.ListUsersRequestObject) (gen.ListUsersResponseObject, error) {
	kind, err := h.users(ctx, r.Id)
	if err != nil {
		return nil, err
	}
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Access.DeviceUserPage(kind, r.Params.LikeUserId, r.Params.IsSuperuser, w)
	return gen.ListUsers200JSONResponse{Data: conv.Map(p.Rows, user), Meta: emqx.Meta(w, p)}, err
}

// CreateUser handles POST /authentication/{id}/users.
func (h *Handlers) CreateUser(ctx context.Context, r gen.CreateUserRequestObject) (gen.CreateUserResponseObject, error) {
	in := r.Body
	kind, err := h.users(ctx, r.Id)
	if err == nil {
		err = h.admin.Access.PutDeviceUser(ctx, kind, api.DeviceUserPassword{Name: in.UserId, Password: in.Password, Superuser: &in.IsSuperuser}, false)
	}
	return gen.CreateUser201JSONResponse{UserId: in.UserId, IsSuperuser: in.IsSuperuser}, err
}

// GetUser handles GET /authentication/{id}/users/{user_id}.
func (h *Handlers) GetUser(ctx context.Context, r gen.GetUserRequestObject) (gen.GetUserResponseObject, error) {
	kind, err := h.users(ctx, r.Id)
	if err != nil {
		return nil, err
	}
	u, err := h.admin.Access.DeviceUser(kind, r.UserId)
	return gen.GetUser200JSONResponse(user(u)), err
}

// UpdateUser handles PUT /authentication/{id}/users/{user_id}.
func (h *Handlers) UpdateUser(ctx context.Context, r gen.UpdateUserRequestObject) (gen.UpdateUserResponseObject, error) {
	kind, err := h.users(ctx, r.Id)
	if err == nil {
		err = h.admin.Access.PutDeviceUser(ctx, kind, api.DeviceUserPassword{Name: r.UserId, Password: r.Body.Password, Superuser: r.Body.IsSuperuser}, true)
	}
	if err != nil {
		return nil, err
	}
	u, err := h.admin.Access.DeviceUser(kind, r.UserId)
	return gen.UpdateUser200JSONResponse(user(u)), err
}

// DeleteUser handles DELETE /authentication/{id}/users/{user_id}.
func (h *Handlers) DeleteUser(ctx context.Context, r gen.DeleteUserRequestObject) (gen.DeleteUserResponseObject, error) {
	kind, err := h.users(ctx, r.Id)
	if err == nil {
		err = h.admin.Access.DeleteDeviceUser(ctx, kind, r.UserId, true)
	}
	return gen.DeleteUser204Response{}, err
}
