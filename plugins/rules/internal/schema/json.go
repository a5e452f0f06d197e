// Package schema checks and decodes payloads with a JSON Schema or with Protobuf descriptors. Its types implement
// [rulesql.Schema], and so charge their work to the budget of a statement.
package schema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// MaxSize is the largest schema, in bytes.
const MaxSize = 1 << 20

// The work of a check, in the units of rulesql.MaxWork.
const (
	valueCost = 48  // for converting a value
	stepCost  = 128 // for applying one subschema to one value
)

var errDepth = fmt.Errorf("the payload is nested more than %d levels deep", rulesql.MaxDecodedDepth)

// JSON is a JSON Schema.
type JSON struct {
	document any
	view     *view
	warnings []string

	mu   sync.Mutex
	idle []*checker // as many as have ever been in use at once
}

// checker is a compiled schema whose subschemas call spend. The library cannot interrupt a check, and with a recursive schema
// a short payload can take exponential time. It passes no context to a callback either, so each concurrent check needs a copy.
type checker struct {
	*jsonschema.Schema
	spend   func(units int)
	scratch []*rulesql.Scratch // one for each depth that a payload has reached
	unknown []string           // the keywords that have no meaning

	checksAllValues bool
	repeats         []repeat // of the value that is being converted, if checksAllValues is set
}

// ParseJSON compiles a JSON Schema. Without $schema, it follows draft 2020-12.
func ParseJSON(source string) (*JSON, error) {
	if _, err := rulesql.ParseJSON(source); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(source), new(json.RawMessage))); ok {
			err = fmt.Errorf("%w (line %d)", err, 1+strings.Count(source[:max(syntax.Offset-1, 0)], "\n"))
		}
		return nil, fmt.Errorf("the schema is %w", err)
	}
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(source))
	if err != nil {
		return nil, err
	}
	s := &JSON{document: document}
	c, err := s.compile()
	if unsupported, ok := errors.AsType[*patternError](err); ok {
		return nil, unsupported
	} else if invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		return nil, fmt.Errorf("the schema is not a valid JSON Schema: %w", closestCause(invalid.Err))
	} else if remote, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		return nil, fmt.Errorf("the schema refers to %s: other documents are not loaded, so copy it into $defs", strings.TrimPrefix(remote.URL, base))
	} else if err != nil {
		return nil, err
	}
	s.idle = append(s.idle, c)
	slices.Sort(c.unknown)
	unknown := slices.Compact(c.unknown)
	for _, keyword := range unknown[:min(len(unknown), maxWarnings)] {
		s.warnings = append(s.warnings, fmt.Sprintf("the keyword %.60q is unknown, so it checks nothing", keyword))
	}
	return s, nil
}

// Warnings describes the likely mistakes in the schema.
func (s *JSON) Warnings() []string { return s.warnings }

// base is the URL to which the references of a schema are relative.
const base = "lacewing:///"

func (s *JSON) compile() (*checker, error) {
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft2020)
	compiler.UseLoader(nil) // the default reads files
	compiler.AssertFormat()
	c := &checker{}
	var patternErr error // the library reports it as a violation of the metaschema
	compiler.UseRegexpEngine(func(pattern string) (jsonschema.Regexp, error) {
		re, err := compilePattern(pattern)
		patternErr = cmp.Or(patternErr, err)
		return re, err
	})
	// A vocabulary without keywords is the only way to learn of all subschemas.
	var all []*jsonschema.Schema
	compiler.AssertVocabs()
	compiler.RegisterVocabulary(&jsonschema.Vocabulary{
		URL: base + "budget", Schema: &jsonschema.Schema{Bool: new(true)},
		Compile: func(ctx *jsonschema.CompilerContext, keywords map[string]any) (jsonschema.SchemaExt, error) {
			all = append(all, ctx.Enqueue(nil))
			for keyword := range keywords {
				if !isKnown(keyword) {
					c.unknown = append(c.unknown, keyword)
				}
			}
			return nil, nil
		},
	})
	if err := compiler.AddResource(base+"schema", s.document); err != nil {
		return nil, err
	}
	root, err := compiler.Compile(base + "schema")
	if err != nil {
		return nil, cmp.Or(patternErr, err)
	}
	c.Schema = root
	if s.view == nil { // at the first call, and before meter removes keywords
		s.view = new(viewBuilder).build([]*jsonschema.Schema{root}, 0)
	}
	for _, sub := range all {
		c.meter(sub)
	}
	return c, nil
}

// meter makes a subschema report its work. Its format is checked before it applies any other subschema.
func (c *checker) meter(sub *jsonschema.Schema) {
	format := jsonschema.Format{Validate: func(any) error { return nil }}
	if sub.Format != nil {
		format = *sub.Format
	}
	// A branch can fail before its own format is checked, so its parent pays for it.
	cost := stepCost * (1 + len(sub.AnyOf) + len(sub.OneOf) + len(sub.AllOf))
	allowed, limits, typeOnly := newEnum(sub.Enum), newBounds(sub), takeIntegerType(sub)
	sub.Enum = nil
	sub.Format = &jsonschema.Format{Name: format.Name, Validate: func(v any) error {
		if _, isInteger := v.(int64); typeOnly != nil && !isInteger {
			if err := typeOnly.Validate(v); err != nil {
				return err
			}
		}
		if limits != nil {
			limits.prepare(v)
		}
		size := 0
		switch v := v.(type) {
		case string:
			size = len(v)
		case []any:
			size = len(v) * valueCost
		case map[string]any:
			size = len(v) * valueCost
		}
		c.spend(cost + size)
		if allowed != nil && !allowed.has(v, c.spend) {
			return allowed
		}
		return format.Validate(v)
	}}
}

func (s *JSON) borrow() (*checker, error) {
	s.mu.Lock()
	if n := len(s.idle); n > 0 {
		defer s.mu.Unlock()
		c := s.idle[n-1]
		s.idle = s.idle[:n-1]
		return c, nil
	}
	s.mu.Unlock()
	return s.compile()
}

func (s *JSON) release(c *checker) {
	c.spend, c.repeats = nil, nil
	for _, scratch := range c.scratch {
		scratch.Clear()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, c)
}

// CheckType implements rulesql.Schema.
func (*JSON) CheckType(messageType string) error {
	if messageType != "" {
		return errors.New("a JSON Schema has no message types")
	}
	return nil
}

// Decode implements rulesql.Schema. A string is JSON text.
func (s *JSON) Decode(data rulesql.Value, _ string, spend func(int)) (rulesql.Value, error) {
	return s.decode(data, false, spend)
}

// CheckAllValues is for a validation, whose payload goes to other parsers. It also checks the earlier values of a repeated field.
func (s *JSON) CheckAllValues(data rulesql.Value, spend func(int)) error {
	_, err := s.decode(data, true, spend)
	return err
}

func (s *JSON) decode(data rulesql.Value, checksAllValues bool, spend func(int)) (_ rulesql.Value, err error) {
	if data.Kind() == rulesql.String {
		spend(4 * len(data.Str()))
		if data, err = data.DecodeJSON(); err != nil {
			return data, fmt.Errorf("the payload is %w", err)
		}
	}
	c, err := s.borrow()
	if err != nil {
		return data, err
	}
	defer s.release(c)
	c.spend, c.checksAllValues = spend, checksAllValues
	observed := whole // which also enforces the limit on the depth
	if data.IsShallow() {
		observed = s.view
	}
	instance, err := c.toInstance(data, observed, 0)
	if err != nil {
		return data, err
	}
	if err := c.Validate(instance); err != nil || len(c.repeats) == 0 {
		return data, closestCause(err)
	}
	return data, c.checkRepeats(instance)
}

// closestCause reduces the tree of a validation's errors to one line, such as "at '/celsius': got string, want number".
func closestCause(err error) error {
	e, ok := errors.AsType[*jsonschema.ValidationError](err)
	if !ok {
		return err
	}
	e, _ = chooseCause(e, 0)
	return errors.New(strings.TrimPrefix(e.Error(), "at '': "))
}

// How close a value has come to matching one of several alternatives.
const (
	wrongType     = iota // the value itself has another type
	wrongConstant        // for example, in the field that names the alternative
	wrongDetail
)

// chooseCause returns the error below e that explains it best, and how close the value at the given depth has come to matching.
func chooseCause(e *jsonschema.ValidationError, depth int) (cause *jsonschema.ValidationError, closeness int) {
	if format, ok := e.ErrorKind.(*kind.Format); ok {
		if allowed, ok := format.Err.(*enum); ok {
			e.ErrorKind = &kind.Enum{Got: format.Got, Want: allowed.values}
		} else if ofType, ok := format.Err.(*jsonschema.ValidationError); ok { // see takeIntegerType
			e.ErrorKind = ofType.Causes[0].ErrorKind
		}
	}
	cause, closeness = e, wrongDetail
	isBelow, alternatives := len(e.InstanceLocation) > depth, false
	switch e.ErrorKind.(type) {
	case *kind.Type:
		if !isBelow {
			closeness = wrongType
		}
	case *kind.Const, *kind.Enum:
		closeness = wrongConstant
	case *kind.AnyOf, *kind.OneOf:
		alternatives, depth = true, len(e.InstanceLocation)
	}
	for i, inner := range e.Causes {
		c, n := chooseCause(inner, depth)
		if i == 0 || (alternatives && n > closeness) || (!alternatives && n < closeness) {
			cause, closeness = c, n
		}
	}
	if alternatives && isBelow {
		closeness = wrongDetail
	}
	return cause, closeness
}

// toInstance converts the observed parts of a value for the library. Numbers do not stay text, because it would expand an exponent of any size.
func (c *checker) toInstance(v rulesql.Value, observed *view, depth int) (any, error) {
	c.spend(valueCost)
	if v.Kind() >= rulesql.Array && depth == rulesql.MaxDecodedDepth {
		return nil, errDepth
	}
	switch v.Kind() {
	case rulesql.Bool:
		return v.Bool(), nil
	case rulesql.Int:
		return v.Int(), nil
	case rulesql.Float:
		return v.Float(), nil
	case rulesql.String:
		return v.Str(), nil
	case rulesql.Array:
		return c.toList(v, observed.element, depth)
	case rulesql.Object:
		return c.toMap(v, observed, depth)
	}
	return nil, nil
}

func (c *checker) toList(v rulesql.Value, element *view, depth int) (list []any, err error) {
	if element == nil {
		return nil, nil
	}
	list = make([]any, v.Len())
	for i := 0; i < len(list) && err == nil; i++ {
		list[i], err = c.childToInstance(v, i, element, depth)
	}
	return list, err
}

func (c *checker) toMap(v rulesql.Value, observed *view, depth int) (object map[string]any, err error) {
	object = map[string]any{}
	for i, n := 0, v.Len(); i < n && err == nil; i++ {
		if field := observed.field(v.Key(i)); field != nil {
			object[v.Key(i)], err = c.childToInstance(v, i, field, depth)
		}
	}
	if err == nil && c.checksAllValues {
		err = c.collectRepeats(v, object, observed, depth)
	}
	return object, err
}

// childToInstance converts element or field i of a parent at the given depth.
func (c *checker) childToInstance(parent rulesql.Value, i int, observed *view, depth int) (any, error) {
	if observed == present {
		c.spend(valueCost)
		return nil, nil
	}
	for len(c.scratch) <= depth {
		c.scratch = append(c.scratch, new(rulesql.Scratch))
	}
	return c.toInstance(parent.Peek(i, c.scratch[depth]), observed, depth+1)
}
