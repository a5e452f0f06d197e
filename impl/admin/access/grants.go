package access

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
)

// A grantCursor is the position after a page of grants. It spares later pages the evaluation of the rows before and after them.
type grantCursor struct {
	Action engine.Action
	Holder accesslist.Grant // the last row, with only its source, group and username
	Rules  int              // the number of that holder's rows so far
	Total  int              // as counted for the first page
}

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
	var after, at, last grantCursor
	if text, err := base64.RawURLEncoding.DecodeString(cursor); cursor != "" && (err != nil || json.Unmarshal(text, &after) != nil) {
		return out, admin.Fail(admin.BadPage, "invalid cursor")
	}
	hasMore := false
	s.eachGrant(filter, action, after, func(a engine.Action, g accesslist.Grant) bool {
		if holder := (accesslist.Grant{Source: g.Source, Group: g.Group, Username: g.Username}); a != at.Action || holder != at.Holder {
			at = grantCursor{Action: a, Holder: holder}
		}
		at.Rules++
		out.Total++
		switch {
		case a == after.Action && at.wasShown(after):
		case len(out.Items) < limit:
			last = at
			out.Items = append(out.Items, api.TopicGrant{
				Action: a.String(), Source: string(g.Source), Username: cmp.Or(g.Username, g.SoleUsername), Group: g.Group, Until: conv.OptionalTime(g.Until), Rule: g.Rule,
			})
		default:
			hasMore = true
		}
		return !hasMore || cursor == ""
	})
	out.Total = cmp.Or(after.Total, out.Total)
	if last.Total = out.Total; hasMore {
		text, _ := json.Marshal(last) // it has only strings and numbers
		out.Next = base64.RawURLEncoding.EncodeToString(text)
	}
	return out, nil
}

// grantSources has the sources in the order of their rows.
var grantSources = []accesslist.Source{accesslist.UserList, accesslist.Group, accesslist.CommonList, accesslist.NextRules, noMatchSource}

const noMatchSource = "nomatch"

// wasShown reports whether the row at c, which has the action of end, is on the page that ends there or on an earlier one.
func (c grantCursor) wasShown(end grantCursor) bool {
	return c.Holder == end.Holder && c.Rules <= end.Rules || slices.Index(grantSources, c.Holder.Source) < slices.Index(grantSources, end.Holder.Source)
}

// eachGrant is accesslist.Chain.EachGrant for one or both actions, followed by the row of mqtt.acl_nomatch.
func (s Groups) eachGrant(filter, action string, from grantCursor, visit func(engine.Action, accesslist.Grant) bool) {
	chain, goesOn := s.enforcer.Chain(), true
	for _, a := range []engine.Action{engine.ActionPublish, engine.ActionSubscribe} {
		if !goesOn || a < from.Action || action != "" && action != a.String() {
			continue
		}
		if a > from.Action {
			from.Holder = accesslist.Grant{}
		}
		add := func(g accesslist.Grant) bool {
			goesOn = goesOn && visit(a, g)
			return goesOn
		}
		if isClosed := chain.EachGrant(a, filter, from.Holder, add); !isClosed && !deniesUnmatched(s.cluster, s.enforcer) {
			who := "every client"
			if keepsConfinement(s.cluster) {
				who = "every client that is not confined"
			}
			add(accesslist.Grant{Source: noMatchSource, Rule: config.NoMatchKey + " allows " + who + " what no rule denies"})
		}
	}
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
