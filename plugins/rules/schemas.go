package rules

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/schema"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// MaxSchemaSize is the largest schema, in bytes.
const MaxSchemaSize = schema.MaxSize

const schemaProtobuf = "protobuf"

var errSchemaSize = fmt.Errorf("the schema is larger than %d MB", MaxSchemaSize>>20)

// Schema defines a schema. It is stored as JSON, so the names of its fields must not change.
type Schema struct {
	Name        string `json:"name"`
	Type        string `json:"type"`       // json or protobuf
	Definition  string `json:"definition"` // see SchemaDefinition
	JSONMapping bool   `json:"json_mapping,omitempty"`
}

// SchemaDefinition returns the content of a file as the text of a JSON Schema, or as a descriptor set in Base64.
func SchemaDefinition(kind string, content []byte) (string, error) {
	if kind == schemaProtobuf {
		return base64.StdEncoding.EncodeToString(content), nil
	}
	text := textfile.Decode(content)
	if !utf8.ValidString(text) {
		return "", errors.New("the JSON Schema is not valid UTF-8: save the file with that encoding")
	}
	return text, nil
}

// content undoes SchemaDefinition.
func (s Schema) content() ([]byte, error) {
	if s.Type == schemaProtobuf {
		return base64.StdEncoding.DecodeString(s.Definition)
	}
	return []byte(strings.TrimPrefix(s.Definition, "\uFEFF")), nil
}

// Compile returns the schema in its usable form, or nil and an error.
func (s Schema) Compile() (compiled rulesql.Schema, err error) {
	content, err := s.content()
	switch {
	case err != nil:
		err = errors.New("the definition of a Protobuf schema must be the output of protoc --include_imports --descriptor_set_out, in Base64")
	case len(content) > MaxSchemaSize:
		err = errSchemaSize
	case s.Type == schemaProtobuf:
		compiled, err = schema.ParseProtobuf(content, s.JSONMapping)
	case s.Type != "json":
		err = fmt.Errorf("unknown type %.40q: use json or protobuf", s.Type)
	case s.JSONMapping:
		err = errors.New("json_mapping applies only to a Protobuf schema")
	default:
		compiled, err = schema.ParseJSON(string(content))
	}
	if err != nil {
		return nil, err
	}
	return compiled, nil
}

// CheckSchema is Compile for a schema that is to be stored.
func CheckSchema(s Schema) (rulesql.Schema, error) {
	if err := checkName(s.Name); err != nil {
		return nil, err
	}
	return s.Compile()
}

// namedSchema is a schema that is in effect.
type namedSchema struct {
	Schema
	stored   string // the definition in the metadata store; empty for a schema of the file
	compiled rulesql.Schema
	broken   error // why compiled is nil; a newer release may have stored the schema
}

func (s *namedSchema) warnings() []string {
	if s.broken != nil {
		return []string{s.broken.Error()}
	}
	if j, ok := s.compiled.(*schema.JSON); ok {
		return j.Warnings()
	}
	return nil
}

// loadSchemas fills in s.schemas. It reuses the compiled schemas of old.
func (s *ruleSet) loadSchemas(old *ruleSet, view raftstore.View) {
	s.schemas = map[string]*namedSchema{}
	for name, text := range view.SchemaEntries(raftstore.KindSchema) {
		n := old.schemas[name]
		if n == nil || n.stored != text {
			n = &namedSchema{Name: name, stored: text}
			if n.broken = json.Unmarshal([]byte(text), &n.Schema); n.broken == nil {
				n.compiled, n.broken = n.Compile()
			}
		}
		if n.broken != nil {
			s.schemaProblems = append(s.schemaProblems, "this node cannot compile schema "+name)
		}
		s.schemas[name] = n
	}
	for name, n := range s.file.Schemas {
		if s.schemas[name] != nil {
			s.noteHidden(raftstore.KindSchema, name)
		}
		if before := old.schemas[name]; before == nil || before.Schema != n.Schema {
			for _, text := range n.warnings() {
				s.e.env.Logger.Warn("schema has a likely mistake", "schema", name, "err", text)
			}
		}
		s.schemas[name] = n
	}
}

// noteHidden records that the file has the name of a stored definition.
func (s *ruleSet) noteHidden(kind raftstore.SchemaKind, name string) {
	s.schemaProblems = append(s.schemaProblems, fmt.Sprintf(
		"%s %s of the configuration file takes precedence over the one from the API: remove it from the file, or run lacewing ctl %[1]ss delete %[2]s", kind, name))
}

// checkMessageType returns an error unless the named schema works and has the message type.
func (s *ruleSet) checkMessageType(name, messageType string) error {
	n := s.schemas[name]
	if n == nil || n.broken != nil {
		return fmt.Errorf("schema %s does not exist, or does not work on node %s", name, s.e.env.Node)
	}
	return n.compiled.CheckType(messageType)
}

// checkUse returns an error if a statement names a schema or a message type that this node lacks.
func (s *ruleSet) checkUse(used rulesql.SchemaUse) error {
	switch {
	case s.schemas[used.Name] == nil:
		return fmt.Errorf("schema %.140q does not exist: create it with lacewing ctl schemas add", used.Name)
	case used.TypeVaries:
		return nil
	}
	return s.checkMessageType(used.Name, used.MessageType)
}

// SchemaInfo describes a schema that a node has.
type SchemaInfo struct {
	Schema
	FromFile           bool
	MessageTypes       []string
	Rules, Validations []string // that use it
	Warnings           []string
}

// Schemas returns the schemas of this node, sorted by name.
func (e *Engine) Schemas() (all []SchemaInfo) {
	s, rules, validations := e.current.Load(), map[string][]string{}, map[string][]string{}
	warnings := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(s.rules)) {
		if statement := s.rules[name].statement; statement != nil {
			for _, used := range statement.Schemas {
				rules[used.Name] = append(rules[used.Name], name)
				if err := s.checkUse(used); err != nil {
					warnings[used.Name] = append(warnings[used.Name], fmt.Sprintf("rule %s fails: %v", name, err))
				}
			}
		}
	}
	for _, c := range s.checks {
		validations[c.Schema] = append(validations[c.Schema], c.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(s.schemas)) {
		n := s.schemas[name]
		info := SchemaInfo{
			Schema: n.Schema, FromFile: n.stored == "", Rules: slices.Compact(rules[name]), Validations: validations[name],
			Warnings: slices.Concat(n.warnings(), warnings[name]),
		}
		if p, ok := n.compiled.(*schema.Protobuf); ok {
			info.MessageTypes = p.MessageTypes()
		}
		all = append(all, info)
	}
	return all
}

// CheckMessageType returns an error unless the named schema has the message type, which is "" for a JSON Schema.
func (e *Engine) CheckMessageType(name, messageType string) error {
	return e.current.Load().checkMessageType(name, messageType)
}
