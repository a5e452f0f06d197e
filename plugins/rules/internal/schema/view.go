package schema

import (
	"maps"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// A view describes the parts of a value that a JSON Schema can observe, so that the others need not be decoded. It may
// include too much, but never too little.
type view struct {
	fields  map[string]*view // the fields that a keyword names
	others  *view            // all other fields; nil if they can be left out
	element *view            // nil if an array can be replaced with an empty one
}

var (
	// whole is the view of a value that is observed completely.
	whole = new(view)
	// present is the view of a value of which only the presence counts.
	present = new(view)
)

func init() { whole.others, whole.element = whole, whole }

// Beyond these limits, which a recursive schema reaches, a value is observed completely.
const (
	maxViewDepth = 8
	maxViewSteps = 100_000
)

type viewBuilder struct{ steps int }

// build returns the view of a value to which the given schemas apply.
func (b *viewBuilder) build(schemas []*jsonschema.Schema, depth int) *view {
	if len(schemas) == 0 {
		return present
	}
	if depth == maxViewDepth || b.steps > maxViewSteps {
		return whole
	}
	named := map[string][]*jsonschema.Schema{}
	var ofAnyField, ofElements []*jsonschema.Schema
	var seesAllNames, seesLength bool
	for _, s := range b.withSiblings(schemas) {
		comparesValues := s.Const != nil || s.Enum != nil || s.UniqueItems
		isDynamic := s.DynamicRef != nil || s.RecursiveRef != nil || s.UnevaluatedProperties != nil || s.UnevaluatedItems != nil
		if comparesValues || isDynamic {
			return whole
		}
		for _, name := range mentionedNames(s) {
			named[name] = appendSchemas(named[name], s.Properties[name])
		}
		ofAnyField = appendSchemas(ofAnyField, s.AdditionalProperties, slices.Collect(maps.Values(s.PatternProperties)))
		ofElements = appendSchemas(ofElements, s.Items, s.AdditionalItems, s.PrefixItems, s.Items2020, s.Contains)
		seesAllNames = seesAllNames || s.MinProperties != nil || s.MaxProperties != nil || s.PropertyNames != nil || s.AdditionalProperties != nil
		seesLength = seesLength || s.MinItems != nil || s.MaxItems != nil || s.AdditionalItems != nil
	}
	v := &view{fields: make(map[string]*view, len(named))}
	for _, name := range slices.Sorted(maps.Keys(named)) { // sorted, so that all nodes reach the limit at the same place
		v.fields[name] = b.build(append(named[name], ofAnyField...), depth+1)
	}
	if seesAllNames || len(ofAnyField) > 0 {
		v.others = b.build(ofAnyField, depth+1)
	}
	if seesLength || len(ofElements) > 0 {
		v.element = b.build(ofElements, depth+1)
	}
	return v
}

// withSiblings returns the given schemas and all that they apply to the same value, each once.
func (b *viewBuilder) withSiblings(schemas []*jsonschema.Schema) (all []*jsonschema.Schema) {
	seen := map[*jsonschema.Schema]bool{}
	for pending := slices.Clone(schemas); len(pending) > 0; pending = pending[1:] {
		b.steps++
		s := pending[0]
		if seen[s] {
			continue
		}
		seen[s], all = true, append(all, s)
		b.steps += len(s.Properties) + len(s.Required)
		pending = appendSchemas(pending, s.Ref, s.Not, s.If, s.Then, s.Else, s.AllOf, s.AnyOf, s.OneOf, slices.Collect(maps.Values(s.DependentSchemas)))
		pending = appendSchemas(pending, slices.Collect(maps.Values(s.Dependencies))...)
	}
	return all
}

// appendSchemas appends the subschemas in the values of keywords.
func appendSchemas(to []*jsonschema.Schema, keywords ...any) []*jsonschema.Schema {
	for _, keyword := range keywords {
		switch value := keyword.(type) {
		case *jsonschema.Schema:
			if value != nil {
				to = append(to, value)
			}
		case []*jsonschema.Schema:
			to = append(to, value...)
		}
	}
	return to
}

// mentionedNames returns the names of fields that appear in the keywords of s.
func mentionedNames(s *jsonschema.Schema) []string {
	names := slices.AppendSeq(slices.Clone(s.Required), maps.Keys(s.Properties))
	names = slices.AppendSeq(names, maps.Keys(s.DependentSchemas))
	for name, required := range s.DependentRequired {
		names = append(append(names, name), required...)
	}
	for name, dependency := range s.Dependencies {
		required, _ := dependency.([]string)
		names = append(append(names, name), required...)
	}
	return names
}

// field returns the view of a field, or nil if the field can be left out.
func (v *view) field(name string) *view {
	if named := v.fields[name]; named != nil {
		return named
	}
	return v.others
}
