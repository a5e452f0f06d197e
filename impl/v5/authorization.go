package v5

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	gen "github.com/lacewing-mqtt/lacewing/gen/v5"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/access"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/impl/internal/emqx"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

func listToAPI(l api.UserAccess) gen.UserRules {
	return gen.UserRules{Username: l.Username, Rules: conv.Map(l.Rules, func(r api.ListRule) gen.AccessRule {
		action, noRetain := strings.CutSuffix(r.Action, access.NoRetain)
		out := gen.AccessRule{Permission: r.Permission, Action: action, Topic: r.Topic}
		if noRetain {
			out.Retain = false
		}
		return out
	})}
}

// editLists stores lists. A rule with a condition that Lacewing cannot check is an error, because it would match more.
func (h *Handlers) editLists(ctx context.Context, edit access.ListEdit, lists ...gen.UserRules) error {
	all := make([]api.UserAccess, len(lists))
	for i, l := range lists {
		all[i].Username = l.Username
		for n, r := range l.Rules {
			rule := api.ListRule{Permission: r.Permission, Action: r.Action, Topic: r.Topic}
			switch {
			case r.Qos != nil && !slices.Equal(slices.Compact(slices.Sorted(slices.Values(*r.Qos))), []int{0, 1, 2}):
				return invalid(fmt.Sprintf("rule %d: a rule cannot depend on the QoS; omit qos, or give [0, 1, 2]", n+1))
			case r.Retain == nil || r.Retain == "":
				rule = h.admin.Lists.KeepCondition(l.Username, rule)
			case r.Retain == false || r.Retain == "false":
				rule.Action += access.NoRetain
			case r.Retain != "all":
				return invalid(fmt.Sprintf(`rule %d: retain must be "all", or false in a rule that allows publishing`, n+1))
			}
			all[i].Rules = append(all[i].Rules, rule)
		}
	}
	if hasRules := func(l api.UserAccess) bool { return len(l.Rules) > 0 }; h.admin.Lists.AreOmitted() && slices.ContainsFunc(all, hasRules) {
		return invalid("authorization.sources has no enabled source " + builtIn + "; add it there, or with POST /authorization/sources")
	}
	applied, err := h.admin.Lists.Edit(ctx, edit, all...)
	admin.WarnAll(ctx, applied.Warnings)
	return err
}

// ListUserRules handles GET /authorization/sources/built_in_database/rules/users.
func (h *Handlers) ListUserRules(_ context.Context, r gen.ListUserRulesRequestObject) (gen.ListUserRulesResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := h.admin.Lists.Page(r.Params.LikeUsername, w)
	return gen.ListUserRules200JSONResponse{Data: conv.Map(p.Rows, listToAPI), Meta: emqx.Meta(w, p)}, err
}

// CreateUserRules handles POST /authorization/sources/built_in_database/rules/users.
func (h *Handlers) CreateUserRules(ctx context.Context, r gen.CreateUserRulesRequestObject) (gen.CreateUserRulesResponseObject, error) {
	return gen.CreateUserRules204Response{}, h.editLists(ctx, access.CreateLists, *r.Body...)
}

// GetUserRules handles GET /authorization/sources/built_in_database/rules/users/{username}.
func (h *Handlers) GetUserRules(_ context.Context, r gen.GetUserRulesRequestObject) (gen.GetUserRulesResponseObject, error) {
	l, err := h.admin.Lists.Existing(r.Username)
	return gen.GetUserRules200JSONResponse(listToAPI(l)), err
}

// PutUserRules handles PUT /authorization/sources/built_in_database/rules/users/{username}.
func (h *Handlers) PutUserRules(ctx context.Context, r gen.PutUserRulesRequestObject) (gen.PutUserRulesResponseObject, error) {
	if cmp.Or(r.Body.Username, r.Username) != r.Username {
		return nil, invalid("the username in the body differs from the username in the path")
	}
	return gen.PutUserRules204Response{}, h.editLists(ctx, access.ReplaceLists, gen.UserRules{Username: r.Username, Rules: r.Body.Rules})
}

// DeleteUserRules handles DELETE /authorization/sources/built_in_database/rules/users/{username}.
func (h *Handlers) DeleteUserRules(ctx context.Context, r gen.DeleteUserRulesRequestObject) (gen.DeleteUserRulesResponseObject, error) {
	return gen.DeleteUserRules204Response{}, h.editLists(ctx, access.DeleteLists, gen.UserRules{Username: r.Username})
}

// ListClientRules handles GET /authorization/sources/built_in_database/rules/clients.
func (h *Handlers) ListClientRules(_ context.Context, r gen.ListClientRulesRequestObject) (gen.ListClientRulesResponseObject, error) {
	w := h.window(r.Params.Page, r.Params.Limit)
	p, err := emqx.PageOf(h.admin.Cluster, w, []map[string]any{}) // such lists cannot be stored
	return gen.ListClientRules200JSONResponse{Data: p.Rows, Meta: emqx.Meta(w, p)}, err
}

// GetCommonRules handles GET /authorization/sources/built_in_database/rules/all.
func (h *Handlers) GetCommonRules(context.Context, gen.GetCommonRulesRequestObject) (gen.GetCommonRulesResponseObject, error) {
	l, _ := h.admin.Lists.List(access.AllClients) // a list that does not exist is empty
	return gen.GetCommonRules200JSONResponse{Rules: listToAPI(l).Rules}, nil
}

// DeleteCommonRules handles DELETE /authorization/sources/built_in_database/rules/all.
func (h *Handlers) DeleteCommonRules(ctx context.Context, _ gen.DeleteCommonRulesRequestObject) (gen.DeleteCommonRulesResponseObject, error) {
	return gen.DeleteCommonRules204Response{}, h.editLists(ctx, access.ReplaceLists, gen.UserRules{Username: access.AllClients})
}

// PutCommonRules handles POST /authorization/sources/built_in_database/rules/all.
func (h *Handlers) PutCommonRules(ctx context.Context, r gen.PutCommonRulesRequestObject) (gen.PutCommonRulesResponseObject, error) {
	if r.Body.Username != "" {
		return nil, invalid("these rules apply to all clients, so they cannot have a username")
	}
	return gen.PutCommonRules204Response{}, h.editLists(ctx, access.ReplaceLists, gen.UserRules{Username: access.AllClients, Rules: r.Body.Rules})
}

// DeleteAllRules handles DELETE /authorization/sources/built_in_database/rules.
func (h *Handlers) DeleteAllRules(ctx context.Context, _ gen.DeleteAllRulesRequestObject) (gen.DeleteAllRulesResponseObject, error) {
	return gen.DeleteAllRules204Response{}, h.editLists(ctx, access.DeleteAllLists)
}

// source is a source of access rules with its state.
type source struct {
	gen.Source
	reachable bool
}

// sources returns the sources in the order in which they are checked.
func (h *Handlers) sources(ctx context.Context) (all []source, err error) {
	backends, err := h.admin.Access.Backends(ctx)
	for _, b := range backends {
		if b.Authorizes {
			all = append(all, source{gen.Source{Type: cmp.Or(backendNames[b.Plugin], b.Plugin), Enable: true}, b.Reachable})
		}
	}
	var local []source
	if !h.admin.Lists.AreOmitted() {
		local = append(local, source{gen.Source{Type: builtIn, Enable: h.admin.Cluster.Config().Bool(access.ListsKey)}, true})
	}
	if h.admin.Access.HasRules() {
		local = append(local, source{gen.Source{Type: "file", Enable: true}, true})
	}
	if h.admin.Lists.AreCheckedLast() {
		slices.Reverse(local)
	}
	return append(all, local...), err
}

func (h *Handlers) source(ctx context.Context, name string) (source, error) {
	all, err := h.sources(ctx)
	if i := slices.IndexFunc(all, func(s source) bool { return s.Type == name }); i >= 0 {
		return all[i], err
	}
	return source{}, cmp.Or(err, admin.NotFound("source %.100q does not exist", name))
}

// ListSources handles GET /authorization/sources.
func (h *Handlers) ListSources(ctx context.Context, _ gen.ListSourcesRequestObject) (gen.ListSourcesResponseObject, error) {
	all, err := h.sources(ctx)
	return gen.ListSources200JSONResponse{Sources: conv.Map(all, func(s source) gen.Source { return s.Source })}, err
}

// GetSource handles GET /authorization/sources/{type}.
func (h *Handlers) GetSource(ctx context.Context, r gen.GetSourceRequestObject) (gen.GetSourceResponseObject, error) {
	s, err := h.source(ctx, r.Type)
	return gen.GetSource200JSONResponse(s.Source), err
}

// GetSourceStatus handles GET /authorization/sources/{type}/status.
func (h *Handlers) GetSourceStatus(ctx context.Context, r gen.GetSourceStatusRequestObject) (gen.GetSourceStatusResponseObject, error) {
	s, err := h.source(ctx, r.Type)
	return gen.GetSourceStatus200JSONResponse(backendStatus(s.reachable)), err
}

func (h *Handlers) changeSource(ctx context.Context, c gen.SourceChange) error {
	switch c.Type {
	case builtIn:
		values := map[string]string{access.ListsKey: strconv.FormatBool(conv.Or(c.Enable, true))}
		if h.admin.Lists.AreOmitted() { // a form would not store the default
			_, err := h.admin.Settings.ChangeOverrides(ctx, api.OverridesChange{Set: values})
			return err
		}
		return h.admin.Settings.SaveForm(ctx, values)
	case "file":
		return invalid("the source file cannot be changed through this API; run: lacewing ctl acl import FILE")
	}
	return unsupportedBackend(c.Type)
}

// CreateSource handles POST /authorization/sources.
func (h *Handlers) CreateSource(ctx context.Context, r gen.CreateSourceRequestObject) (gen.CreateSourceResponseObject, error) {
	return gen.CreateSource204Response{}, h.changeSource(ctx, *r.Body)
}

// UpdateSource handles PUT /authorization/sources/{type}.
func (h *Handlers) UpdateSource(ctx context.Context, r gen.UpdateSourceRequestObject) (gen.UpdateSourceResponseObject, error) {
	if r.Body.Type != r.Type {
		return nil, invalid("the type in the body differs from the type in the path")
	}
	return gen.UpdateSource204Response{}, h.changeSource(ctx, *r.Body)
}

// DeleteSource handles DELETE /authorization/sources/{type}.
func (h *Handlers) DeleteSource(ctx context.Context, r gen.DeleteSourceRequestObject) (gen.DeleteSourceResponseObject, error) {
	if r.Type != "file" {
		return nil, invalid("only the source file can be deleted; disable " + builtIn + ", or unload the plugin of another source")
	}
	return gen.DeleteSource204Response{}, h.admin.Access.DeleteRules(ctx, caller.Of(ctx).Name)
}

func (h *Handlers) settings() gen.Settings {
	cfg := h.admin.Cluster.Config()
	noMatch := "allow"
	if access.DeniesUnmatched(h.admin.Access) {
		noMatch = "deny"
	}
	return gen.Settings{NoMatch: noMatch, DenyAction: cfg.String("acl_deny_action"), Cache: gen.CacheSettings{
		Enable: new(cfg.Bool("mqtt.cache_acl")), MaxSize: new(cfg.Int("acl_cache_max_size")), Ttl: formatDuration(cfg.Duration("acl_cache_ttl")),
	}}
}

// formatDuration writes d in the largest unit that divides it.
func formatDuration(d time.Duration) string {
	for i, unit := range []time.Duration{time.Hour, time.Minute, time.Second} {
		if d%unit == 0 {
			return fmt.Sprintf("%d%c", d/unit, "hms"[i])
		}
	}
	return fmt.Sprintf("%dms", d.Milliseconds())
}

// GetSettings handles GET /authorization/settings.
func (h *Handlers) GetSettings(ctx context.Context, _ gen.GetSettingsRequestObject) (gen.GetSettingsResponseObject, error) {
	h.admin.Cluster.AwaitApplied(ctx)
	return gen.GetSettings200JSONResponse(h.settings()), nil
}

// UpdateSettings handles PUT /authorization/settings.
func (h *Handlers) UpdateSettings(ctx context.Context, r gen.UpdateSettingsRequestObject) (gen.UpdateSettingsResponseObject, error) {
	in := r.Body
	values := map[string]string{"mqtt.acl_nomatch": in.NoMatch, "acl_deny_action": in.DenyAction, "acl_cache_ttl": in.Cache.Ttl}
	// A program that sends back what it has read must not lift the restriction of the users' lists.
	if in.NoMatch == "allow" && h.settings().NoMatch == "allow" && h.admin.Cluster.Config().IsAuto("mqtt.acl_nomatch") {
		delete(values, "mqtt.acl_nomatch")
	}
	if in.Cache.Enable != nil {
		values["mqtt.cache_acl"] = strconv.FormatBool(*in.Cache.Enable)
	}
	if in.Cache.MaxSize != nil {
		values["acl_cache_max_size"] = strconv.Itoa(*in.Cache.MaxSize)
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	if err := h.admin.Settings.SaveForm(ctx, values); err != nil {
		return nil, err
	}
	return gen.UpdateSettings200JSONResponse(h.settings()), nil
}

// ClearCache handles DELETE /authorization/cache.
func (h *Handlers) ClearCache(ctx context.Context, _ gen.ClearCacheRequestObject) (gen.ClearCacheResponseObject, error) {
	return gen.ClearCache204Response{}, h.admin.Lists.ClearCaches(ctx)
}
