package access

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// The queries about access rules.
const (
	askAccessState  admin.Query[struct{}, nodeState]          = "access_state"
	askRulesText    admin.Query[struct{}, rulesText]          = "access_rules"
	askEnforceRules admin.Query[int, nodeState]               = "enforce_rules"
	askDryRun       admin.Query[dryRun, api.AccessDryRun]     = "access_dry_run"
	askDryRunList   admin.Query[listDryRun, api.AccessDryRun] = "access.dry_run_list"
)

// nodeState is what decides who gets access on one node.
type nodeState struct {
	Rules        api.NodeAccessRules
	AuthPlugins  []string // the active authentication and ACL plugins, sorted
	Guards       *guards
	NoMatch      string            // mqtt.acl_nomatch
	CRLs         []string          // checksums of the CRL files, sorted
	ClientCAs    map[string]string // see Enforcer
	IsInheriting bool
	Unusable     string // why the node denies everything in place of its rules, or ""
}

// rulesText holds the access rules that a node has in effect.
type rulesText struct {
	Source   api.AccessRuleSource
	Text     string
	Rules    []acl.Source
	Warnings []string
}

// dryRun asks a node what its clients would lose under the rules in Text, or under its ACL file if Text is empty.
type dryRun struct {
	Text  string
	Limit int
}

// listDryRun asks a node what its clients would lose if List replaced the stored list of its username.
type listDryRun struct {
	List  api.UserAccess
	Limit int
}

// AccessRules returns the rules that the local node has in effect, and which rules each node has.
func (s *Service) AccessRules(ctx context.Context) (api.AccessRules, error) {
	latest, _ := s.cluster.Store.View().AccessRules() // read first, so that a concurrent change makes it too old and not too new
	s.enforcer.ApplyRules()
	own, err := admin.AskOne(ctx, s.cluster, "", askRulesText.With(struct{}{}))
	if err != nil {
		return api.AccessRules{}, err
	}
	states, err := askAccessState.Ask(ctx, s.cluster, "", struct{}{})
	out := api.AccessRules{
		Source: own.Source, Version: latest.Number, Text: own.Text, Warnings: append([]string{}, own.Warnings...),
		Rules: []api.AccessRule{}, Nodes: []api.NodeAccessRules{}, Consistent: true, Etag: s.rulesETag(latest),
	}
	for _, r := range own.Rules {
		out.Rules = append(out.Rules, api.AccessRule{Line: r.Line, Text: r.Text + "."})
	}
	for _, state := range states {
		out.Nodes = append(out.Nodes, state.Value.Rules)
		out.Consistent = out.Consistent && state.Value.Rules.Digest == out.Nodes[0].Digest
	}
	return out, err
}

func (s *Service) rulesETag(v raftstore.AccessVersion) string {
	return admin.ETag(s.cluster.Store.View(), v.Number, v.Time) // a restore can make a number repeat
}

var errNoRules = admin.Fail(admin.BadParam, "the text contains no rules; write {allow, all}. to allow everything")

// parseRules checks rules that are meant for the whole cluster. Error: BadParam.
func parseRules(text []byte) (*acl.Rules, error) {
	if len(text) > raftstore.MaxAccessRules {
		return nil, admin.Fail(admin.BadParam, fmt.Sprintf("the rules are larger than %d MB", raftstore.MaxAccessRules>>20))
	}
	rules, err := acl.Parse("", bytes.NewReader(text))
	switch {
	case err != nil:
		return nil, admin.Fail(admin.BadParam, err.Error())
	case rules.Len() == 0 && string(text) != noRulesText:
		return nil, errNoRules
	}
	return rules, nil
}

// PutAccessRules stores a new version of the cluster's rules and waits until the nodes enforce it. by is recorded as
// its author. Errors: BadParam, Conflict.
func (s *Service) PutAccessRules(ctx context.Context, c api.AccessRulesChange, by string) (api.AccessRulesApplied, error) {
	if c.Text == "" { // a version without text would return the nodes to their files
		return api.AccessRulesApplied{}, errNoRules
	}
	return s.storeRules(ctx, raftstore.AccessVersion{Text: []byte(c.Text), By: by, Comment: c.Comment}, c.BaseVersion)
}

// RollBackAccessRules is like PutAccessRules for the text of an earlier version. Version 0 returns the nodes to their
// ACL files. Errors: *[MissingError], Conflict.
func (s *Service) RollBackAccessRules(ctx context.Context, r api.AccessRulesRollback, by string) (api.AccessRulesApplied, error) {
	old, err := s.storedVersion(r.Version)
	if err != nil {
		return api.AccessRulesApplied{}, err
	}
	comment := fmt.Sprintf("rollback to version %d", r.Version)
	if r.Version == 0 {
		comment = "return to the nodes' ACL files"
	}
	return s.storeRules(ctx, raftstore.AccessVersion{Text: old.Text, By: by, Comment: cmp.Or(r.Comment, comment)}, r.BaseVersion)
}

// storeRules adds v as the latest version, unless that has the same text. If base is not nil, it must be the number of
// the latest version.
func (s *Service) storeRules(ctx context.Context, v raftstore.AccessVersion, base *int) (out api.AccessRulesApplied, err error) {
	audit.Target(ctx, "access rules")
	out.Warnings = []string{}
	if len(v.Text) > 0 {
		rules, err := parseRules(v.Text)
		if err != nil {
			return out, err
		}
		v.Rules, out.Rules, out.Warnings = rules.Len(), rules.Len(), append(out.Warnings, s.ruleWarnings(rules)...)
	}
	for err = raftstore.ErrExists; errors.Is(err, raftstore.ErrExists); { // another change may be stored first
		if !admin.CatchUp(ctx, s.cluster.Store.Sync) {
			return out, admin.Fail(admin.Retryable, "the cluster has no leader, so the rules cannot be changed")
		}
		latest, _ := s.cluster.Store.View().AccessRules()
		if base != nil && *base != latest.Number {
			return out, admin.Refuse(admin.StaleVersion, "the latest version of the rules is %d, not %d: review it and try again", latest.Number, *base)
		}
		out.Etag = s.rulesETag(latest)
		if err := admin.PreconditionOf(ctx).Check("the set of access rules", out.Etag); err != nil {
			return out, err
		}
		if out.Version, out.Changed, err = latest.Number, !bytes.Equal(latest.Text, v.Text), nil; out.Changed {
			out.Version++
			v.Number, v.Time = out.Version, s.cluster.Now().UnixNano()
			out.Etag = s.rulesETag(v)
			var before any
			if latest.Number > 0 {
				before = describeVersion(latest)
			}
			audit.Change(ctx, before, describeVersion(v)) // the history has the texts
			err = s.cluster.Store.PutAccessRules(ctx, v)
		}
	}
	if err == nil && len(v.Text) == 0 {
		err = s.acceptBuiltInRules(ctx)
	}
	if err != nil {
		return out, admin.FeatureError(err)
	}
	var states []nodeState
	states, out.PendingNodes = admin.ConfirmAccessBy(ctx, s.cluster, askEnforceRules.With(out.Version))
	out.Nodes = []api.NodeAccessRules{}
	for _, state := range states {
		out.Nodes = append(out.Nodes, state.Rules)
	}
	if len(v.Text) > 0 {
		return out, nil
	}
	for _, name := range out.PendingNodes {
		if state, err := askAccessState.AskOne(ctx, s.cluster, name, struct{}{}); err == nil && state.Unusable != "" {
			out.Warnings = append(out.Warnings, "the node "+name+" still rejects clients: "+state.Unusable)
		}
	}
	if len(out.Warnings) > 0 && !out.Changed {
		return out, admin.Fail(admin.Conflict, strings.Join(out.Warnings, "; "))
	}
	return out, nil
}

// acceptBuiltInRules lets the running nodes that have lost their ACL files use the built-in rules.
func (s *Service) acceptBuiltInRules(ctx context.Context) error {
	view := s.cluster.Store.View()
	for _, n := range s.cluster.Nodes() {
		if !view.UsesACLFile(n.ID(), n.Name()) {
			continue
		}
		state, err := askAccessState.AskOne(ctx, s.cluster, n.Name(), struct{}{})
		if err != nil || state.Rules.Source == api.RulesFromFile { // the caller reports the nodes that do not respond
			continue
		}
		if err := s.cluster.Store.SetUsesACLFile(ctx, n.ID(), n.Name(), false); err != nil {
			return err
		}
	}
	return nil
}

// storedVersion returns a version by its number. Version 0 is the empty one that precedes all others.
func (s *Service) storedVersion(number int) (raftstore.AccessVersion, error) {
	all := s.cluster.Store.View().AccessVersions()
	switch i := slices.IndexFunc(all, func(v raftstore.AccessVersion) bool { return v.Number == number }); {
	case i >= 0:
		return all[i], nil
	case number == 0:
		return raftstore.AccessVersion{}, nil
	case len(all) == 0:
		return raftstore.AccessVersion{}, admin.NotFound("the cluster has no stored access rules")
	}
	return raftstore.AccessVersion{}, admin.NotFound("version %d of the access rules does not exist; the cluster has versions %d to %d", number, all[0].Number, all[len(all)-1].Number)
}

func describeVersion(v raftstore.AccessVersion) api.AccessRuleVersion {
	return api.AccessRuleVersion{Version: v.Number, Time: time.Unix(0, v.Time).UTC().Truncate(time.Second), By: v.By, Comment: v.Comment, Rules: v.Rules, Files: len(v.Text) == 0}
}

// showVersion is describeVersion for a response.
func showVersion(v raftstore.AccessVersion) api.AccessRuleVersion {
	out := describeVersion(v)
	out.At = new(out.Time)
	return out
}

// AccessRuleVersions returns the stored versions without their texts, newest first.
func (s *Service) AccessRuleVersions() []api.AccessRuleVersion {
	all := []api.AccessRuleVersion{}
	for _, v := range slices.Backward(s.cluster.Store.View().AccessVersions()) {
		all = append(all, showVersion(v))
	}
	return all
}

// AccessRuleVersion returns a stored version with its text. Error: *[MissingError].
func (s *Service) AccessRuleVersion(number int) (api.AccessRuleVersion, error) {
	v, err := s.storedVersion(number)
	out := showVersion(v)
	out.Text = string(v.Text)
	return out, err
}

// DryRunAccessRules reports what the clients of all nodes would lose under other rules. Errors: BadParam, Forbidden,
// *[MissingError].
func (s *Service) DryRunAccessRules(ctx context.Context, r api.AccessDryRunRequest) (out api.AccessDryRun, err error) {
	q := dryRun{Limit: 100}
	if r.Limit != nil {
		q.Limit = *r.Limit
	}
	isProvisioner := caller.Of(ctx).Role == caller.Provisioner
	if isProvisioner { // the role cannot list clients or their topics
		q.Limit = 0
	}
	given := 0
	for _, is := range []bool{r.Text != nil, r.Version != nil, r.User != nil, r.AllClients != nil, r.Groups != nil} {
		if is {
			given++
		}
	}
	var list *api.UserAccess
	switch {
	case given != 1:
		return out, admin.Fail(admin.BadParam, "give either text or version, the rules of one list as user or all_clients, or groups")
	case isProvisioner && r.Groups == nil && r.User == nil:
		return out, admin.Fail(admin.Forbidden, "the role provisioner can try only the rules of a user, or a change of groups")
	case r.Groups != nil:
	case r.Cleanup != nil:
		return out, admin.Fail(admin.BadParam, "only a change of groups can have a cleanup")
	case r.User != nil:
		list = r.User
	case r.AllClients != nil:
		list = &api.UserAccess{Username: raftstore.AllClients, Rules: r.AllClients.Rules}
	case r.Text != nil:
		q.Text = *r.Text
	default:
		v, err := s.storedVersion(*r.Version)
		if err != nil {
			return out, err
		}
		q.Text = string(v.Text)
	}
	out.Items, out.Warnings = []api.AccessLoss{}, []string{}
	ask := askDryRun.With(q)
	if r.Groups != nil {
		changes, err := NewGroups(s).prepareDryRun(ctx, r, q.Limit, &out)
		if err != nil {
			return out, err
		}
		ask = askDryRunGroups.With(changes)
	} else if list != nil {
		if err := checkList(*list); err != nil {
			return out, err
		}
		ask, out.Rules = askDryRunList.With(listDryRun{*list, q.Limit}), len(list.Rules)
		out.Warnings = listWarnings(s.enforcer.Chain(), listFromAPI(*list))
	} else if r.Text != nil || q.Text != "" {
		rules, err := parseRules([]byte(q.Text))
		if err != nil {
			return out, err
		}
		out.Rules, out.Warnings = rules.Len(), append(out.Warnings, s.ruleWarnings(rules)...)
	}
	var results []api.AccessDryRun
	results, out.UncheckedNodes = admin.Confirm(ctx, s.cluster.Nodes(), ask)
	for _, of := range results {
		out.Sessions, out.Clients = out.Sessions+of.Sessions, out.Clients+of.Clients
		out.Subscriptions, out.Topics = out.Subscriptions+of.Subscriptions, out.Topics+of.Topics
		out.Narrowed, out.Queued = out.Narrowed+of.Narrowed, out.Queued+of.Queued
		out.Items = append(out.Items, of.Items...)
	}
	slices.SortStableFunc(out.Items, func(a, b api.AccessLoss) int { return cmp.Compare(a.ClientId, b.ClientId) })
	out.Items = out.Items[:min(len(out.Items), q.Limit)]
	if isProvisioner && out.Clients > 0 {
		out.Warnings = append(out.Warnings, "the role provisioner sees how many clients would lose access, but not which")
	}
	return out, nil
}
