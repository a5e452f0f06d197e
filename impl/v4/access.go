package v4

import (
	"context"
	"errors"
	"net/http"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v4"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// requireUsers returns an error unless the plugin auth_username is loaded.
func (h *Handlers) requireUsers(ctx context.Context) error {
	err := h.admin.Access.RequirePlugin(ctx, access.ByUsername)
	if admin.KindOf(err) == admin.UnknownPlugin {
		return admin.Fail(admin.UnknownPlugin, "the plugin auth_username is not loaded; run: lacewing ctl plugins load auth_username --all-nodes")
	}
	return err
}

// each applies one to the elements of an array separately, and returns ok or the reason for each. It stops at an error that
// is not the element's fault, so that the caller sees its status and tries again.
func each[T any](ctx context.Context, all []T, name func(T) string, one func(T) error) (results []string, err error) {
	defer audit.Target(ctx, strings.Join(conv.Map(all, name), " "))
	defer func() { audit.Change(ctx, nil, results) }()
	for _, element := range all {
		switch err := one(element); {
		case err == nil:
			results = append(results, "ok")
		case admin.KindOf(err) == admin.CredentialExists:
			results = append(results, existed)
		default:
			if status, _ := Refusal(err); status != http.StatusOK {
				return results, err
			}
			results = append(results, emqx.Text(err))
		}
	}
	return results, nil
}

const existed = "existed"

// CreateUser handles POST /auth_username.
func (h *Handlers) CreateUser(ctx context.Context, r gen.CreateUserRequestObject) (gen.CreateUserResponseObject, error) {
	if err := h.requireUsers(ctx); err != nil {
		return nil, err
	}
	add := func(u gen.NewUser) error {
		if u.Username == "" || u.Password == "" {
			return invalid("username and password must not be empty")
		}
		return h.admin.Access.PutDeviceUser(ctx, access.ByUsername, api.DeviceUserPassword{Name: u.Username, Password: u.Password}, false)
	}
	if u, err := r.Body.AsNewUser(); err == nil {
		if err = add(u); admin.KindOf(err) == admin.CredentialExists {
			audit.Fail(ctx, err)
			return gen.CreateUser200JSONResponse{Message: existed}, nil
		}
		return gen.CreateUser200JSONResponse{Code: new(0)}, err
	}
	all, _ := r.Body.AsNewUsers1() // validated
	results, err := each(ctx, all, func(u gen.NewUser) string { return u.Username }, add)
	byName := map[string]string{}
	for i, result := range results {
		if byName[all[i].Username] != "ok" {
			byName[all[i].Username] = result
		}
	}
	return gen.CreateUser200JSONResponse{Code: new(0), Data: &byName}, err
}

// ListUsers handles GET /auth_username.
func (h *Handlers) ListUsers(ctx context.Context, r gen.ListUsersRequestObject) (gen.ListUsersResponseObject, error) {
	if err := h.requireUsers(ctx); err != nil {
		return nil, err
	}
	w := h.window(r.Params.UnderscorePage, r.Params.UnderscoreLimit)
	p, err := h.admin.Access.DeviceUserPage(access.ByUsername, r.Params.UnderscoreLikeUsername, nil, w)
	return gen.ListUsers200JSONResponse{Data: conv.Map(p.Rows, func(u api.DeviceUser) gen.User { return gen.User{Username: u.Name} }), Meta: meta(w, p)}, err
}

// GetUser handles GET /auth_username/{username}.
func (h *Handlers) GetUser(ctx context.Context, r gen.GetUserRequestObject) (gen.GetUserResponseObject, error) {
	u, _ := h.admin.Access.DeviceUser(access.ByUsername, r.Username) // an unknown user is an empty object
	return gen.GetUser200JSONResponse{Data: gen.User{Username: u.Name}}, h.requireUsers(ctx)
}

// UpdateUser handles PUT /auth_username/{username}.
func (h *Handlers) UpdateUser(ctx context.Context, r gen.UpdateUserRequestObject) (gen.UpdateUserResponseObject, error) {
	err := h.requireUsers(ctx)
	if err == nil {
		err = h.admin.Access.PutDeviceUser(ctx, access.ByUsername, api.DeviceUserPassword{Name: r.Username, Password: r.Body.Password}, true)
	}
	return gen.UpdateUser200JSONResponse{}, err
}

// DeleteUser handles DELETE /auth_username/{username}.
func (h *Handlers) DeleteUser(ctx context.Context, r gen.DeleteUserRequestObject) (gen.DeleteUserResponseObject, error) {
	err := h.requireUsers(ctx)
	if err == nil {
		err = h.admin.Access.DeleteDeviceUser(ctx, access.ByUsername, r.Username, true)
	}
	if _, unknown := errors.AsType[*admin.MissingError](err); unknown {
		err = nil
	}
	return gen.DeleteUser200JSONResponse{}, err
}

// actions has the actions of a list that each action of v4 stands for.
var actions = map[string][]string{"pub": {"publish"}, "sub": {"subscribe"}, "pubsub": {"publish", "subscribe"}}

func (h *Handlers) addAccessRule(ctx context.Context, r gen.AccessRule) error {
	switch {
	case r.Username == "":
		return invalid("username is required: rules for client IDs or for all clients belong to the cluster's rules; see lacewing ctl acl")
	case actions[r.Action] == nil:
		return invalid("action must be pub, sub or pubsub")
	case r.Access != "allow" && r.Access != "deny":
		return invalid("access must be allow or deny")
	case r.Retain != nil && (*r.Retain || r.Action == "sub"):
		return invalid("retain can only be false, in a rule that allows publishing")
	}
	rules := conv.Map(actions[r.Action], func(action string) api.ListRule {
		rule := api.ListRule{Permission: r.Access, Action: action, Topic: r.Topic}
		if action == "publish" && r.Retain != nil {
			rule.Action += access.NoRetain
		}
		return h.admin.Lists.KeepCondition(r.Username, rule)
	})
	applied, err := h.admin.Lists.Edit(ctx, access.PrependRules, api.UserAccess{Username: r.Username, Rules: rules})
	admin.WarnAll(ctx, applied.Warnings)
	return err
}

// CreateAccessRule handles POST /acl.
func (h *Handlers) CreateAccessRule(ctx context.Context, r gen.CreateAccessRuleRequestObject) (gen.CreateAccessRuleResponseObject, error) {
	var out gen.CreateAccessRule200JSONResponse
	if rule, err := r.Body.AsAccessRule(); err == nil {
		if rule.Result, err = "ok", h.addAccessRule(ctx, rule); err == nil {
			err = out.Data.FromAccessRule(rule)
		}
		return out, err
	}
	all, _ := r.Body.AsAccessRules1() // validated
	results, err := each(ctx, all, func(r gen.AccessRule) string { return r.Username }, func(r gen.AccessRule) error { return h.addAccessRule(ctx, r) })
	for i, result := range results {
		all[i].Result = result
	}
	if err == nil {
		err = out.Data.FromAccessRules1(all)
	}
	return out, err
}

// ListAccessRules handles GET /acl/username/{username}.
func (h *Handlers) ListAccessRules(_ context.Context, r gen.ListAccessRulesRequestObject) (gen.ListAccessRulesResponseObject, error) {
	l, _ := h.admin.Lists.List(r.Username) // a user without a list has no rules
	rows := []gen.AccessRule{}
	for _, rule := range l.Rules {
		listed, noRetain := strings.CutSuffix(rule.Action, access.NoRetain)
		for _, action := range []string{"pub", "sub"} {
			if listed == "all" || listed == actions[action][0] {
				row := gen.AccessRule{Username: l.Username, Topic: rule.Topic, Action: action, Access: rule.Permission}
				if action == "pub" && noRetain {
					row.Retain = new(false)
				}
				rows = append(rows, row)
			}
		}
	}
	return gen.ListAccessRules200JSONResponse{Data: rows}, nil
}

// DeleteAccessRule handles DELETE /acl/username/{username}/topic/{topic}.
func (h *Handlers) DeleteAccessRule(ctx context.Context, r gen.DeleteAccessRuleRequestObject) (gen.DeleteAccessRuleResponseObject, error) {
	_, err := h.admin.Lists.Edit(ctx, access.RemoveTopics, api.UserAccess{Username: r.Username, Rules: api.ListRules{{Topic: r.Topic}}})
	return gen.DeleteAccessRule200JSONResponse{}, err
}
