package connectors

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// maxSchemaBytes limits the stored definitions of one kind together, because every node compiles them and a list returns them.
const maxSchemaBytes = 32 << 20

// Schemas manages schemas and validations. Its errors are those of [Rules].
type Schemas struct{ rules *Rules }

// NewSchemas returns the service for the schemas of the given rules.
func NewSchemas(r *Rules) Schemas { return Schemas{r} }

// schemaChange stores or deletes a schema or a validation.
type schemaChange struct {
	kind       raftstore.SchemaKind
	name       string
	definition any // nil for a deletion
	// check returns an error if the change would break a reference. No other change can come between it and the write.
	check func(*rules.Engine, raftstore.View) error
}

func (s Schemas) changeSchemas(ctx context.Context, c schemaChange) error {
	what := string(c.kind) + " " + c.name
	audit.Target(ctx, what)
	e, err := s.rules.current(ctx)
	if err != nil {
		return err
	}
	before := s.rules.cluster.Store.View().SchemaEntries(c.kind)[c.name]
	if c.definition == nil && before == "" {
		return s.rules.finishDeletion(ctx, what, raftstore.ErrNotFound)
	}
	var text string
	if c.definition != nil {
		if err := s.rules.checkNotInFile(ctx, what); err != nil {
			return err
		}
		text = encodeDefinition(c.definition)
	}
	audit.Change(ctx, forAudit(before), forAudit(text))
	conditional := raftstore.WithCondition(ctx, func(v raftstore.View) error {
		e.Refresh()
		all, etag := v.SchemaEntries(c.kind), ""
		if all[c.name] != "" {
			etag = admin.ETag(v, all[c.name])
		}
		return cmp.Or(admin.PreconditionOf(ctx).Check(what, etag), checkRoom(all, c, len(text)), c.check(e, v))
	})
	if c.definition == nil {
		err = s.rules.cluster.Store.DeleteSchemaEntry(conditional, c.kind, c.name)
	} else {
		err = s.rules.cluster.Store.PutSchemaEntry(conditional, c.kind, c.name, text)
	}
	if errors.Is(err, raftstore.ErrLimit) {
		return admin.Refuse(admin.LimitReached, "a cluster may have at most %d schemas and validations", raftstore.MaxSchemaEntries)
	}
	return s.rules.finish(ctx, what, err)
}

// checkRoom returns an error unless a definition of the given size fits beside the others.
func checkRoom(all map[string]string, c schemaChange, size int) error {
	for name, text := range all {
		if name != c.name {
			size += len(text)
		}
	}
	if size > maxSchemaBytes {
		return admin.Refuse(admin.LimitReached, "the %ss of a cluster may have at most %d MB together", c.kind, maxSchemaBytes>>20)
	}
	return nil
}

func encodeDefinition(definition any) string {
	text, _ := json.Marshal(definition) // strings and booleans always encode
	return string(text)
}

// forAudit returns a stored definition for the audit log, or nil for "". A long one is only identified.
func forAudit(text string) any {
	switch {
	case text == "":
		return nil
	case len(text) > 2<<10:
		return map[string]any{"bytes": len(text), "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(text)))}
	}
	return json.RawMessage(text)
}

// SaveSchema creates or replaces a schema.
func (s Schemas) SaveSchema(ctx context.Context, name string, spec api.PayloadSchemaSpec) (out api.PayloadSchema, err error) {
	if _, err := pickName(name, spec.Name); err != nil {
		return out, err
	}
	def := rules.Schema{Name: name, Type: string(spec.Type), Definition: spec.Definition, JSONMapping: spec.JsonMapping}
	compiled, err := rules.CheckSchema(def)
	if err != nil {
		return out, invalid(err)
	}
	err = s.changeSchemas(ctx, schemaChange{raftstore.KindSchema, name, def, func(e *rules.Engine, _ raftstore.View) error {
		for _, v := range e.ValidationDefinitions() {
			if v.Schema != name {
				continue
			}
			if err := compiled.CheckType(v.MessageType); err != nil {
				return admin.Refuse(admin.InUse, "validation %s could not use the new definition, so delete it first or give the schema another name: %v", v.Name, err)
			}
		}
		return nil
	}})
	if err != nil {
		return out, err
	}
	return s.Schema(ctx, name)
}

// DeleteSchema deletes a stored schema, even one that a file hides.
func (s Schemas) DeleteSchema(ctx context.Context, name string) error {
	return s.changeSchemas(ctx, schemaChange{raftstore.KindSchema, name, nil, func(e *rules.Engine, v raftstore.View) error {
		stored := v.SchemaEntries(raftstore.KindValidation)
		for _, user := range e.ValidationDefinitions() {
			if user.Schema == name && stored[user.Name] != "" {
				return admin.Refuse(admin.InUse, "schema %s is used by validation %s: delete or change the validation first", name, user.Name)
			}
		}
		for _, info := range e.Schemas() {
			if info.Name == name && !info.FromFile && len(info.Rules) > 0 {
				return admin.Refuse(admin.InUse, "schema %s is used by rule %s: delete or change the rule first", name, info.Rules[0])
			}
		}
		return nil
	}})
}

// Schemas lists the stored schemas and those of this node's file.
func (s Schemas) Schemas(ctx context.Context) (api.PayloadSchemaList, error) {
	out := api.PayloadSchemaList{Items: []api.PayloadSchema{}}
	e, err := s.rules.current(ctx)
	if err != nil {
		return out, err
	}
	for _, x := range e.Schemas() {
		out.Items = append(out.Items, api.PayloadSchema{
			Name: x.Name, Type: api.PayloadSchemaType(x.Type), Definition: x.Definition, JsonMapping: x.JSONMapping, Source: origin(x.FromFile),
			MessageTypes: orEmpty(x.MessageTypes), Rules: orEmpty(x.Rules), Validations: orEmpty(x.Validations), Warnings: x.Warnings,
			Etag: admin.ETag(s.rules.cluster.Store.View(), encodeDefinition(x.Schema)),
		})
	}
	return out, nil
}

// Schema returns one schema.
func (s Schemas) Schema(ctx context.Context, name string) (api.PayloadSchema, error) {
	all, err := s.Schemas(ctx)
	i := slices.IndexFunc(all.Items, func(x api.PayloadSchema) bool { return x.Name == name })
	if i < 0 {
		return api.PayloadSchema{}, cmp.Or(err, notFound("schema "+name))
	}
	return all.Items[i], nil
}

// ParseValidation converts and checks a validation, without its schema.
func ParseValidation(name string, spec api.ValidationSpec) (rules.Validation, error) {
	v := rules.Validation{
		Name: name, Schema: spec.Schema, MessageType: spec.MessageType, Topics: spec.Topics, RefuseWills: spec.RefuseWills,
		FailureAction: string(conv.Or(spec.FailureAction, api.ValidationDrop)),
	}
	return v, rules.CheckValidation(v)
}

// SaveValidation creates or replaces a validation.
func (s Schemas) SaveValidation(ctx context.Context, name string, spec api.ValidationSpec) (out api.Validation, err error) {
	if _, err := pickName(name, spec.Name); err != nil {
		return out, err
	}
	def, err := ParseValidation(name, spec)
	if err != nil {
		return out, invalid(err)
	}
	err = s.changeSchemas(ctx, schemaChange{raftstore.KindValidation, name, def, func(e *rules.Engine, v raftstore.View) error {
		if v.SchemaEntries(raftstore.KindSchema)[def.Schema] == "" {
			return invalid(fmt.Errorf("schema %.140q does not exist, or is only in a configuration file: create it first", def.Schema))
		}
		return invalid(e.CheckMessageType(def.Schema, def.MessageType))
	}})
	if err != nil {
		return out, err
	}
	return s.Validation(ctx, name)
}

// DeleteValidation deletes a stored validation, even one that a file hides.
func (s Schemas) DeleteValidation(ctx context.Context, name string) error {
	return s.changeSchemas(ctx, schemaChange{raftstore.KindValidation, name, nil, func(*rules.Engine, raftstore.View) error { return nil }})
}

// Validations lists the stored validations and those of this node's file, with the counters of all nodes.
func (s Schemas) Validations(ctx context.Context) (api.ValidationList, error) {
	return s.listValidations(ctx, "")
}

// listValidations is Validations with the latest failures of the named one.
func (s Schemas) listValidations(ctx context.Context, detailed string) (api.ValidationList, error) {
	out := api.ValidationList{Items: []api.Validation{}}
	e, err := s.rules.current(ctx)
	if err != nil {
		return out, err
	}
	definitions := e.ValidationDefinitions()
	if len(definitions) == 0 {
		return out, nil
	}
	nodes, err := askValidations.Ask(ctx, s.rules.cluster, "", struct{}{})
	passed, failed := map[string]int64{}, map[string]int64{}
	var failures []api.ValidationFailure
	for _, node := range nodes {
		for _, counted := range node.Value {
			passed[counted.Name] += counted.Passed
			failed[counted.Name] += counted.Failed
			if counted.Name != detailed {
				continue
			}
			for _, f := range counted.Failures {
				failures = append(failures, api.ValidationFailure{At: f.At.UTC(), Node: node.Node, ClientId: f.ClientID, Topic: f.Topic, Reason: f.Reason})
			}
		}
	}
	slices.SortFunc(failures, func(a, b api.ValidationFailure) int { return b.At.Compare(a.At) })
	for _, v := range definitions {
		out.Items = append(out.Items, api.Validation{
			Name: v.Name, Topics: orEmpty(v.Topics), Schema: v.Schema, MessageType: v.MessageType, FailureAction: api.ValidationAction(v.FailureAction),
			RefuseWills: v.RefuseWills, Source: origin(v.FromFile), Passed: passed[v.Name], Failed: failed[v.Name],
			Etag: admin.ETag(s.rules.cluster.Store.View(), encodeDefinition(v.Validation)),
		})
		if v.Name == detailed {
			out.Items[len(out.Items)-1].Failures = failures
		}
	}
	return out, err
}

// Validation returns one validation with its latest failures.
func (s Schemas) Validation(ctx context.Context, name string) (api.Validation, error) {
	all, err := s.listValidations(ctx, name)
	i := slices.IndexFunc(all.Items, func(v api.Validation) bool { return v.Name == name })
	if err != nil || i < 0 {
		return api.Validation{}, cmp.Or(err, notFound("validation "+name))
	}
	return all.Items[i], nil
}
