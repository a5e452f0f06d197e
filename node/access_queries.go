package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

var errNotCaughtUp = errors.New("the node has not received the latest metadata")

// answerAccess registers this node's part of the operations on access rules, revocations and runtime settings.
func (n *Node) answerAccess(q admin.Queries) {
	admin.AskAccessState.Answer(q, func(context.Context, struct{}) (admin.AccessState, error) { return n.accessState(), nil })
	admin.AskRulesText.Answer(q, func(context.Context, struct{}) (admin.RulesText, error) {
		n.applyClusterRules()
		set := n.acl.inEffect()
		return admin.RulesText{Source: set.source(), Text: string(set.text), Rules: set.Sources(), Warnings: set.Warnings()}, nil
	})
	admin.AskEnforceRules.Answer(q, func(ctx context.Context, version int) (admin.AccessState, error) {
		n.meta.Sync(ctx)
		if latest, _ := n.meta.View().AccessRules(); latest.Number < version {
			return admin.AccessState{}, admin.Away(n.name, errNotCaughtUp)
		}
		n.applyClusterRules()
		if err := n.acl.inEffect().invalid; err != nil {
			return admin.AccessState{}, admin.Away(n.name, err)
		}
		return n.accessState(), n.recheckSubscriptions(ctx)
	})
	admin.AskEnforceRevocations.Answer(q, func(ctx context.Context, _ struct{}) (struct{}, error) {
		if !n.meta.Sync(ctx) {
			return struct{}{}, admin.Away(n.name, errNotCaughtUp)
		}
		return struct{}{}, n.engine.RecheckLogins(ctx)
	})
	admin.AskDryRun.Answer(q, n.dryRunAccess)
	admin.AskOverrides.Answer(q, func(ctx context.Context, _ struct{}) ([]config.Override, error) {
		n.meta.Sync(ctx)
		return n.ownConfig().Overrides(), nil
	})
	admin.AskValue.Answer(q, func(_ context.Context, key string) (v lacewing.NodeValue, _ error) {
		if cfg := n.Config(); cfg.Has(key) {
			v.Node, v.Value = n.name, cfg.Raw(key)
			_, v.Source = cfg.Origin(key)
		}
		return v, nil
	})
	n.mgmt.service.AnswerUserImports(q)
}

func (s *ruleSet) source() lacewing.AccessRuleSource {
	switch {
	case s.version > 0:
		return lacewing.RulesFromCluster
	case s.file != "":
		return lacewing.RulesFromFile
	}
	return lacewing.RulesBuiltIn
}

func (n *Node) accessState() admin.AccessState {
	set := n.acl.inEffect()
	s := admin.AccessState{
		Rules:   lacewing.NodeAccessRules{Node: n.name, Source: set.source(), Version: set.version, File: set.file, Rules: set.Len(), Digest: set.digest},
		NoMatch: n.Config().String("mqtt.acl_nomatch"),
	}
	for _, p := range n.plugins.List() {
		if p.Active && plugins.Protects(p.Name) {
			s.AuthPlugins = append(s.AuthPlugins, p.Name)
		}
	}
	for _, c := range n.crls.All() {
		s.CRLs = append(s.CRLs, c.Lists().Digest())
	}
	slices.Sort(s.AuthPlugins)
	slices.Sort(s.CRLs)
	s.CRLs = slices.Compact(s.CRLs)
	return s
}

// dryRunAccess reports what the clients of this node would lose under other rules.
func (n *Node) dryRunAccess(ctx context.Context, q admin.DryRun) (out lacewing.AccessDryRun, err error) {
	var rules *acl.Rules
	if q.Text != "" {
		if rules, err = acl.Parse("", strings.NewReader(q.Text)); err != nil {
			return out, err
		}
	} else if set, err := n.acl.next(n.Config().Path(aclKey)); err == nil {
		rules = set.Rules
	} else {
		rules = n.acl.current.Load().Rules // as in applyClusterRules
	}
	last := ""
	out.Sessions, err = n.engine.PreviewAccess(ctx, ownAuthorizer, rules, func(l engine.AccessLoss) {
		if l.Client.ClientID != last {
			out.Clients, last = out.Clients+1, l.Client.ClientID
		}
		action, count := lacewing.LossSubscribe, &out.Subscriptions
		if l.Will {
			action, count = lacewing.LossWill, &out.Topics
		} else if l.Action == engine.ActionPublish {
			action, count = lacewing.LossPublish, &out.Topics
		}
		if *count++; len(out.Items) < q.Limit {
			out.Items = append(out.Items, lacewing.AccessLoss{
				Node: n.name, ClientId: l.Client.ClientID, Username: l.Client.Username, Connected: l.Connected,
				Action: action, Topic: l.Topic, Rule: l.Rule, Certain: l.Certain,
			})
		}
	})
	return out, err
}

// compareInterval is how often the leader compares the nodes' access settings.
const compareInterval = 5 * time.Second

// differences are the alarms for nodes that treat the same client differently. Nodes differ if they have different
// keys, and describe says what a node has.
var differences = []struct {
	alarm, title, advice string
	describe             func(admin.AccessState) (key, text string)
}{
	{"access_rules_differ", "The nodes have different access rules", "To give all nodes the same rules, run: lacewing ctl acl import FILE",
		func(s admin.AccessState) (key, text string) {
			return s.Rules.Digest + s.NoMatch, fmt.Sprintf("%s rules with checksum %.8s, acl_nomatch %s",
				strings.ReplaceAll(string(s.Rules.Source), "_", "-"), s.Rules.Digest, s.NoMatch)
		}},
	{"auth_plugins_differ", "The nodes have different authentication plugins", "To load a plugin everywhere, run: lacewing ctl plugins load NAME --all-nodes",
		func(s admin.AccessState) (key, text string) {
			text = listOrNone(s.AuthPlugins)
			return text, text
		}},
	{"crls_differ", "The nodes have different certificate revocation lists", "Copy the current CRL file to every node",
		func(s admin.AccessState) (key, text string) {
			text = listOrNone(s.CRLs)
			return text, "checksum " + text
		}},
}

func listOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// compareNodes raises the alarms in differences. Only the leader does, so that the cluster has each of them once. A
// difference must be found twice in a row, because a change reaches the nodes at slightly different times.
func (n *Node) compareNodes(ctx context.Context) {
	tick := time.NewTicker(compareInterval)
	defer tick.Stop()
	previous := make([]string, len(differences))
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		var states []admin.Of[admin.AccessState]
		if n.meta.Leads() && len(n.peers()) > 0 {
			states, _ = admin.AskAccessState.Ask(ctx, n.mgmt.service, "", struct{}{}) // it fails only when the node stops
		}
		for i, d := range differences {
			found := describeDifference(states, d.describe)
			if found == "" {
				n.setAlarm(d.alarm, "", "", "")
			} else if previous[i] != "" {
				n.setAlarm(d.alarm, "critical", d.title, found+". "+d.advice)
			}
			previous[i] = found
		}
	}
}

// describeDifference groups the nodes by their keys. It returns "" if there is only one group.
func describeDifference(states []admin.Of[admin.AccessState], describe func(admin.AccessState) (key, text string)) string {
	var keys, texts, nodes []string
	for _, s := range states {
		key, text := describe(s.Value)
		if i := slices.Index(keys, key); i >= 0 {
			nodes[i] += ", " + s.Node
		} else {
			keys, texts, nodes = append(keys, key), append(texts, text), append(nodes, s.Node)
		}
	}
	if len(keys) < 2 {
		return ""
	}
	for i := range nodes {
		nodes[i] += " (" + texts[i] + ")"
	}
	return strings.Join(nodes, "; ")
}
