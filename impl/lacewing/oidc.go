package lacewing

import (
	"context"
	"errors"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
)

// ListLoginMethods implements list_login_methods.
func (h *handlers) ListLoginMethods(context.Context, api.ListLoginMethodsRequestObject) (api.ListLoginMethodsResponseObject, error) {
	out := api.ListLoginMethods200JSONResponse{Password: true}
	if name, configured := h.admin.Accounts.OIDC().Name(); configured {
		out.Oidc = &api.OidcMethod{Name: name}
	}
	return out, nil
}

// StartOidcLogin implements start_oidc_login.
func (h *handlers) StartOidcLogin(ctx context.Context, _ api.StartOidcLoginRequestObject) (api.StartOidcLoginResponseObject, error) {
	url, flow, err := h.admin.Accounts.OIDC().Start(ctx)
	switch {
	case errors.Is(err, accounts.ErrOIDCOff):
		return api.StartOidcLogin404JSONResponse{NotFoundJSONResponse: api.NotFoundJSONResponse{Message: err.Error()}}, nil
	case errors.Is(err, accounts.ErrOIDCProvider):
		return api.StartOidcLogin503JSONResponse{Message: err.Error()}, nil
	}
	return api.StartOidcLogin200JSONResponse{Url: url, Flow: flow}, err
}

// FinishOidcLogin implements finish_oidc_login.
func (h *handlers) FinishOidcLogin(ctx context.Context, r api.FinishOidcLoginRequestObject) (api.FinishOidcLoginResponseObject, error) {
	token, t, err := h.admin.Accounts.OIDC().Finish(ctx, r.Body.Flow, r.Body.Query)
	switch {
	case errors.Is(err, accounts.ErrOIDCOff):
		return api.FinishOidcLogin404JSONResponse{NotFoundJSONResponse: api.NotFoundJSONResponse{Message: err.Error()}}, nil
	case errors.Is(err, accounts.ErrOIDCProvider):
		return api.FinishOidcLogin503JSONResponse{Message: err.Error()}, nil
	case errors.Is(err, accounts.ErrOIDCRejected):
		return api.FinishOidcLogin401TextResponse(err.Error()), nil
	case errors.Is(err, accounts.ErrOIDCNoRole):
		return api.FinishOidcLogin403JSONResponse{ForbiddenJSONResponse: api.ForbiddenJSONResponse{Message: err.Error()}}, nil
	case err != nil:
		return nil, err
	}
	return api.FinishOidcLogin200JSONResponse(h.login(token, t, h.admin.Accounts.TokenActor(t))), nil
}
