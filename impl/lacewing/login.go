package lacewing

import (
	"context"
	"net/http"

	"github.com/labstack/echo/v4"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/accounts"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

type tokenKey struct{}

// WithToken records the caller's login token in the context. For Basic authentication, only its User is set.
func WithToken(ctx context.Context, t accounts.Token) context.Context {
	return context.WithValue(ctx, tokenKey{}, t)
}

func tokenOf(ctx context.Context) accounts.Token {
	t, _ := ctx.Value(tokenKey{}).(accounts.Token)
	return t
}

func (h *handlers) login(token string, t accounts.Token, a caller.Actor) api.Login {
	node := h.admin.Cluster.NodeName()
	l := api.Login{Username: t.User, Node: &node, DefaultPassword: t.Default, Role: new(api.Role(a.Role)), Source: new(api.ActorType(a.Kind))}
	if token != "" {
		l.Token = &token
	}
	if !t.Ends.IsZero() {
		l.Ends = &t.Ends
	}
	return l
}

// LogIn implements log_in.
func (h *handlers) LogIn(ctx context.Context, r api.LogInRequestObject) (api.LogInResponseObject, error) {
	token, t, err := h.admin.Accounts.NewToken(ctx, r.Body.Username, r.Body.Password)
	switch admin.KindOf(err) {
	case admin.LoginUnknown, admin.LoginWrong: // do not reveal which usernames exist
		return nil, echo.NewHTTPError(http.StatusUnauthorized, "wrong username or password")
	}
	if err != nil {
		return nil, err
	}
	return api.LogIn200JSONResponse(h.login(token, t, h.admin.Accounts.TokenActor(t))), nil
}

// GetLogin implements get_login.
func (h *handlers) GetLogin(ctx context.Context, _ api.GetLoginRequestObject) (api.GetLoginResponseObject, error) {
	t := tokenOf(ctx)
	if t.ID == "" {
		return api.GetLogin200JSONResponse(h.login("", t, caller.Of(ctx))), nil
	}
	token, t, err := h.admin.Accounts.Prolong(t)
	if err != nil {
		return nil, err
	}
	return api.GetLogin200JSONResponse(h.login(token, t, caller.Of(ctx))), nil
}

// LogOut implements log_out.
func (h *handlers) LogOut(ctx context.Context, _ api.LogOutRequestObject) (api.LogOutResponseObject, error) {
	if t := tokenOf(ctx); t.ID != "" {
		if err := h.admin.Accounts.EndToken(ctx, t); err != nil {
			return nil, err
		}
	}
	return api.LogOut204Response{}, nil
}
