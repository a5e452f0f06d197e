package manifest

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/accesslist"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// commonRules is the section with the list of access rules for all clients.
type commonRules struct {
	stored     api.ListRules
	etag       string
	isConfined bool
}

func (*commonRules) name() string { return "all_clients_rules" }

func (*commonRules) schema(schemas openapi3.Schemas) *openapi3.Schema {
	return describe(openapi3.NewArraySchema().WithItems(schemas["ListRule"].Value), "The list of access rules for all clients, which is checked before access_rules.")
}

func (s *commonRules) read(ctx context.Context, c *cluster) error {
	a, err := apiclient.Fetch[api.CommonAccess](c.Lacewing.GetCommonAccess(ctx))
	s.stored, s.etag, s.isConfined = a.Value.Rules, a.Value.Etag, a.Value.Confined
	return err
}

func (s *commonRules) export(*exporter) *yaml.Node {
	out := &yaml.Node{Kind: yaml.SequenceNode}
	for _, r := range s.stored {
		n := mapping()
		n.Style = yaml.FlowStyle
		add(n, "permission", textNode(r.Permission))
		add(n, "action", textNode(r.Action))
		add(n, "topic", textNode(r.Topic))
		out.Content = append(out.Content, n)
	}
	return out
}

func (s *commonRules) plan(_ context.Context, p *planner, want *value) {
	if want == nil {
		return
	}
	rules := api.ListRules{}
	_ = json.Unmarshal([]byte(jsonText(want.plain())), &rules) // it conforms to the schema
	if slices.Equal(rules, s.stored) {
		return
	}
	for i, r := range rules {
		one := []raftstore.AccessRule{accesslist.NewRule(r.Permission, r.Action, r.Topic)}
		err := raftstore.CheckAccessList(&raftstore.AccessList{Username: raftstore.AllClients, Rules: one})
		if err == nil {
			_, err = accesslist.Compile(one)
		}
		if err != nil {
			p.fail(want.items[i].line, "%s: %s", s.name(), strings.TrimPrefix(err.Error(), "rule 1: "))
		}
	}
	if len(rules) > raftstore.MaxListRules {
		p.fail(want.line, "%s has too many rules; the limit is %d", s.name(), raftstore.MaxListRules)
	}
	change := Change{Action: Update, Kind: "rules for all clients", Details: diffLines("rule", showRules(s.stored), showRules(rules)), line: want.line, phase: phaseAccess}
	etag := s.etag
	put := func(ctx context.Context, rules api.ListRules, unconfine bool) error {
		a, err := apiclient.Fetch[api.UserAccessApplied](p.Lacewing.PutCommonAccess(ctx, api.CommonAccess{Rules: rules, Unconfine: unconfine}, ifMatch(etag)))
		for _, w := range a.Value.Warnings {
			p.warn("%s", w)
		}
		p.warnIfPending(change, a.Value.PendingNodes)
		if err == nil {
			etag = a.Value.Etag
		}
		return err
	}
	change.run = func(ctx context.Context) error { return put(ctx, rules, false) }
	if len(rules) > 0 {
		lines := func(rules api.ListRules) []string { return slices.Collect(strings.Lines(showRules(rules))) }
		change.mayGrant = !onlyTightens(lines(s.stored), lines(rules), func(rule string) bool { return strings.HasPrefix(rule, "deny ") })
		change.undo = func(ctx context.Context) error { return put(ctx, append(api.ListRules{}, s.stored...), !s.isConfined) }
		p.changes = append(p.changes, change)
		return
	}
	change.phase = phaseUnset
	p.prune(change)
}

// showRules returns a line for each rule.
func showRules(rules api.ListRules) string {
	var b strings.Builder
	for _, r := range rules {
		fmt.Fprintln(&b, r.Permission, r.Action, r.Topic)
	}
	return b.String()
}
