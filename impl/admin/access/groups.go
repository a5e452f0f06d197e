package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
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

// maxGroupWarnings limits the warnings about one request, which can have many thousands of members.
const maxGroupWarnings = 10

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
		case m.HasExpired(now):
		case len(out.Items) < limit:
			out.Items = append(out.Items, api.GroupMembership{Group: m.Group, Username: m.Username, Until: untilToAPI(m)})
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

func untilToAPI(m raftstore.Membership) *time.Time {
	if m.Until == 0 {
		return nil
	}
	return new(time.Unix(m.Until, 0).UTC())
}

// Change applies all of the changes or none, and waits until the nodes enforce them. Errors: BadParam, *[admin.MissingError], Quota,
// Conflict.
func (s Groups) Change(ctx context.Context, items []api.GroupChange) (out api.GroupsApplied, err error) {
	before := s.enforcer.Chain()
	auditGroups(ctx, before.View, items)
	changes, err := s.parseChanges(items)
	if err != nil {
		return out, err
	}
	if err := s.cluster.Store.ChangeGroups(ctx, changes...); err != nil {
		return out, groupError(err)
	}
	out.Warnings = s.describeSurprises(before, s.cluster.Store.View(), changes)
	out.PendingNodes = s.cluster.ConfirmAccess(ctx)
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
		c := raftstore.GroupChange{Name: item.Name, Delete: item.Delete, RemoveMembers: item.RemoveMembers}
		var errs [4]error
		if item.Rules != nil {
			c.Rules, errs[0] = parseListRules(*item.Rules)
		}
		c.RemoveRules, errs[1] = parseListRules(item.RemoveRules)
		c.AddRules, errs[2] = parseListRules(item.AddRules)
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
		errs[3] = admin.FeatureError(raftstore.CheckGroupChange(c))
		if err := cmp.Or(errs[:]...); err != nil {
			return nil, fail("%v", err)
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// describeSurprises returns warnings about what the author of changes may not expect. after is the view with them. The result is never nil.
func (s Groups) describeSurprises(before accesslist.Chain, after raftstore.View, changes []raftstore.GroupChange) []string {
	if before.Disabled {
		return []string{ListsKey + " is off, so groups do not apply"}
	}
	warnings, chain := []string{}, before
	chain.View = after
	warn := func(text string) {
		if text != "" && len(warnings) < maxGroupWarnings {
			warnings = append(warnings, text)
		}
	}
	var unconfined []string // the new members that no rule has confined so far
	for _, c := range changes {
		for _, warning := range topicWarnings(slices.Concat(c.Rules, c.AddRules)) {
			warn(accesslist.DescribeGroup(c.Name) + ": " + warning)
		}
		for _, username := range c.RemoveMembers {
			if !slices.ContainsFunc(before.View.MembershipsOf(username), func(m raftstore.Membership) bool { return m.Group == c.Name }) {
				warn(fmt.Sprintf("user %.100q was not a member of %s", username, accesslist.DescribeGroup(c.Name)))
			}
		}
		g := after.Group(c.Name)
		for _, m := range c.AddMembers {
			if g != nil && len(warnings) < maxGroupWarnings {
				warn(chain.Shadow(m.Username, g))
			}
			if !before.Confines(&engine.ClientInfo{Username: m.Username, HasUsername: true}) {
				unconfined = append(unconfined, m.Username)
			}
		}
	}
	slices.Sort(unconfined)
	unconfined = slices.Compact(unconfined)
	if len(unconfined) == 0 || deniesUnmatched(s.cluster, s.enforcer) || chain.Next.DecidesEverything() {
		return warnings
	}
	who := fmt.Sprintf("user %.100q", unconfined[0])
	if len(unconfined) > 1 {
		who += fmt.Sprintf(" and %d more", len(unconfined)-1)
	}
	if !keepsConfinement(s.cluster) {
		return append(warnings, fmt.Sprintf("%s is allow, so %s may use every topic that no rule denies, with or without a group", config.NoMatchKey, who))
	}
	return append(warnings, "joining confines "+who+": what no rule allows is denied from now on, also after the membership ends")
}

// auditGroups describes changes for the audit log, with the rules that they replace or delete.
func auditGroups(ctx context.Context, view raftstore.View, items []api.GroupChange) {
	audit.Target(ctx, "access groups "+strings.Join(conv.Map(items, func(c api.GroupChange) string { return c.Name }), " "))
	replaced := map[string]api.ListRules{}
	for _, c := range items {
		if old := view.Group(c.Name); old != nil && (c.Delete || c.Rules != nil) {
			replaced[c.Name] = conv.Map(old.Rules, ruleToAPI)
		}
	}
	var before any
	if len(replaced) > 0 {
		before = replaced
	}
	audit.Change(ctx, before, items)
}

// prepareDryRun checks changes, and returns the question for the nodes and the warnings. Its errors are those of [Groups.Change].
func (s Groups) prepareDryRun(items []api.GroupChange, limit int) (q groupDryRun, warnings []string, err error) {
	if q.Changes, err = s.parseChanges(items); err != nil {
		return q, nil, err
	}
	after, err := s.cluster.Store.ViewWithGroups(q.Changes...)
	if err != nil {
		return q, nil, groupError(err)
	}
	q.Limit = limit
	return q, s.describeSurprises(s.enforcer.Chain(), after, q.Changes), nil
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
