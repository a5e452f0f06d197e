package ctl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
)

func (s *session) sinksCommand() *cobra.Command {
	act := func(use, short string, verb api.ConnectorVerb, done string) *cobra.Command {
		return leaf(use, short, func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.ActOnConnector(cmd.Context(), api.KindSink, args[0], api.ConnectorAction{Action: verb})); err != nil {
				return err
			}
			return s.report(cmd, "sink %s: %s", args[0], done)
		})
	}
	return group("sinks", "Manage the databases and services to which rules write",
		s.connectorsList(api.KindSink, "List sinks with their state and queue on each node", "no sinks"),
		leaf("show <name>", "Show a sink's settings and rules", s.showSink),
		leaf("types", "List the types of sinks and their settings", s.listSinkTypes),
		withSettings(leaf("add <name> <type> <key=value>...", "Create a sink", s.addSink), 3),
		withAliases(withSettings(leaf("update <name> <key=value>...", "Change settings of a sink", s.updateSink), 2), "set"),
		leaf("delete <name>", "Delete a sink and keep its queued rows", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.DeleteSink(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.report(cmd, "deleted sink %s", args[0])
		}),
		leaf("test <name>", "Test whether a sink could write a row", s.testSink),
		leaf("skip <name>", "Move the first row of a failing sink to the dead letters",
			s.skipQueued(api.KindSink, "a row is skipped only while the sink is stopped or keeps failing")),
		act("stop <name>", "Stop a sink and queue its rows", api.ActionStop, "stopped; rows are queued"),
		act("start <name>", "Start a sink, or retry at once", api.ActionStart, "started"),
		withAliases(act("delete-queued <name>", "Delete a sink's queued rows on all nodes", api.ActionPurge, "deleted the queued rows"), "purge"),
		s.deadLettersCommand(api.KindSink),
	)
}

// applySettings applies arguments of the form key=value. An empty value removes the key, and "-" reads the value like
// a password.
func applySettings(cmd *cobra.Command, spec *api.SinkSpec, args []string) (err error) {
	for i, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return fmt.Errorf("setting %d is not of the form key=value", i+1) // the text may be a secret
		}
		key = strings.TrimSpace(key)
		if value == "-" {
			if value, err = readSecret(cmd, key); err != nil {
				return err
			}
		}
		switch {
		case key == "description":
			spec.Description = &value
		case value == "":
			delete(spec.Settings, key)
		default:
			spec.Settings[key] = value
		}
	}
	return nil
}

func (s *session) addSink(cmd *cobra.Command, args []string) error {
	spec := api.SinkSpec{Name: &args[0], Type: args[1], Settings: api.SinkSettings{}}
	if err := applySettings(cmd, &spec, args[2:]); err != nil {
		return err
	}
	a, err := apiclient.Fetch[api.Sink](s.Lacewing.CreateSink(cmd.Context(), spec))
	if err != nil {
		return err
	}
	printWarnings(cmd, a.Value.Warnings)
	return s.report(cmd, "created sink %s; check its connection with: lacewing ctl sinks test %[1]s", args[0])
}

func (s *session) updateSink(cmd *cobra.Command, args []string) error {
	read, err := s.Lacewing.GetSink(cmd.Context(), args[0])
	a, err := apiclient.Fetch[api.SinkSpec](read, err)
	if err == nil {
		err = applySettings(cmd, &a.Value, args[1:])
	}
	if err != nil {
		return err
	}
	saved, err := apiclient.Fetch[api.Sink](s.Lacewing.PutSink(cmd.Context(), args[0], a.Value, apiclient.IfMatch(read.Header.Get("ETag"))))
	if err != nil {
		return err
	}
	printWarnings(cmd, saved.Value.Warnings)
	return s.report(cmd, "updated sink %s", args[0])
}

func (s *session) testSink(cmd *cobra.Command, args []string) error {
	sink, err := apiclient.Fetch[api.SinkSpec](s.Lacewing.GetSink(cmd.Context(), args[0]))
	if err != nil {
		return err
	}
	a, err := apiclient.Fetch[api.SinkTestResult](s.Lacewing.TestSink(cmd.Context(), sink.Value))
	if err != nil {
		return err
	}
	if !a.Value.Ok {
		return errors.New("sink " + args[0] + " cannot write: " + clean(orDash(a.Value.Error)))
	}
	if kind := sink.Value.Type; kind == "http" || kind == "mqtt" {
		return s.report(cmd, "sink %s can connect; only a real row shows whether the server accepts it", args[0])
	}
	return s.report(cmd, "sink %s can connect and may write; no real row was tried, so the server can still reject one", args[0])
}

// skipQueued compares the dead letters before and after, because nodes on which the connector works skip nothing. rule says
// what can be skipped.
func (s *session) skipQueued(kind api.ConnectorKind, rule string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		deadLetters := func() (int, error) {
			a, err := apiclient.Fetch[api.DeadLetters](s.Lacewing.ListDeadLetters(cmd.Context(), kind, args[0], &api.ListDeadLettersParams{Limit: new(1)}))
			return a.Value.Total, err
		}
		before, err := deadLetters()
		if err != nil {
			return err
		}
		if err := apiclient.Do(s.Lacewing.ActOnConnector(cmd.Context(), kind, args[0], api.ConnectorAction{Action: api.ActionSkip})); err != nil {
			return err
		}
		after, err := deadLetters()
		switch {
		case err != nil:
			return err
		case after <= before:
			return fmt.Errorf("%s %s has no new dead letters: %s", kind, args[0], rule)
		}
		return s.report(cmd, "%s %s: new dead letters: %d", kind, args[0], after-before)
	}
}

func (s *session) showSink(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.Sink](s.Lacewing.GetSink(cmd.Context(), args[0]))
	return s.show(cmd, a.Raw, err, func() error {
		sink := a.Value
		lines := [][2]any{
			{"name", sink.Name}, {"type", sink.Type}, {"description", orDash(&sink.Description)}, {"source", sink.Source},
			{"rules", orDash(new(strings.Join(sink.Rules, ", ")))},
		}
		for _, key := range slices.Sorted(maps.Keys(sink.Settings)) {
			lines = append(lines, [2]any{key, sink.Settings[key]})
		}
		for _, w := range sink.Warnings {
			lines = append(lines, [2]any{"warning", w})
		}
		for _, c := range sink.Nodes {
			counts := fmt.Sprintf("%d queued, %d sent", c.Queue, c.Sent)
			if c.Ignored != nil {
				counts += fmt.Sprintf(", %d ignored by the server", *c.Ignored)
			}
			lines = append(lines, [2]any{c.Node, fmt.Sprintf("%s, %s, last error: %s", connectorState(c.State), counts, orDash(c.Error))})
		}
		return s.printPairs(cmd, lines)
	})
}

func (s *session) listSinkTypes(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.SinkTypes](s.Lacewing.ListSinkTypes(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "", "TYPE", "REQUIRED", "OPTIONAL")
	for _, t := range a.Value.Items {
		keys := map[bool][]string{}
		for _, f := range t.Fields {
			keys[f.Required] = append(keys[f.Required], f.Key)
		}
		if err := p.row(t, t.Name, strings.Join(keys[true], " "), strings.Join(keys[false], " ")); err != nil {
			return err
		}
	}
	return p.end()
}
