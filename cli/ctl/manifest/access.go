package manifest

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

// accessRules is the section with the cluster's access rules.
type accessRules struct {
	nodes   []api.NodeAccessRules
	text    string // "" if the nodes use their ACL files
	version int
	etag    string
	common  []api.AccessRule // the rules in effect, if all nodes have the same
}

func (*accessRules) name() string { return "access_rules" }

func (*accessRules) schema(openapi3.Schemas) *openapi3.Schema {
	return describe(openapi3.NewStringSchema(), "The access rules of the cluster, in the syntax of the ACL file. Without any, each node uses its own ACL file.")
}

func (s *accessRules) read(ctx context.Context, c *cluster) error {
	a, err := apiclient.Fetch[api.AccessRules](c.Lacewing.GetAccessRules(ctx))
	s.nodes = a.Value.Nodes
	s.version, s.etag = a.Value.Version, a.Value.Etag
	if a.Value.Consistent {
		s.common = a.Value.Rules
	}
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
		p.warn("access rules: clients that lose access: %d; subscriptions that are suspended: %d", a.Value.Clients, a.Value.Subscriptions)
	}
	var stored api.AccessRulesApplied
	change.run = func(ctx context.Context) error {
		a, err := apiclient.Fetch[api.AccessRulesApplied](p.Lacewing.PutAccessRules(ctx, api.AccessRulesChange{Text: text, Comment: comment, BaseVersion: &s.version}, ifMatch(s.etag)))
		stored = a.Value
		p.warnIfPending(change, a.Value.PendingNodes)
		return err
	}
	change.mayGrant = !s.isTightenedBy(text)
	if !slices.ContainsFunc(s.nodes, lacksACLFile) {
		change.undo = func(ctx context.Context) error {
			back := api.AccessRulesRollback{Version: s.version, Comment: "Restored after a failed apply of " + filepath.Base(p.file), BaseVersion: &stored.Version}
			a, err := apiclient.Fetch[api.AccessRulesApplied](p.Lacewing.RollBackAccessRules(ctx, back, ifMatch(stored.Etag)))
			p.warnIfPending(change, a.Value.PendingNodes)
			return err
		}
	}
	p.changes = append(p.changes, change)
}

// lacksACLFile reports whether a node denies everything in place of its ACL file.
func lacksACLFile(n api.NodeAccessRules) bool {
	builtIn := []string{acl.Default().Digest(), acl.DefaultOfEMQ().Digest(), acl.DefaultOfEMQX5().Digest()}
	return n.Source == api.RulesBuiltIn && !slices.Contains(builtIn, n.Digest)
}

// isTightenedBy reports whether the rules in text are known to allow nothing new.
func (s *accessRules) isTightenedBy(text string) bool {
	rules, err := acl.Parse("", strings.NewReader(text))
	if err != nil || len(s.common) == 0 {
		return false
	}
	var before, after []string
	for _, r := range s.common {
		before = append(before, strings.TrimSuffix(r.Text, "."))
	}
	for _, r := range rules.Sources() {
		after = append(after, r.Text)
	}
	return onlyTightens(before, after, func(rule string) bool { return strings.HasPrefix(rule, "{deny") })
}

func (c *cluster) warnIfPending(change Change, nodes []string) {
	if len(nodes) > 0 {
		c.warn("%s: not confirmed by %s; a node applies the change as soon as it receives it from the cluster", change.Subject(), strings.Join(nodes, ", "))
	}
}
