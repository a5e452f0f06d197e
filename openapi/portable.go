package openapi

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

//go:embed portable.yaml
var portableYAML []byte

// makePortable sets and removes the parts of a document that portable.yaml lists.
func (d Document) makePortable(doc *yaml.Node) error {
	var changes map[Document]map[string]any
	if err := yaml.Unmarshal(portableYAML, &changes); err != nil {
		return fmt.Errorf("portable.yaml: %w", err)
	}
	for _, path := range slices.Sorted(maps.Keys(changes[d])) {
		steps, value := strings.Fields(path), changes[d][path]
		parent, name := field(doc, steps[:len(steps)-1]...), steps[len(steps)-1]
		part := field(parent, name)
		switch {
		case parent == nil, part == nil && value == nil:
			return fmt.Errorf("portable.yaml: the document %s has no %q", d, path)
		case value == nil:
			remove(parent, name)
			continue
		case part == nil:
			part = new(yaml.Node)
			set(parent, name, part)
		}
		if err := part.Encode(value); err != nil {
			return fmt.Errorf("portable.yaml: %s: %w", path, err)
		}
	}
	removeParameterTypes(doc)
	for _, schema := range fields(field(doc, "components", "schemas")) {
		describeDefaults(schema)
	}
	return nil
}

// removeParameterTypes removes x-go-type from the parameters that have a pattern. It names types that only the source yields.
func removeParameterTypes(doc *yaml.Node) {
	eachOperation(doc, func(_ string, op *yaml.Node) {
		for _, parameter := range elements(field(op, "parameters")) {
			if schema := field(parameter, "schema"); field(schema, "pattern") != nil {
				remove(schema, "x-go-type")
			}
		}
	})
}

// describeDefaults moves the defaults of a schema's fields into their descriptions, because openapi-typescript makes a field with a
// default mandatory.
func describeDefaults(schema *yaml.Node) {
	for _, property := range fields(field(schema, "properties")) {
		describeDefaults(property)
		value := field(property, "default")
		if value == nil || value.Kind != yaml.ScalarNode {
			continue
		}
		text := fmt.Sprintf("The default is `%s`.", cmp.Or(value.Value, `""`))
		if old := field(property, "description"); old != nil {
			text = strings.TrimSpace(old.Value) + " " + text
		}
		remove(property, "default")
		set(property, "description", &yaml.Node{Kind: yaml.ScalarNode, Value: text})
	}
}
