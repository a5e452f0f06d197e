package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

func (s *session) schemasCommand() *cobra.Command {
	add := leaf("add <name> <json|protobuf> <file>", "Create a schema from a file", func(cmd *cobra.Command, args []string) error {
		spec := api.PayloadSchemaSpec{Type: api.PayloadSchemaType(strings.ToLower(args[1]))}
		if spec.Type != api.SchemaJSON && spec.Type != api.SchemaProtobuf {
			return fmt.Errorf("the type %q is not supported: use json or protobuf", args[1])
		}
		return s.saveSchema(cmd, args[0], spec, args[2:], "")
	})
	update := leaf("update <name> [file]", "Replace the definition of a schema", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[api.PayloadSchema](s.Lacewing.GetSchema(cmd.Context(), args[0]))
		if err != nil {
			return err
		}
		old := a.Value
		return s.saveSchema(cmd, args[0], api.PayloadSchemaSpec{Type: old.Type, Definition: old.Definition, JsonMapping: old.JsonMapping}, args[1:], old.Etag)
	})
	for _, c := range []*cobra.Command{add, update} {
		c.Flags().Bool("json-mapping", false, "decode Protobuf with its standard JSON mapping")
	}
	return group("schemas", "Manage the JSON Schemas and Protobuf types of payloads",
		leaf("list", "List the schemas", s.listSchemas),
		leaf("show <name>", "Show a schema and what uses it", s.showSchema),
		add, update,
		leaf("delete <name>", "Delete a schema", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.DeleteSchema(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.report(cmd, "deleted schema %s", args[0])
		}),
	)
}

// replacing returns the precondition for replacing the object with the given ETag, or for creating one if etag is "". It also returns
// the verb for the result.
func replacing(etag string) (precondition api.RequestEditorFn, done string) {
	header, done := "If-Match", "updated"
	if etag == "" {
		header, etag, done = "If-None-Match", "*", "created"
	}
	return func(_ context.Context, r *http.Request) error {
		r.Header.Set(header, etag)
		return nil
	}, done
}

// saveSchema stores spec with the flags, and with the content of the file if there is one.
func (s *session) saveSchema(cmd *cobra.Command, name string, spec api.PayloadSchemaSpec, file []string, etag string) error {
	if len(file) > 0 {
		content, err := readInput(cmd, file[0], rules.MaxSchemaSize)
		if err != nil {
			return err
		}
		if spec.Definition, err = rules.SchemaDefinition(string(spec.Type), content); err != nil {
			return fmt.Errorf("%s: %w", file[0], err)
		}
	}
	if f := cmd.Flag("json-mapping"); f.Changed {
		spec.JsonMapping = f.Value.String() == "true"
	} else if len(file) == 0 {
		return errors.New("nothing to change: give a file or --json-mapping")
	}
	precondition, done := replacing(etag)
	a, err := apiclient.Fetch[api.PayloadSchema](s.Lacewing.PutSchema(cmd.Context(), name, spec, precondition))
	if err != nil {
		return err
	}
	printWarnings(cmd, a.Value.Warnings)
	return s.report(cmd, "%s schema %s", done, name)
}

func joinOrDash(names []string) string { return orDash(new(strings.Join(names, ", "))) }

func (s *session) listSchemas(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.PayloadSchemaList](s.Lacewing.ListSchemas(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no schemas", "NAME", "TYPE", "SOURCE", "VALIDATIONS", "RULES", "WARNINGS")
	for _, x := range a.Value.Items {
		if err := p.row(x, x.Name, x.Type, x.Source, joinOrDash(x.Validations), joinOrDash(x.Rules), len(x.Warnings)); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) showSchema(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.PayloadSchema](s.Lacewing.GetSchema(cmd.Context(), args[0]))
	return s.show(cmd, a.Raw, err, func() error {
		x := a.Value
		lines := [][2]any{{"name", x.Name}, {"type", x.Type}, {"source", x.Source}, {"validations", joinOrDash(x.Validations)}, {"rules", joinOrDash(x.Rules)}}
		for _, w := range x.Warnings {
			lines = append(lines, [2]any{"warning", w})
		}
		if x.Type == api.SchemaProtobuf {
			return s.printPairs(cmd, append(lines, [2]any{"json mapping", x.JsonMapping}, [2]any{"message types", joinOrDash(x.MessageTypes)}))
		}
		var definition bytes.Buffer
		if json.Compact(&definition, []byte(x.Definition)) != nil {
			definition.WriteString(x.Definition)
		}
		return s.printPairs(cmd, append(lines, [2]any{"definition", definition.String()}))
	})
}

func (s *session) validationsCommand() *cobra.Command {
	add := leaf("add <name> <schema> <filter>...", "Validate the payloads of some topics", func(cmd *cobra.Command, args []string) error {
		return s.saveValidation(cmd, args[0], api.ValidationSpec{Schema: args[1]}, args[2:], "")
	})
	update := leaf("update <name> [filter]...", "Change a validation", func(cmd *cobra.Command, args []string) error {
		a, err := apiclient.Fetch[struct {
			api.ValidationSpec
			Etag string
		}](s.Lacewing.GetValidation(cmd.Context(), args[0]))
		if err != nil {
			return err
		}
		return s.saveValidation(cmd, args[0], a.Value.ValidationSpec, args[1:], a.Value.Etag)
	})
	update.Flags().String("schema", "", "`NAME` of the schema")
	for _, c := range []*cobra.Command{add, update} {
		c.Flags().String("message-type", "", "message `TYPE` of a Protobuf schema")
		c.Flags().String("failure-action", "", "`ACTION` for an invalid message: drop, disconnect or ignore")
		c.Flags().Bool("refuse-wills", false, "refuse a client whose will is invalid")
	}
	return group("validations", "Reject the messages that do not match a schema",
		leaf("list", "List the validations with their counters", s.listValidations),
		leaf("failures <name>", "Show why the latest invalid messages failed", s.listValidationFailures),
		withSettings(add, 3), withSettings(update, 1),
		leaf("delete <name>", "Delete a validation", func(cmd *cobra.Command, args []string) error {
			if err := apiclient.Do(s.Lacewing.DeleteValidation(cmd.Context(), args[0])); err != nil {
				return err
			}
			return s.report(cmd, "deleted validation %s", args[0])
		}),
	)
}

// saveValidation stores spec with the flags, and with the filters if there are any.
func (s *session) saveValidation(cmd *cobra.Command, name string, spec api.ValidationSpec, filters []string, etag string) error {
	if len(filters) > 0 {
		spec.Topics = nil
		for filter := range strings.SplitSeq(strings.Join(filters, ","), ",") { // as in a configuration file
			if filter = strings.TrimSpace(filter); filter != "" {
				spec.Topics = append(spec.Topics, filter)
			}
		}
	}
	if f := cmd.Flag("schema"); f != nil && f.Changed {
		spec.Schema = f.Value.String()
	}
	if f := cmd.Flag("message-type"); f.Changed {
		spec.MessageType = f.Value.String()
	}
	if f := cmd.Flag("failure-action"); f.Changed {
		spec.FailureAction = new(api.ValidationAction(strings.ToLower(f.Value.String())))
	}
	if f := cmd.Flag("refuse-wills"); f.Changed {
		spec.RefuseWills = f.Value.String() == "true"
	}
	precondition, done := replacing(etag)
	if err := apiclient.Do(s.Lacewing.PutValidation(cmd.Context(), name, spec, precondition)); err != nil {
		return err
	}
	return s.report(cmd, "%s validation %s", done, name)
}

func (s *session) listValidations(cmd *cobra.Command, _ []string) error {
	a, err := apiclient.Fetch[api.ValidationList](s.Lacewing.ListValidations(cmd.Context()))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no validations", "NAME", "TOPICS", "SCHEMA", "MESSAGE TYPE", "ACTION", "REFUSE WILLS", "SOURCE", "PASSED", "FAILED")
	for _, v := range a.Value.Items {
		if err := p.row(v, v.Name, joinOrDash(v.Topics), v.Schema, orDash(&v.MessageType), v.FailureAction, v.RefuseWills, v.Source, v.Passed, v.Failed); err != nil {
			return err
		}
	}
	return p.end()
}

func (s *session) listValidationFailures(cmd *cobra.Command, args []string) error {
	a, err := apiclient.Fetch[api.Validation](s.Lacewing.GetValidation(cmd.Context(), args[0]))
	if err != nil {
		return err
	}
	p := s.table(cmd, "no failures since the nodes started", "TIME", "CLIENT", "TOPIC", "REASON")
	for _, f := range a.Value.Failures {
		if err := p.row(f, f.At.Local().Format(time.DateTime), f.ClientId, f.Topic, f.Reason); err != nil {
			return err
		}
	}
	return p.end()
}
