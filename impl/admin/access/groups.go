package access

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// askDryRunGroups returns what the clients of a node would lose by a change of groups.
const askDryRunGroups admin.Query[groupDryRun, api.AccessDryRun] = "access.dry_run_groups"

type groupDryRun struct {
	Changes []raftstore.GroupChange
	Limit   int
}

// Groups manages the access groups, and reports who may use a topic. It is safe for concurrent use.
type Groups struct {
	cluster  *admin.Cluster
	enforcer Enforcer
}

// NewGroups returns the Groups that go with s.
func NewGroups(s *Service) Groups { return Groups{s.cluster, s.enforcer} }

// Search returns the page after cursor of the groups whose name contains search, ignoring case, and equals name unless that is empty.
// Error: BadPage.
func (s Groups) Search(name, search, cursor string, limit int) (api.AccessGroups, error) {
	after, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return api.AccessGroups{}, admin.Fail(admin.BadPage, "invalid cursor")
	}
	chain, search := s.enforcer.Chain(), strings.ToLower(search)
	out, expired := api.AccessGroups{Items: []api.AccessGroup{}, Enabled: !chain.Disabled}, countExpired(chain)
	add := func(g *raftstore.Group) bool {
		if g == nil || search != "" && !strings.Contains(strings.ToLower(g.Name), search) {
			return true
		}
		switch out.Total++; {
		case g.Name <= string(after):
		case len(out.Items) < limit:
			members := chain.View.CountMemberships(g.Name) - expired[g.Name]
			out.Items = append(out.Items, api.AccessGroup{Name: g.Name, Rules: conv.Map(g.Rules, ruleToAPI), Members: members})
		case out.Next == "":
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(out.Items[limit-1].Name))
		}
		return true
	}
	if name != "" {
		add(chain.View.Group(name))
	} else {
		chain.View.EachGroup(add)
	}
	return out, nil
}

// countExpired returns the number of expired memberships that are still stored, by group. The key "" has their total.
func countExpired(chain accesslist.Chain) map[string]int {
	counts := map[string]int{}
	chain.View.EachExpiringMembership(0, chain.Now.Unix(), func(m raftstore.Membership) {
		counts[m.Group]++
		counts[""]++
	})
	return counts
}

// Memberships returns the page after cursor of the memberships that have not expired. group and username select them, unless they are empty.
// Errors: BadPage, *[admin.MissingError].
func (s Groups) Memberships(group, username, cursor string, limit int) (api.GroupMemberships, error) {
	chain, out := s.enforcer.Chain(), api.GroupMemberships{Items: []api.GroupMembership{}}
	position, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return out, admin.Fail(admin.BadPage, "invalid cursor")
	}
	if group != "" && chain.View.Group(group) == nil {
		return out, admin.NotFound("group %.256q does not exist", group)
	}
	var after raftstore.Membership
	after.Group, after.Username, _ = strings.Cut(string(position), "\x00")
	now := chain.Now.Unix()
	add := func(m raftstore.Membership) bool {
		switch {
		case m.HasExpired(now), m.Group == after.Group && m.Username == after.Username:
		case len(out.Items) < limit:
			out.Items = append(out.Items, api.GroupMembership{Group: m.Group, Username: m.Username, Until: conv.OptionalTime(m.Until)})
		default:
			last := out.Items[limit-1]
			out.Next = base64.RawURLEncoding.EncodeToString([]byte(last.Group + "\x00" + last.Username))
		}
		return out.Next == ""
	}
	if username == "" {
		out.Total = chain.View.CountMemberships(group) - countExpired(chain)[group]
		chain.View.EachMembership(group, after, add)
		return out, nil
	}
	for _, m := range chain.View.MembershipsOf(username) {
		if m.HasExpired(now) || group != "" && m.Group != group {
			continue
		}
		if out.Total++; m.Group > after.Group {
			add(m)
		}
	}
	return out, nil
}

// Change applies all of the changes or none, waits until the nodes enforce them, and then runs their cleanup. Errors: BadParam,
// *[admin.MissingError], Quota, Conflict, Forbidden.
func (s Groups) Change(ctx context.Context, r api.GroupChanges) (out api.GroupsApplied, err error) {
	before := s.enforcer.Chain()
	auditGroups(ctx, before.View, r)
	changes, err := s.parseChanges(r.Items)
	if err != nil {
		return out, err
	}
	sale, err := s.prepareSale(ctx, changes, r.Cleanup)
	if err != nil {
		return out, err
	}
	if err := s.cluster.Store.ChangeGroups(ctx, changes...); err != nil {
		return out, groupError(err)
	}
	out.Warnings = s.describeSurprises(before, s.cluster.Store.View(), changes)
	out.PendingNodes = s.cluster.ConfirmAccess(ctx)
	sale.finish(ctx, &out)
	return out, nil
}

func groupError(err error) error {
	switch refusal, isRefusal := errors.AsType[*raftstore.GroupError](err); {
	case !isRefusal:
		return admin.FeatureError(err)
	case errors.Is(err, raftstore.ErrLimit):
		return admin.Fail(admin.Quota, refusal.Reason+"; nothing was changed")
	default:
		return admin.NotFound("%s; nothing was changed", refusal.Reason)
	}
}

// parseChanges converts and checks changes, as far as that needs no stored group. Error: BadParam.
func (s Groups) parseChanges(items []api.GroupChange) (changes []raftstore.GroupChange, _ error) {
	now, seen := s.enforcer.Chain().Now(), map[string]bool{}
	for _, item := range items {
		fail := func(format string, args ...any) error {
			return admin.Fail(admin.BadParam, fmt.Sprintf("group %.256q: ", item.Name)+fmt.Sprintf(format, args...))
		}
		if seen[item.Name] {
			return nil, fail("it appears twice; combine its changes")
		}
		seen[item.Name] = true
		c := raftstore.GroupChange{
			Name: item.Name, Delete: item.Delete, RemoveRules: rulesFromAPI(item.RemoveRules), AddRules: rulesFromAPI(item.AddRules), RemoveMembers: item.RemoveMembers,
		}
		if item.Rules != nil {
			c.Rules = rulesFromAPI(*item.Rules)
		}
		for _, m := range item.AddMembers {
			member := raftstore.Membership{Username: m.Username}
			if m.Until != nil {
				member.Until = m.Until.Unix()
			}
			if m.Until != nil && member.Until <= now.Unix() {
				return nil, fail("the membership of %.100q would expire in the past; the time on this node is %s", m.Username, now.UTC().Format(time.RFC3339))
			}
			c.AddMembers = append(c.AddMembers, member)
		}
		if err := admin.FeatureError(accesslist.CheckGroupChange(c)); err != nil {
			return nil, fail("%v", err)
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// auditGroups describes a request for the audit log, with the rules that it replaces or deletes.
func auditGroups(ctx context.Context, view raftstore.View, r api.GroupChanges) {
	audit.Summarize(ctx, summarizeGroups(view, r))
	replaced := map[string]api.ListRules{}
	for _, c := range r.Items {
		if old := view.Group(c.Name); old != nil && (c.Delete || c.Rules != nil) {
			replaced[c.Name] = conv.Map(old.Rules, ruleToAPI)
		}
	}
	var before, after any = nil, r.Items
	if len(replaced) > 0 {
		before = replaced
	}
	if r.Cleanup != nil {
		after = r
	}
	audit.Change(ctx, before, after)
}

// summarizeGroups names the groups of a request, what it does with them, and the users that it concerns, so that a search finds each.
func summarizeGroups(view raftstore.View, r api.GroupChanges) string {
	moved := movedRules(conv.Map(r.Items, func(c api.GroupChange) raftstore.GroupChange {
		return raftstore.GroupChange{Name: c.Name, RemoveRules: rulesFromAPI(c.RemoveRules), AddRules: rulesFromAPI(c.AddRules)}
	}))
	var acts []string
	add := func(is bool, words ...string) {
		if is {
			acts = append(acts, strings.Join(words, " "))
		}
	}
	topics := func(rules []api.ListRule) string {
		return strings.Join(slices.Compact(conv.Map(rules, func(r api.ListRule) string { return r.Topic })), " ")
	}
	for _, c := range r.Items {
		exists, isSeller := view.Group(c.Name) != nil, len(moved[c.Name]) > 0
		add(c.Delete, "delete", c.Name)
		add(c.Rules != nil && !exists, "create", c.Name)
		add(c.Rules != nil && exists, "replace the rules of", c.Name)
		add(isSeller, "move rules for", topics(c.RemoveRules), "from", c.Name)
		add(len(c.RemoveRules) > 0 && !isSeller, "remove rules from", c.Name)
		add(len(c.AddRules) > 0, "add rules to", c.Name)
		add(len(c.RemoveMembers) > 0, "remove members", strings.Join(c.RemoveMembers, " "), "from", c.Name)
		add(len(c.AddMembers) > 0, "add members", strings.Join(conv.Map(c.AddMembers, func(m api.GroupMember) string { return m.Username }), " "), "to", c.Name)
	}
	if c := r.Cleanup; c != nil {
		add(len(c.DeviceUsers) > 0, "end the sessions of", strings.Join(c.DeviceUsers, " "))
		add(len(c.Retained) > 0, "delete the retained messages of", strings.Join(c.Retained, " "))
	}
	groups := "access groups " + strings.Join(conv.Map(r.Items, func(c api.GroupChange) string { return c.Name }), " ")
	return strings.TrimSuffix(groups+": "+strings.Join(acts, "; "), ": ")
}

// prepareDryRun checks changes, and returns the question for the nodes. It adds the warnings and the counts of the cleanup to out. Its
// errors are those of [Groups.Change].
func (s Groups) prepareDryRun(ctx context.Context, r api.AccessDryRunRequest, limit int, out *api.AccessDryRun) (q groupDryRun, err error) {
	if q.Changes, err = s.parseChanges(r.Groups); err != nil {
		return q, err
	}
	sale, err := s.prepareSale(ctx, q.Changes, r.Cleanup)
	if err != nil {
		return q, err
	}
	after, err := s.cluster.Store.ViewWithGroups(q.Changes...)
	if err != nil {
		return q, groupError(err)
	}
	q.Limit, out.Warnings = limit, s.describeSurprises(s.enforcer.Chain(), after, q.Changes)
	sale.preview(ctx, out)
	return q, nil
}

// dryRunGroups answers askDryRunGroups.
func (s *Service) dryRunGroups(ctx context.Context, q groupDryRun) (out api.AccessDryRun, err error) {
	chain := s.enforcer.Chain()
	if chain.View, err = s.cluster.Store.ViewWithGroups(q.Changes...); err != nil {
		return out, groupError(err)
	}
	return s.preview(ctx, chain, q.Limit)
}

// A draft is a chain that a dry run tries.
type draft struct {
	accesslist.Chain
	present accesslist.Chain
}

// RuleFor implements engine.RuleNamer. It also names the group whose grant a client would lose.
func (d draft) RuleFor(c *engine.ClientInfo, q engine.AccessRequest) string {
	rule, group := d.Chain.RuleFor(c, q), d.present.GroupFor(c, q)
	if group == "" {
		return rule
	}
	return strings.TrimSuffix("no longer allowed by "+accesslist.DescribeGroup(group)+"; "+rule, "; ")
}
