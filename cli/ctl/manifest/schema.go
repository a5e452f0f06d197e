package manifest

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/openapi"
)

// settingsField is the name of every map of settings. Only the values in such a map can be references.
const settingsField = "settings"

var apiSchemas = sync.OnceValues(func() (openapi3.Schemas, error) {
	doc, err := openapi.Lacewing.Load()
	if err != nil {
		return nil, err
	}
	return doc.Components.Schemas, nil
})

// fileSchema returns the schema of the whole file.
func fileSchema() (*openapi3.Schema, error) {
	schemas, err := apiSchemas()
	if err != nil {
		return nil, err
	}
	version := openapi3.NewIntegerSchema().WithMin(formatVersion).WithMax(formatVersion)
	root := openapi3.NewObjectSchema().WithProperty("version", describe(version, "The version of the file format."))
	for _, s := range sections() {
		root.WithProperty(s.name(), s.schema(schemas))
	}
	return root, nil
}

func describe(s *openapi3.Schema, description string) *openapi3.Schema {
	s.Description = description
	return s
}

func mapOf(values *openapi3.Schema, description string) *openapi3.Schema {
	return describe(openapi3.NewObjectSchema().WithAdditionalProperties(values), description)
}

// withoutName returns the schema of an object whose name is its key in the file.
func withoutName(s *openapi3.Schema) *openapi3.Schema {
	out := *s
	out.Properties = maps.Clone(s.Properties)
	delete(out.Properties, "name")
	out.Required = slices.DeleteFunc(slices.Clone(s.Required), func(field string) bool { return field == "name" })
	return &out
}

// JSONSchema returns the JSON Schema of the file, for editors.
func JSONSchema() ([]byte, error) {
	root, err := fileSchema()
	if err != nil {
		return nil, err
	}
	out := toJSONSchema(root, false)
	out["$schema"], out["title"] = "http://json-schema.org/draft-07/schema#", "Lacewing runtime configuration"
	out["definitions"] = map[string]any{"reference": toJSONSchema(referenceSchema, false)}
	return json.MarshalIndent(out, "", "  ")
}

// toJSONSchema translates an OpenAPI schema. Like the parser, the result rejects unknown fields, and accepts numbers and
// booleans as text.
func toJSONSchema(s *openapi3.Schema, isSettings bool) map[string]any {
	out := map[string]any{}
	put := func(keyword string, v any, present bool) {
		if present {
			out[keyword] = v
		}
	}
	put("description", s.Description, s.Description != "")
	put("enum", s.Enum, len(s.Enum) > 0)
	put("required", s.Required, len(s.Required) > 0)
	put("minimum", s.Min, s.Min != nil)
	put("maximum", s.Max, s.Max != nil)
	put("maxLength", s.MaxLength, s.MaxLength != nil)
	put("minProperties", s.MinProps, s.MinProps > 0)
	put("maxProperties", s.MaxProps, s.MaxProps != nil)
	put("type", s.Type, s.Type != nil)
	switch {
	case s.Type.Is("string"):
		out["type"] = []string{"string", "number", "boolean"}
	case s.Type.Is("array"):
		out["items"] = toJSONSchema(s.Items.Value, false)
		put("type", []string{"array", "string"}, s.Items.Value.Type.Is("string"))
	case s.Type.Is("object"):
		fields := map[string]any{}
		for name, field := range s.Properties {
			fields[name] = toJSONSchema(field.Value, name == settingsField)
		}
		put("properties", fields, len(fields) > 0)
		out["additionalProperties"] = false
		if other := s.AdditionalProperties.Schema; other != nil {
			values := toJSONSchema(other.Value, false)
			if isSettings {
				values = map[string]any{"anyOf": []any{values, map[string]any{"type": "array", "items": values}, map[string]any{"$ref": "#/definitions/reference"}}}
			}
			out["additionalProperties"] = values
		}
	}
	return out
}
