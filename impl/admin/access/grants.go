package access

import (
	"context"
	"fmt"
	"strconv"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// Grants returns the page after cursor of the rules that allow some topic of a filter, with the users that they apply to. action is
// "publish", "subscribe", or empty for both. Errors: BadParam, BadPage, Forbidden.
func (s Groups) Grants(ctx context.Context, filter, action, cursor string, limit int) (api.TopicGrants, error) {
	out := api.TopicGrants{Items: []api.TopicGrant{}}
	if !topic.ValidFilter(filter) {
		return out, admin.Fail(admin.BadParam, fmt.Sprintf("%.100q is not a valid topic or filter", filter))
	}
	if err := admin.CheckFilter(ctx, filter); err != nil {
		return out, err
	}
	skip, err := strconv.ParseUint("0"+cursor, 10, 30)
	if err != nil {
		return out, admin.Fail(admin.BadPage, "invalid cursor")
	}
	chain := s.enforcer.Chain()
	for _, a := range []engine.Action{engine.ActionPublish, engine.ActionSubscribe} {
		if action != "" && action != a.String() {
			continue
		}
		add := func(g accesslist.Grant) {
			if out.Total++; out.Total > int(skip) && len(out.Items) < limit {
				out.Items = append(out.Items, api.TopicGrant{
					Action: a.String(), Source: string(g.Source), Username: g.Username, Group: g.Group, Until: conv.OptionalTime(g.Until), Rule: g.Rule,
				})
			}
		}
		if isClosed := chain.EachGrant(a, filter, add); !isClosed && !deniesUnmatched(s.cluster, s.enforcer) {
			who := "every client"
			if keepsConfinement(s.cluster) {
				who = "every client that is not confined"
			}
			add(accesslist.Grant{Source: "nomatch", Rule: config.NoMatchKey + " allows " + who + " what no rule denies"})
		}
	}
	if end := int(skip) + len(out.Items); end < out.Total {
		out.Next = strconv.Itoa(end)
	}
	return out, nil
}

// ruleWarnings describes the mistakes in rules that are meant for the cluster, and the deny rules that lists or groups override.
func (s *Service) ruleWarnings(rules *acl.Rules) []string {
	chain := s.enforcer.Chain()
	if chain.Style.NextCanDeny {
		return rules.Warnings()
	}
	overridden := chain.Overrides(rules, func(index int) string {
		source := rules.Sources()[index]
		return fmt.Sprintf("line %d: %.200s", source.Line, source.Text)
	})
	return append(rules.Warnings(), overridden...)
}
