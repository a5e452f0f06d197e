package access

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Authorizer is the name of the node's rules in the engine's authorization chain.
const Authorizer = "internal"

// Enforcer is the part of a node that applies the access rules to its clients.
type Enforcer interface {
	// ApplyRules puts the latest stored rules into effect.
	ApplyRules()
	// ApplyLists puts the latest stored lists and superuser flags into effect.
	ApplyLists()
	// ReviseUsers checks the subscriptions against the lists of the given users, which ApplyLists has applied. The error is that of ctx.
	ReviseUsers(ctx context.Context, usernames []string) error
	// AwaitGroups waits until the latest stored groups apply, also to subscriptions. The error is that of ctx.
	AwaitGroups(ctx context.Context) error
	// Chain returns the lists, the groups and the rules that are in effect.
	Chain() accesslist.Chain
	// ApplyBans disconnects the clients of the latest bans on client IDs.
	ApplyBans()
	// AwaitScan waits until all connections have been checked against the metadata up to a log index, which the node has applied.
	AwaitScan(ctx context.Context, index uint64) error
	RulesInEffect() RuleSet
	// FileRules returns the rules that would apply if the cluster had none.
	FileRules() *acl.Rules
	// RecheckSubscriptions suspends the subscriptions that the rules in effect deny.
	RecheckSubscriptions(ctx context.Context) error
	// PasswordFile returns the users of mosquitto's files, if the node runs any.
	PasswordFile() PasswordFile
	// CRLDigests returns the checksums of the certificate revocation lists.
	CRLDigests() []string
	// ClientCAs describes the CAs that verify client certificates, by the key of each listener that has any.
	ClientCAs() map[string]string
	// IsInheriting reports whether the node is new, and rejects clients until it has the settings of the members.
	IsInheriting() bool
}

// RuleSet is one version of a node's ACL file or of the cluster's rules.
type RuleSet struct {
	*acl.Rules
	Source  api.AccessRuleSource
	Text    []byte
	File    string
	Digest  string
	Version int   // of the cluster's rules; otherwise 0
	Invalid error // why the cluster's rules could not be parsed
}

var errNotCaughtUp = errors.New("the node has not received the latest metadata")

// answerRules registers this node's part of the operations on access rules and bans.
func (s *Service) answerRules(q admin.Queries) {
	askAccessState.Answer(q, func(context.Context, struct{}) (nodeState, error) { return s.accessState(), nil })
	askRulesText.Answer(q, func(context.Context, struct{}) (rulesText, error) {
		s.enforcer.ApplyRules()
		set := s.enforcer.RulesInEffect()
		return rulesText{Source: set.Source, Text: string(set.Text), Rules: set.Sources(), Warnings: set.Warnings()}, nil
	})
	askEnforceRules.Answer(q, func(ctx context.Context, version int) (nodeState, error) {
		s.cluster.Store.Sync(ctx)
		if latest, _ := s.cluster.Store.View().AccessRules(); latest.Number < version {
			return nodeState{}, admin.NodeDownError(s.cluster.NodeName(), errNotCaughtUp)
		}
		s.enforcer.ApplyRules()
		if err := s.enforcer.RulesInEffect().Invalid; err != nil {
			return nodeState{}, admin.NodeDownError(s.cluster.NodeName(), err)
		}
		return s.accessState(), s.enforcer.RecheckSubscriptions(ctx)
	})
	admin.AskConfirm.Answer(q, s.confirm)
	askDryRun.Answer(q, s.dryRunAccess)
	askDryRunList.Answer(q, s.dryRunList)
	askDryRunGroups.Answer(q, s.dryRunGroups)
}

// confirm answers admin.AskConfirm.
func (s *Service) confirm(ctx context.Context, change raftstore.AccessChange) (none struct{}, _ error) {
	if err := s.cluster.Store.AwaitIndex(ctx, change.Index); err != nil {
		return none, admin.NodeDownError(s.cluster.NodeName(), errNotCaughtUp)
	}
	s.enforcer.ApplyBans()
	if change.Rules {
		s.enforcer.ApplyRules()
		s.enforcer.ApplyLists()
	}
	for kind, names := range change.Revoked {
		if err := s.cluster.Engine.RecheckAccounts(ctx, CredentialKind(kind).account(), names); err != nil {
			return none, err
		}
	}
	if change.List != "" {
		change.Lists = append(change.Lists, change.List)
	}
	if len(change.Lists) > 0 {
		if err := s.enforcer.ReviseUsers(ctx, change.Lists); err != nil {
			return none, err
		}
	}
	if change.Groups {
		if err := s.enforcer.AwaitGroups(ctx); err != nil {
			return none, err
		}
	}
	if change.Scan {
		return none, s.enforcer.AwaitScan(ctx, change.Index)
	}
	return none, nil
}

func (s *Service) accessState() nodeState {
	set := s.enforcer.RulesInEffect()
	state := nodeState{
		Rules:        api.NodeAccessRules{Node: s.cluster.NodeName(), Source: set.Source, Version: set.Version, File: set.File, Rules: set.Len(), Digest: set.Digest},
		NoMatch:      s.cluster.Config().String("mqtt.acl_nomatch"),
		CRLs:         s.enforcer.CRLDigests(),
		ClientCAs:    s.enforcer.ClientCAs(),
		IsInheriting: s.enforcer.IsInheriting(),
	}
	if set.File != "" {
		state.Rules.TranslatedFrom = admin.OriginalACLFile(s.cluster.Config())
	}
	if set.Invalid != nil {
		state.Unusable = set.Invalid.Error()
	}
	var active []string
	for _, p := range s.cluster.Plugins.List() {
		if !p.Active {
			continue
		}
		active = append(active, p.Name)
		if s.cluster.Plugins.Protects(p.Name) {
			state.AuthPlugins = append(state.AuthPlugins, p.Name)
		}
	}
	slices.Sort(state.AuthPlugins)
	state.Guards = readGuards(s.cluster.Config(), active, state.AuthPlugins)
	slices.Sort(state.CRLs)
	state.CRLs = slices.Compact(state.CRLs)
	return state
}

// dryRunAccess reports what the clients of this node would lose under other rules.
func (s *Service) dryRunAccess(ctx context.Context, q dryRun) (out api.AccessDryRun, err error) {
	chain := s.enforcer.Chain()
	if q.Text == "" {
		chain.Next = s.enforcer.FileRules()
	} else if chain.Next, err = acl.Parse("", strings.NewReader(q.Text)); err != nil {
		return out, err
	}
	return s.preview(ctx, chain, q.Limit)
}

// dryRunList reports what the clients of this node would lose under another version of one list.
func (s *Service) dryRunList(ctx context.Context, q listDryRun) (api.AccessDryRun, error) {
	l := listFromAPI(q.List)
	if keepsConfinement(s.cluster) && s.cluster.Store.View().AccessList(l.Username).Confines() {
		l.Confined = true
	}
	chain := s.enforcer.Chain()
	chain.Trial = l
	return s.preview(ctx, chain, q.Limit)
}

func (s *Service) preview(ctx context.Context, chain accesslist.Chain, limit int) (out api.AccessDryRun, err error) {
	last, lastQueue := "", ""
	out.Sessions, err = s.cluster.Engine.PreviewAccess(ctx, Authorizer, draft{chain, s.enforcer.Chain()}, func(l engine.AccessLoss) {
		if l.Client.ClientID != last {
			out.Clients, last = out.Clients+1, l.Client.ClientID
		}
		action, count := api.LossSubscribe, &out.Subscriptions
		if l.Will {
			action, count = api.LossWill, &out.Topics
		} else if l.Action == engine.ActionPublish {
			action, count = api.LossPublish, &out.Topics
		} else if len(l.Withheld) > 0 {
			count = &out.Narrowed
		}
		*count++
		if l.Queued > 0 && l.Client.ClientID != lastQueue {
			out.Queued, lastQueue = out.Queued+l.Queued, l.Client.ClientID
		}
		if len(out.Items) < limit {
			out.Items = append(out.Items, api.AccessLoss{
				Node: s.cluster.NodeName(), ClientId: l.Client.ClientID, Username: l.Client.Username, Connected: l.Connected,
				Action: action, Topic: l.Topic, Rule: l.Rule, Certain: l.Certain, Withheld: l.Withheld, Queued: l.Queued,
			})
		}
	})
	return out, err
}

// DeniesUnmatched reports whether this node denies what no rule matches, for a client that has no rules of its own.
func DeniesUnmatched(s *Service) bool { return deniesUnmatched(s.cluster, s.enforcer) }

func deniesUnmatched(c *admin.Cluster, e Enforcer) bool {
	return c.Engine.ExplainNoMatch(&engine.ClientInfo{}, engine.ActionPublish, e.Chain()).Verdict == engine.Deny
}
