package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"path/filepath"

	"github.com/getkin/kin-openapi/openapi3"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	ruleengine "github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// schemaSection is a collection whose objects may name a file in place of their definition.
type schemaSection struct{ *collection }

func payloadSchemas() schemaSection {
	return schemaSection{&collection{
		section: "schemas", kind: "schema", spec: "PayloadSchemaSpec", defaults: object{"json_mapping": false}, usedBy: []string{"validations", "rules"},
		remove: (*api.APIClient).DeleteSchema, check: checkSchema,
		list: (*api.APIClient).ListSchemas,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutSchemaWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}}
}

func (s schemaSection) schema(schemas openapi3.Schemas) *openapi3.Schema {
	all := s.collection.schema(schemas)
	one := all.AdditionalProperties.Schema.Value
	one.WithProperty("file", describe(openapi3.NewStringSchema(), "The file that has the definition, relative to this file."))
	one.Required = []string{"type"}
	return all
}

func (s schemaSection) plan(ctx context.Context, p *planner, want *value) {
	p.compiled = map[string]rulesql.Schema{}
	for name, o := range s.stored {
		// Only the node can judge a schema that this release cannot compile.
		p.compiled[name], _ = ruleengine.Schema{Type: showField(o["type"]), Definition: showField(o["definition"])}.Compile()
	}
	if want != nil {
		for _, name := range want.keys {
			if err := readDefinition(want.fields[name], filepath.Dir(p.file)); err != nil {
				p.fail(want.fields[name].line, "schema %s: %v", name, err)
			}
		}
	}
	s.collection.plan(ctx, p, want)
}

// readDefinition replaces the field file of a schema with the field definition. A relative path starts at dir.
func readDefinition(v *value, dir string) error {
	file := v.fields["file"]
	if (file == nil) == (v.fields["definition"] == nil) {
		return errors.New("set either definition or file")
	}
	if file == nil {
		return nil
	}
	path := file.text()
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	text, err := ruleengine.ReadSchemaFile(v.fields["type"].text(), path)
	if err != nil {
		return err
	}
	delete(v.fields, "file")
	v.fields["definition"] = &value{line: file.line, scalar: text}
	return nil
}

func checkSchema(_ context.Context, p *planner, d *draft) {
	const maxDetail = 200 // a descriptor set is one long line
	for i, line := range d.details {
		if len(line) > maxDetail {
			d.details[i] = fmt.Sprintf("%.60s... (checksum %08x)", line, crc32.ChecksumIEEE([]byte(line[1:])))
		}
	}
	p.compiled[d.name] = nil
	if d.source.fields["definition"] == nil { // readDefinition has failed
		return
	}
	def := ruleengine.Schema{Name: d.name}
	err := json.NewDecoder(d.body()).Decode(&def)
	if err == nil {
		p.compiled[d.name], err = ruleengine.CheckSchema(def)
	}
	if err != nil {
		p.fail(d.source.line, "schema %s: %v", d.name, err)
	} else if s, ok := p.compiled[d.name].(interface{ Warnings() []string }); ok {
		for _, text := range s.Warnings() {
			p.warn("schema %s: %s", d.name, text)
		}
	}
}

func validations() *collection {
	return &collection{
		section: "validations", kind: "validation", spec: "ValidationSpec", defaults: object{"message_type": "", "failure_action": "drop", "refuse_wills": false},
		remove: (*api.APIClient).DeleteValidation, check: checkValidation,
		list: (*api.APIClient).ListValidations,
		put: func(ctx context.Context, c *cluster, d *draft) (*http.Response, error) {
			return c.Lacewing.PutValidationWithBody(ctx, d.name, jsonType, d.body(), d.condition)
		},
	}
}

func checkValidation(_ context.Context, p *planner, d *draft) {
	var spec api.ValidationSpec
	err := json.NewDecoder(d.body()).Decode(&spec)
	if err == nil {
		_, err = connectors.ParseValidation(d.name, spec)
	}
	switch compiled, isStored := p.compiled[spec.Schema]; {
	case err != nil:
	case !isStored || !p.remain["schemas"][spec.Schema]:
		err = fmt.Errorf("schema %s is not defined; add it under schemas", spec.Schema)
	case compiled != nil:
		err = compiled.CheckType(spec.MessageType)
	}
	// A schema is replaced before its validations, and must fit them meanwhile.
	oldSchema := showField(d.stored["schema"])
	if next := p.compiled[oldSchema]; err == nil && next != nil && next.CheckType(showField(d.stored["message_type"])) != nil {
		err = fmt.Errorf("schema %s would lose the message type that the validation uses now; give the new schema another name", oldSchema)
	}
	if err != nil {
		p.fail(d.source.line, "validation %s: %v", d.name, err)
	}
}
