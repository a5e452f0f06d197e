package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/gen/lacewing"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// isLinked reports whether the node appears to exchange messages with the old broker.
func (m *importer) isLinked() bool {
	return slices.ContainsFunc(m.state.Nodes, func(n api.ImportNode) bool { return n.Adopts || len(n.Bridges) > 0 })
}

// linkedRules returns the row that says why rules are imported disabled, if they are.
func (m *importer) linkedRules() []inventory.Row {
	if !m.isLinked() || !slices.ContainsFunc(m.inv.SQLRules, func(r rules.Rule) bool { return !r.Disabled }) {
		return nil
	}
	return []inventory.Row{{
		Kind: inventory.SQLRules, Name: "all new rules", Result: inventory.Changed,
		Why:  "imported disabled, because the node has a bridge or adopt.from, and both brokers would run them on the same messages",
		Todo: "when you disable a rule at the old broker, run: lacewing ctl rules enable NAME",
	}}
}

// importSQLRules creates the sinks and the rules that the node does not have. It changes none that exist.
func (m *importer) importSQLRules(ctx context.Context) error {
	m.report.Rows = append(m.report.Rows, m.linkedRules()...)
	client, foreign := m.node.Lacewing, map[string]bool{}
	for _, s := range m.inv.Sinks {
		isSame, err := m.create(ctx, inventory.Sinks, s.Name,
			func(ctx context.Context) (*http.Response, error) { return client.CreateSink(ctx, sinkSpec(s)) },
			func(ctx context.Context) (bool, error) {
				got, err := apiclient.Fetch[lacewing.SinkSpec](client.GetSink(ctx, s.Name))
				want := sinkSpec(s.Redacted())
				return got.Value.Type == want.Type && maps.Equal(got.Value.Settings, want.Settings), err
			})
		foreign[s.Name] = !isSame
		if err != nil {
			return err
		}
	}
	for _, r := range m.inv.SQLRules {
		// A sink of the same name that the node has of its own must not receive rows unasked.
		hasForeignSink := slices.ContainsFunc(r.Sinks(), func(name string) bool { return foreign[name] })
		r.Disabled = r.Disabled || m.isLinked() || hasForeignSink
		before := m.report.of(inventory.SQLRules).Here
		_, err := m.create(ctx, inventory.SQLRules, r.Name,
			func(ctx context.Context) (*http.Response, error) { return client.CreateRule(ctx, ruleSpec(r)) },
			func(ctx context.Context) (bool, error) {
				got, err := apiclient.Fetch[lacewing.RuleSpec](client.GetRule(ctx, r.Name))
				return got.Value.Sql == r.SQL && slices.EqualFunc(*cmp.Or(got.Value.Actions, new([]lacewing.RuleAction)), *ruleSpec(r).Actions, sameAction), err
			})
		if err != nil {
			return err
		}
		if hasForeignSink && m.report.of(inventory.SQLRules).Here > before {
			m.report.Rows = append(m.report.Rows, inventory.Row{
				Kind: inventory.SQLRules, Name: r.Name, Count: 1, Result: inventory.Changed,
				Why: "a new rule is imported disabled if the node has other settings for one of its sinks", Todo: "check the sink, and enable the rule",
			})
		}
	}
	return nil
}

func sameAction(a, b lacewing.RuleAction) bool {
	text := func(p *string) string { return *cmp.Or(p, new("")) }
	return a.Type == b.Type && text(a.Sink) == text(b.Sink) && text(a.Topic) == text(b.Topic) && text(a.Payload) == text(b.Payload)
}

// create creates a rule or sink and counts the outcome. If the name exists, compare says whether the node's is the
// same. An error means that the run cannot continue.
func (m *importer) create(
	ctx context.Context, kind inventory.Kind, name string,
	post func(context.Context) (*http.Response, error), compare func(context.Context) (bool, error),
) (isSame bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	isSame, err = compare(ctx)
	if refusal := apiclient.Refused(err); refusal != nil && refusal.Status == http.StatusNotFound {
		isSame, err = true, apiclient.Do(post(ctx))
	}
	t := api.ImportTally{Here: 1}
	switch {
	case apiclient.Refused(err) != nil:
		t, isSame = api.ImportTally{Faults: []string{name + ": " + err.Error()}}, false
	case err != nil:
		return false, fmt.Errorf("import %s: %w", kind, err)
	case !isSame:
		t = api.ImportTally{Kept: 1, KeptNames: []string{name}}
	}
	m.report.addTallies(api.ImportTallies{string(kind): t})
	return isSame, nil
}

func sinkSpec(s rules.Sink) lacewing.SinkSpec {
	settings := maps.Clone(s.Settings)
	delete(settings, "type")
	return lacewing.SinkSpec{Name: &s.Name, Type: s.Settings["type"], Description: &s.Description, Settings: settings}
}

func ruleSpec(r rules.Rule) lacewing.RuleSpec {
	actions := []lacewing.RuleAction{}
	for _, a := range r.Actions {
		out := lacewing.RuleAction{Type: lacewing.RuleActionType(a.Type)}
		switch a.Type {
		case rules.ActionSink:
			out.Sink = &a.Sink
		case rules.ActionRepublish:
			out.Topic, out.Qos, out.Retain, out.Payload = &a.Topic, &a.QoS, &a.Retain, &a.Payload
			out.UserProperties, out.DirectDispatch = &a.UserProperties, &a.DirectDispatch
			if a.Properties != nil {
				out.Properties = &a.Properties
			}
		}
		actions = append(actions, out)
	}
	return lacewing.RuleSpec{
		Name: &r.Name, Sql: r.SQL, Dialect: &r.Dialect, Description: &r.Description, Enabled: new(!r.Disabled),
		UndefinedAsText: &r.UndefinedAsText, Actions: &actions,
	}
}
