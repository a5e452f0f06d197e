package openapi

import (
	_ "embed"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

//go:embed portable.yaml
var portableYAML []byte

// makePortable replaces the parts of a document that portable.yaml lists.
func (d Document) makePortable(doc *yaml.Node) error {
	var replacements map[Document]map[string]any
	if err := yaml.Unmarshal(portableYAML, &replacements); err != nil {
		return fmt.Errorf("portable.yaml: %w", err)
	}
	for path, value := range replacements[d] {
		part := field(doc, strings.Fields(path)...)
		if part == nil {
			return fmt.Errorf("portable.yaml: the document %s has no %q", d, path)
		}
		if err := part.Encode(value); err != nil {
			return fmt.Errorf("portable.yaml: %s: %w", path, err)
		}
	}
	return nil
}
