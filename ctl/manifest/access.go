package manifest

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// accessRules is the section with the cluster's access rules.
type accessRules struct {
	nodes   []api.NodeAccessRules
	text    string // "" if the nodes use their ACL files
	version int
	etag    string
}

func (*accessRules) name() string { return "access_rules" }

func (*accessRules) schema(openapi3.Schemas) *openapi3.Schema {
	return describe(openapi3.NewStringSchema(), "The access rules of the cluster, in the syntax of the ACL file. Without any, each node uses its own ACL file.")
}

func (s *accessRules) read(ctx context.Context, c *cluster) error {
	a, err := apiclient.Fetch[api.AccessRules](c.Lacewing.GetAccessRules(ctx))
	s.nodes = a.Value.Nodes
	s.version, s.etag = a.Value.Version, a.Value.Etag
	if a.Value.Source == api.RulesFromCluster {
		s.text = a.Value.Text
	}
	return err
}

func (s *accessRules) export(e *exporter) *yaml.Node {
	for _, n := range s.nodes {
		if n.Source == api.RulesFromFile {
			e.warn("the ACL file %s of %s is not exported; to include its rules, run: lacewing ctl acl import FILE", n.File, n.Node)
		}
	}
	return textNode(s.text)
}

func (s *accessRules) plan(ctx context.Context, p *planner, want *value) {
	if want == nil || strings.TrimSpace(want.text()) == strings.TrimSpace(s.text) {
		return
	}
	text, comment := want.text(), "Applied from "+filepath.Base(p.file)
	change := Change{Action: Update, Kind: "access rules", Details: diffLines("text", s.text, text), line: want.line, phase: phaseAccess}
	if strings.TrimSpace(text) == "" {
		change.Kind, change.phase = "the cluster's access rules", phaseUnset
		change.run = func(ctx context.Context) error {
			return apiclient.Do(p.Lacewing.RollBackAccessRules(ctx, api.AccessRulesRollback{Comment: comment, BaseVersion: &s.version}, ifMatch(s.etag)))
		}
		p.prune(change)
		return
	}
	a, err := apiclient.Fetch[api.AccessDryRun](p.Lacewing.DryRunAccessRules(ctx, api.AccessDryRunRequest{Text: &text}))
	if err != nil {
		line, reason := splitLine(err.Error())
		p.fail(want.lineOf(line), "access rules: %s", reason)
		return
	}
	for _, w := range a.Value.Warnings {
		p.warn("access rules: %s", w)
	}
	if a.Value.Clients > 0 {
		p.warn("access rules: clients that lose access: %d; subscriptions that are removed: %d", a.Value.Clients, a.Value.Subscriptions)
	}
	change.run = func(ctx context.Context) error {
		a, err := apiclient.Fetch[api.AccessRulesApplied](p.Lacewing.PutAccessRules(ctx, api.AccessRulesChange{Text: text, Comment: comment, BaseVersion: &s.version}, ifMatch(s.etag)))
		p.warnIfPending(change, a.Value.PendingNodes)
		return err
	}
	p.changes = append(p.changes, change)
}

func (c *cluster) warnIfPending(change Change, nodes []string) {
	if len(nodes) > 0 {
		c.warn("%s: not confirmed by %s; a node applies the change as soon as it receives it from the cluster", change.Subject(), strings.Join(nodes, ", "))
	}
}
