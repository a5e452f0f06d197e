package accounts

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// App is an API key for REST API v3, which EMQ calls an application. Secret is empty in lists.
type App struct {
	ID      string        `json:"id"`
	Name    string        `json:"name"`
	Desc    string        `json:"description"`
	Secret  string        `json:"-"`
	Status  bool          `json:"enabled"`
	Expired int64         `json:"expires,omitempty"` // Unix seconds, 0 for never
	Role    caller.Role   `json:"role"`              // the widest of Roles; a new key without a role is an admin
	Roles   []caller.Role `json:"roles,omitempty"`   // empty if the key has only Role
	Topics  []string      `json:"topics,omitempty"`
}

// AppChange changes the properties of an API key that are not nil or empty.
type AppChange struct {
	ID         string
	Name, Desc *string
	Status     *bool
	Expired    *int64
	Role       caller.Role
	Roles      []caller.Role
	Topics     *[]string
}

// Apps returns the API keys sorted by ID, without their secrets.
func (s *Service) Apps(context.Context) ([]App, error) {
	rows, _ := s.cluster.Store.View().Applications(0, -1)
	return conv.Map(rows, app), nil
}

// App returns one API key with its secret. found is false if it does not exist.
func (s *Service) App(ctx context.Context, id string) (a App, found bool, err error) {
	audit.Target(ctx, "API key "+id)
	view := s.cluster.Store.View()
	row, found := view.Application(id)
	if !found {
		return App{}, false, nil
	}
	a = app(row)
	a.Secret, err = view.Secret(row)
	return a, true, err
}

// CreateApp creates an API key and returns its secret, which is generated if a has none. Errors: BadParam for an invalid
// ID, AppExists, RoleRefused.
func (s *Service) CreateApp(ctx context.Context, a App) (secret string, err error) {
	row := raftstore.Application{ID: a.ID, Name: a.Name, Desc: a.Desc, Status: a.Status, Expired: a.Expired}
	if len(a.Roles) == 0 {
		a.Role = cmp.Or(a.Role, caller.Admin)
	}
	s.auditApp(ctx, a.ID, func(App) *App { return &a })
	if strings.Contains(a.ID, ":") {
		return "", admin.Fail(admin.BadParam, "the ID of an API key cannot contain a colon, which ends the ID in Basic authentication")
	}
	if a.ID == "." || a.ID == ".." {
		return "", admin.Fail(admin.BadParam, "the ID of an API key cannot be . or .., because a URL cannot name it")
	}
	roles, err := chooseRoles(a.Role, a.Roles, App{})
	if err == nil {
		err = setScope(&row, roles, a.Topics)
	}
	if err != nil {
		return "", err
	}
	secret, err = s.cluster.Store.CreateApplication(ctx, row, a.Secret)
	if err == nil {
		warnOfProvisioner(ctx, app(row))
	}
	if errors.Is(err, raftstore.ErrExists) {
		return "", admin.FailOn(admin.AppExists, a.ID, "API key already exists")
	}
	return secret, admin.StoreError(err)
}

// UpdateApp changes some properties of an API key. Errors: AppUnknown, BadParam, RoleRefused.
func (s *Service) UpdateApp(ctx context.Context, c AppChange) error {
	audit.Target(ctx, "API key "+c.ID)
	var before *App // a later call of the function may already see the new roles
	var after App
	err := s.cluster.Store.EditApplication(ctx, c.ID, func(a *raftstore.Application) error {
		before = cmp.Or(before, new(app(*a)))
		a.Name = conv.Or(c.Name, a.Name)
		a.Desc = conv.Or(c.Desc, a.Desc)
		a.Status = conv.Or(c.Status, a.Status)
		a.Expired = conv.Or(c.Expired, a.Expired)
		roles, err := chooseRoles(c.Role, c.Roles, *before)
		if roles == nil {
			roles = app(*a).AllRoles()
		}
		if onlyProvisions(roles) {
			a.Topics = nil
		}
		if err == nil {
			err = setScope(a, roles, conv.Or(c.Topics, a.Topics))
		}
		after = app(*a)
		audit.Change(ctx, before, after)
		return err
	})
	if err == nil && (c.Role != "" || c.Roles != nil || c.Topics != nil) {
		warnOfProvisioner(ctx, after)
	}
	return appError(err, c.ID)
}

func appError(err error, id string) error {
	if errors.Is(err, raftstore.ErrNotFound) {
		return admin.FailOn(admin.AppUnknown, id, "API key not found")
	}
	return admin.StoreError(err)
}

// DeleteApp deletes an API key. Deleting one that does not exist succeeds.
func (s *Service) DeleteApp(ctx context.Context, id string) error {
	if err := s.RevokeApp(ctx, id); admin.KindOf(err) != admin.AppUnknown {
		return err
	}
	return nil
}

// RevokeApp deletes an API key that must exist. Error: AppUnknown.
func (s *Service) RevokeApp(ctx context.Context, id string) error {
	s.auditApp(ctx, id, func(App) *App { return nil })
	err := s.cluster.Store.DeleteApplication(ctx, id)
	if err == nil {
		s.cluster.ConfirmRevocation(ctx, admin.Credential{Kind: admin.KindAPIKey, Name: id})
	}
	return appError(err, id)
}

func app(a raftstore.Application) App {
	out := App{ID: a.ID, Name: a.Name, Desc: a.Desc, Status: a.Status, Expired: a.Expired}
	var scope *caller.Scope
	if out.Role, scope = scopeOf(a); scope != nil {
		out.Roles, out.Topics = scope.Roles, scope.Topics
	}
	if onlyProvisions(out.Roles) { // earlier releases stored topics for such a key
		out.Topics = nil
	}
	return out
}

// AllRoles returns the roles of the key, from the narrowest to the widest.
func (a App) AllRoles() []caller.Role {
	if len(a.Roles) > 0 {
		return a.Roles
	}
	return []caller.Role{a.Role}
}

func (s *Service) auditApp(ctx context.Context, id string, after func(App) *App) {
	audit.Target(ctx, "API key "+id)
	if row, found := s.cluster.Store.View().Application(id); found {
		audit.Change(ctx, app(row), after(app(row)))
	} else {
		audit.Change(ctx, nil, after(App{}))
	}
}
