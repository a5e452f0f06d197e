package access

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// askClearCache makes a node clear all cached access decisions.
const askClearCache admin.Query[struct{}, struct{}] = "access.clear_cache"

// Lists manages the access rules of users. It is safe for concurrent use.
type Lists struct {
	cluster  *admin.Cluster
	enforcer Enforcer
}

// NewLists returns the Lists that go with s.
func NewLists(s *Service) Lists { return Lists{s.cluster, s.enforcer} }

func (s *Service) answerLists(q admin.Queries) {
	askClearCache.Answer(q, func(_ context.Context, none struct{}) (struct{}, error) {
		s.cluster.Engine.RefreshAccess()
		return none, nil
	})
}

// ClearCaches clears the cached access decisions of all clients, and has their subscriptions checked again.
func (s Lists) ClearCaches(ctx context.Context) error {
	_, err := askClearCache.TellAll(ctx, s.cluster, struct{}{})
	return err
}

func listToAPI(v raftstore.View, l *raftstore.AccessList) api.UserAccess {
	return api.UserAccess{Username: l.Username, Confined: l.Confined, Etag: etagOf(v, l), Rules: conv.Map(l.Rules, ruleToAPI)}
}

func ruleToAPI(r raftstore.AccessRule) api.ListRule {
	out := api.ListRule{Permission: r.Permission, Action: r.Action, Topic: r.Topic}
	if r.NoRetain {
		out.Action += accesslist.NoRetain
	}
	return out
}

func ruleFromAPI(r api.ListRule) raftstore.AccessRule {
	return accesslist.NewRule(r.Permission, r.Action, r.Topic)
}

// rulesFromAPI converts the rules of a list or a group. The result is not nil.
func rulesFromAPI(rules api.ListRules) []raftstore.AccessRule {
	return append([]raftstore.AccessRule{}, conv.Map(rules, ruleFromAPI)...)
}

// KeepCondition returns a rule for the list of a user. If it allows publishing to a topic for which the stored list excludes retained messages,
// it gets that condition. A program that is written for EMQX may not know the condition, and would drop it.
func (s Lists) KeepCondition(username string, r api.ListRule) api.ListRule {
	hasCondition := func(old raftstore.AccessRule) bool { return old.NoRetain && old.Topic == r.Topic }
	l, allowsPublishing := s.cluster.Store.View().AccessList(username), r.Permission == "allow" && (r.Action == "publish" || r.Action == "all")
	if l != nil && allowsPublishing && slices.ContainsFunc(l.Rules, hasCondition) {
		r.Action += accesslist.NoRetain
	}
	return r
}

// listETag returns the ETag of the list of a username, or "" if it has none. The list for all clients always exists.
func listETag(v raftstore.View, username string) string {
	if l := v.AccessList(username); l != nil {
		return etagOf(v, l)
	} else if username == AllClients {
		return etagOf(v, &raftstore.AccessList{})
	}
	return ""
}

// etagOf returns "" for a deleted list that still confines its user, so that If-None-Match can create the list again.
func etagOf(v raftstore.View, l *raftstore.AccessList) string {
	if l.IsDeleted() && l.Username != AllClients {
		return ""
	}
	return admin.ETag(v, l.Username, append([]raftstore.AccessRule{}, l.Rules...))
}

func listFromAPI(l api.UserAccess) *raftstore.AccessList {
	return &raftstore.AccessList{Username: l.Username, Confined: l.Confined, Rules: conv.Map(l.Rules, ruleFromAPI)}
}

// checkList returns a BadParam error if a list is invalid.
func checkList(l api.UserAccess) error {
	if err := admin.FeatureError(accesslist.CheckList(listFromAPI(l))); err != nil {
		return admin.Fail(admin.BadParam, accesslist.Describe(l.Username)+": "+err.Error())
	}
	return nil
}

// List returns the access rules of a username or of [raftstore.AllClients]. Error: *[admin.MissingError], with an empty list.
func (s Lists) List(username string) (api.UserAccess, error) {
	view := s.cluster.Store.View()
	if l := view.AccessList(username); l != nil {
		return listToAPI(view, l), nil
	}
	return api.UserAccess{Username: username, Rules: api.ListRules{}, Etag: listETag(view, username)}, noList(username)
}

// Existing is like List, but a deleted list that still confines its user does not exist, as in EMQX.
func (s Lists) Existing(username string) (api.UserAccess, error) {
	l, err := s.List(username)
	if l.Confined && len(l.Rules) == 0 {
		err = noList(username)
	}
	return l, err
}

func noList(username string) error {
	return admin.NotFound("user %.100q has no access rules", username)
}

// findLists returns limit of the users' lists that match, after skipping the first offset of them, and the
// number of all that match. A nil match selects every list.
func findLists(view raftstore.View, match func(*raftstore.AccessList) bool, offset, limit int) (rows []api.UserAccess, total int) {
	rows = []api.UserAccess{}
	if match == nil {
		_, total = view.CountAccessLists("")
		view.EachAccessList(offset, func(l *raftstore.AccessList) bool {
			rows = append(rows, listToAPI(view, l))
			return len(rows) < limit
		})
		return rows, total
	}
	view.EachAccessList(0, func(l *raftstore.AccessList) bool {
		if match(l) {
			total++
			if total > offset && len(rows) < limit {
				rows = append(rows, listToAPI(view, l))
			}
		}
		return true
	})
	return rows, total
}

// Page returns a page of the users' lists whose username contains like, as [Lists.Existing] sees them. Error: BadPage.
func (s Lists) Page(like string, w admin.Window) (admin.Page[api.UserAccess], error) {
	var match func(*raftstore.AccessList) bool
	if like != "" || s.cluster.Store.View().HasDeletedLists() {
		match = func(l *raftstore.AccessList) bool { return !l.IsDeleted() && strings.Contains(l.Username, like) }
	}
	return admin.PageOf(s.cluster, w, func(offset, limit int) ([]api.UserAccess, int, error) {
		rows, total := findLists(s.cluster.Store.View(), match, offset, limit)
		return rows, total, nil
	})
}

// Search returns the page after cursor of the lists whose username contains search, ignoring case. Error: BadPage.
func (s Lists) Search(search, cursor string, limit int) (api.UserAccessPage, error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return api.UserAccessPage{}, admin.Fail(admin.BadPage, "invalid cursor")
	}
	out, view := api.UserAccessPage{Enabled: s.cluster.Config().Bool(ListsKey)}, s.cluster.Store.View()
	search = strings.ToLower(search)
	if search == "" {
		before, _ := view.CountAccessLists(string(after))
		out.Items, out.Total = findLists(view, nil, before, limit+1)
	} else {
		out.Items, _ = findLists(view, func(l *raftstore.AccessList) bool {
			matches := strings.Contains(strings.ToLower(l.Username), search)
			if matches {
				out.Total++
			}
			return matches && l.Username > string(after)
		}, 0, limit+1)
	}
	if len(out.Items) > limit {
		out.Items, out.Next = out.Items[:limit], base64.RawURLEncoding.EncodeToString([]byte(out.Items[limit-1].Username))
	}
	return out, nil
}

// ListsKey is the configuration key that turns the access lists on and off.
const ListsKey = "mqtt.user_acl"

// keepsConfinement reports whether a user stays confined when its list loses its allow rules. With another value of mqtt.acl_nomatch, those
// rules confine nobody.
func keepsConfinement(c *admin.Cluster) bool {
	return c.Config().IsAuto(config.NoMatchKey)
}

// Edit changes the given lists, either all or none. It ends no user's confinement. The result has no PendingNodes yet. Errors: BadParam,
// Forbidden, CredentialExists, *[admin.MissingError], Quota, Conflict.
func (s Lists) Edit(ctx context.Context, edit raftstore.ListEdit, lists ...api.UserAccess) (api.UserAccessApplied, error) {
	if keepsConfinement(s.cluster) {
		ctx = raftstore.WithConfinement(ctx)
	}
	return s.edit(ctx, edit, lists)
}

// Release deletes the list of a user, and ends its confinement. Its result and its errors are those of [Lists.Edit].
func (s Lists) Release(ctx context.Context, username string) (api.UserAccessApplied, error) {
	return s.edit(ctx, DeleteLists, []api.UserAccess{{Username: username}})
}

// Replace is [Lists.Edit] for complete lists. No second request is needed to finish the change, so the nodes also check the subscriptions
// before it returns. The result has the nodes that have not finished.
func (s Lists) Replace(ctx context.Context, lists ...api.UserAccess) (api.UserAccessApplied, error) {
	applied, err := s.Edit(ctx, ReplaceLists, lists...)
	if err == nil {
		applied.PendingNodes = s.confirmSubscriptions(ctx, conv.Map(lists, func(l api.UserAccess) string { return l.Username }))
	}
	return applied, err
}

// ReplaceCommon is [Lists.Replace] for the list for all clients. With unconfine, a list without an allow rule confines nobody afterward.
func (s Lists) ReplaceCommon(ctx context.Context, rules api.ListRules, unconfine bool) (api.UserAccessApplied, error) {
	list := api.UserAccess{Username: AllClients, Rules: rules}
	if !unconfine {
		return s.Replace(ctx, list)
	}
	applied, err := s.edit(ctx, ReplaceLists, []api.UserAccess{list})
	if err == nil {
		applied.PendingNodes = s.confirmSubscriptions(ctx, []string{AllClients})
		applied.Warnings = append(applied.Warnings, s.describeCommonConfinement()...)
	}
	return applied, err
}

// Delete deletes the list of a user, and with unconfine also ends its confinement. A script may be about to store the list again, so the
// subscriptions are checked later, unless the deletion can only give access back. The result and the errors are those of [Lists.Replace].
func (s Lists) Delete(ctx context.Context, username string, unconfine bool) (applied api.UserAccessApplied, err error) {
	old := s.cluster.Store.View().AccessList(username)
	if unconfine {
		applied, err = s.Release(ctx, username)
	} else {
		applied, err = s.Edit(ctx, DeleteLists, api.UserAccess{Username: username})
	}
	switch {
	case err != nil:
	case old != nil && !old.HasAllowRule():
		applied.PendingNodes = s.confirmSubscriptions(ctx, []string{username})
	default:
		applied.PendingNodes = s.cluster.ConfirmAccess(ctx)
	}
	if err == nil && unconfine {
		applied.Warnings = append(applied.Warnings, s.describeCommonConfinement()...)
	}
	return applied, err
}

// describeCommonConfinement returns a warning if even a user without rules of its own is confined, so that ending a confinement frees nobody.
func (s Lists) describeCommonConfinement() []string {
	var cause string
	switch {
	case !deniesUnmatched(s.cluster, s.enforcer):
		return nil
	case !keepsConfinement(s.cluster):
		cause = config.NoMatchKey + " is deny"
	case s.cluster.Store.View().AccessList(AllClients).Confines():
		cause = "the list for all clients has or has had an allow rule"
	default:
		cause = "the common rules or a backend allow only some topics"
	}
	return []string{"every client is still denied what no rule allows, because " + cause}
}

// confirmSubscriptions is [admin.Cluster.ConfirmAccess] that also has the subscriptions checked against the lists of the given users.
func (s Lists) confirmSubscriptions(ctx context.Context, usernames []string) (pending []string) {
	change := raftstore.TakeChange(ctx)
	change.Lists = usernames
	_, pending = admin.ConfirmAccessBy(ctx, s.cluster, admin.AskConfirm.With(change))
	return pending
}

func (s Lists) edit(ctx context.Context, edit raftstore.ListEdit, lists []api.UserAccess) (api.UserAccessApplied, error) {
	out, before := api.UserAccessApplied{PendingNodes: []string{}, Warnings: []string{}}, s.cluster.Store.View()
	stored, seen := conv.Map(lists, listFromAPI), map[string]bool{}
	auditLists(ctx, edit, before, lists)
	for _, l := range lists {
		if l.Username == AllClients && caller.Of(ctx).Role == caller.Provisioner {
			return out, admin.Fail(admin.Forbidden, "the role provisioner cannot change the rules for all clients; nothing was changed")
		}
		if seen[l.Username] {
			return out, admin.Fail(admin.BadParam, fmt.Sprintf("user %.100q appears twice", l.Username))
		}
		seen[l.Username] = true
		if err := checkList(l); err != nil && edit != raftstore.RemoveTopics {
			return out, err
		}
	}
	enabled := s.cluster.Config().Bool(ListsKey)
	if edit == raftstore.DeleteAllLists && enabled {
		return out, admin.Fail(admin.BadParam, "the rules are in use: first disable the source built_in_database, which sets "+ListsKey+" to off")
	}
	write, err := ifListMatches(ctx, edit, before, lists)
	if err != nil {
		return out, err
	}
	switch err := s.cluster.Store.EditAccessLists(write, edit, stored...); {
	case errors.Is(err, raftstore.ErrExists):
		view := s.cluster.Store.View()
		i := max(0, slices.IndexFunc(lists, func(l api.UserAccess) bool { return !view.AccessList(l.Username).IsDeleted() }))
		return out, admin.Fail(admin.CredentialExists, fmt.Sprintf("user %.100q already has access rules", lists[i].Username))
	case errors.Is(err, raftstore.ErrNotFound):
		return out, noList(lists[0].Username)
	case errors.Is(err, raftstore.ErrLimit) && slices.ContainsFunc(lists, func(l api.UserAccess) bool { return before.AccessList(l.Username) == nil }):
		return out, admin.Fail(admin.Quota, "the cluster has reached its limit on the number of lists; delete the rules of other users first")
	case errors.Is(err, raftstore.ErrLimit):
		return out, admin.Fail(admin.Quota, fmt.Sprintf("%s would have more than %d rules", accesslist.Describe(lists[0].Username), raftstore.MaxListRules))
	case err != nil:
		return out, admin.FeatureError(err)
	}
	for _, l := range lists {
		if edited := s.cluster.Store.View().AccessList(l.Username); edited != nil && len(out.Warnings) == 0 {
			out.Warnings = listWarnings(s.enforcer.Chain(), edited)
		}
	}
	if common := s.cluster.Store.View().AccessList(AllClients); seen[AllClients] && common != nil && common.Confined {
		out.Warnings = append(out.Warnings, "the list for all clients has had an allow rule, so every client is still denied what no other rule allows; "+
			"to end that, run: lacewing ctl acl all-clients delete --unconfine")
	}
	if edit == DeleteLists && len(lists) == 1 && len(before.MembershipsOf(lists[0].Username)) > 0 {
		out.Warnings = append(out.Warnings, fmt.Sprintf("user %.100q keeps the rules of its groups, and stays confined as their member", lists[0].Username))
	}
	if !enabled {
		out.Warnings = append(out.Warnings, ListsKey+" is off, so the access rules of users do not apply")
	}
	if edit == ReplaceLists && len(stored) == 1 {
		out.Etag = etagOf(before, stored[0])
		if len(stored[0].Rules) == 0 { // it may have become a deleted list
			out.Etag = listETag(s.cluster.Store.View(), stored[0].Username)
		}
	}
	return out, nil
}

// ifListMatches returns the context for an edit under the request's precondition.
func ifListMatches(ctx context.Context, edit ListEdit, view raftstore.View, lists []api.UserAccess) (context.Context, error) {
	switch {
	case admin.PreconditionOf(ctx).IsZero():
		return ctx, nil
	case len(lists) != 1:
		return nil, admin.Fail(admin.BadParam, "If-Match and If-None-Match need a request with exactly one list")
	}
	name, what := lists[0].Username, "the list for all clients"
	if edit == DeleteLists && view.AccessList(name) == nil {
		return nil, noList(name)
	} else if name != AllClients {
		what = fmt.Sprintf("the list of user %.100q", name)
	}
	return admin.Conditional(ctx, what, func(v raftstore.View) string { return listETag(v, name) }), nil
}

// auditLists describes an edit for the audit log: the rules of a single list, or the names of several.
func auditLists(ctx context.Context, edit raftstore.ListEdit, view raftstore.View, lists []api.UserAccess) {
	if len(lists) != 1 {
		names := conv.Map(lists, func(l api.UserAccess) string { return l.Username })
		audit.Target(ctx, strings.TrimSpace("access rules of users "+strings.Join(names, " ")))
		return
	}
	audit.Target(ctx, "access rules: "+accesslist.Describe(lists[0].Username))
	var before, after any
	if old := view.AccessList(lists[0].Username); old != nil {
		before = listToAPI(view, old).Rules
	}
	switch edit {
	case raftstore.PrependRules:
		after = map[string]any{"added": lists[0].Rules}
	case raftstore.RemoveTopics:
		after = map[string]any{"removed_topics": conv.Map(lists[0].Rules, func(r api.ListRule) string { return r.Topic })}
	case raftstore.CreateLists, raftstore.ReplaceLists:
		after = lists[0].Rules
	}
	audit.Change(ctx, before, after)
}

// NoRetain is the suffix of the action of a rule that excludes retained messages.
const NoRetain = accesslist.NoRetain

// ListEdit is the kind of change that [Lists.Edit] makes.
type ListEdit = raftstore.ListEdit

// The kinds of changes, and the username of the list for all clients.
const (
	CreateLists, ReplaceLists   = raftstore.CreateLists, raftstore.ReplaceLists
	DeleteLists, DeleteAllLists = raftstore.DeleteLists, raftstore.DeleteAllLists
	PrependRules, RemoveTopics  = raftstore.PrependRules, raftstore.RemoveTopics
	AllClients                  = raftstore.AllClients
)

// listWarnings describes the rules of a list that do not match what their author meant. The result is never nil.
func listWarnings(chain accesslist.Chain, l *raftstore.AccessList) []string {
	warnings := topicWarnings(l.Rules)
	if rules, err := accesslist.Compile(l.Rules); err == nil { // checkList reports an invalid list
		warnings = append(warnings, rules.Warnings()...)
		if l.Username == AllClients {
			warnings = append(warnings, chain.Overrides(rules, func(i int) string { return fmt.Sprintf("rule %d (%.200s)", i+1, l.Rules[i]) })...)
		}
	}
	for i := range warnings {
		warnings[i] = accesslist.Describe(l.Username) + ": " + warnings[i]
	}
	return warnings
}

// topicWarnings describes the first rule whose topic cannot match what its author meant. The result is never nil.
func topicWarnings(rules []raftstore.AccessRule) []string {
	for _, r := range rules {
		if warning := acl.TopicWarning(strings.TrimPrefix(r.Topic, "eq ")); warning != "" {
			return []string{warning}
		}
		if accesslist.HasStrayCharacters(r.Topic) {
			return []string{fmt.Sprintf("%.100q has a control character, a byte order mark or a space at an end, and matches only topics that have it too", r.Topic)}
		}
	}
	return []string{}
}
