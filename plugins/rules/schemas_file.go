package rules

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
)

const (
	schemaKeys     = "schema_registry.schemas."
	validationKeys = "schema_validation."

	failureDrop, failureDisconnect, failureIgnore = "drop", "disconnect", "ignore"
)

var schemaAndValidationKeys = []config.Key{
	{Name: schemaKeys + "$name.type", Type: config.Enum, Enum: []string{"json", "protobuf"}, Doc: "Language of the schema."},
	{Name: schemaKeys + "$name.source", Type: config.String, Lines: true, Doc: "A JSON Schema of up to 1 MB. It must not refer to other documents."},
	{Name: schemaKeys + "$name.file", Type: config.String, Doc: "File of up to 1 MB with a JSON Schema, or with the output of protoc --include_imports --descriptor_set_out. A reload of the configuration reads it again."},
	{Name: schemaKeys + "$name.json_mapping", Type: config.Flag, Default: "off", Doc: "Decodes Protobuf with its standard JSON mapping, and not with the declared fields."},
	{Name: validationKeys + "$name.topics", Type: config.List, Doc: "Topic filters of the messages that are validated. They include the prefix of a tenant and any mountpoint."},
	{Name: validationKeys + "$name.schema", Type: config.String, Doc: "Name of the schema that the payloads must match."},
	{Name: validationKeys + "$name.message_type", Type: config.String, Doc: "Message type of a Protobuf schema. Its package is optional."},
	{Name: validationKeys + "$name.refuse_wills", Type: config.Flag, Default: "off", Doc: "Refuses a client whose will is invalid. Otherwise such a client only raises an alert."},
	{
		Name: validationKeys + "$name.failure_action", Type: config.Enum, Enum: []string{failureDrop, failureDisconnect, failureIgnore}, Default: failureDrop,
		Doc: "What happens to an invalid message. drop rejects it, disconnect also disconnects its publisher, and ignore only counts and reports it.",
	},
}

// readSchemas reads the schemas and the validations of a configuration into f.
func (f *file) readSchemas(cfg *config.Config) (errs []error) {
	f.Schemas = map[string]*namedSchema{}
	declared := cfg.Instances(schemaKeys + "$name.type")
	for _, name := range declared {
		s, err := readSchema(cfg, name)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s%s: %w", schemaKeys, name, err))
			continue
		}
		f.Schemas[name] = s
	}
	for _, name := range slices.Sorted(slices.Values(cfg.Instances(validationKeys + "$name.topics"))) {
		p := validationKeys + name + "."
		v := Validation{
			Name: name, Schema: cfg.String(p + "schema"), MessageType: cfg.String(p + "message_type"),
			FailureAction: cfg.String(p + "failure_action"), Topics: cfg.List(p + "topics"), RefuseWills: cfg.Bool(p + "refuse_wills"),
		}
		if err := v.checkTopics(); err != nil {
			errs = append(errs, fmt.Errorf("%s%w", p, err))
		}
		if s, valid := f.Schemas[v.Schema]; valid {
			if err := s.compiled.CheckType(v.MessageType); err != nil {
				errs = append(errs, fmt.Errorf("%smessage_type: %w", p, err))
			}
		} else if !slices.Contains(declared, v.Schema) {
			errs = append(errs, fmt.Errorf("%sschema: the configuration has no schema %q: set %sNAME.type and its source or file", p, v.Schema, schemaKeys))
		}
		f.Validations = append(f.Validations, v)
	}
	return errs
}

func readSchema(cfg *config.Config, name string) (s *namedSchema, err error) {
	p := schemaKeys + name + "."
	def := Schema{Name: name, Type: cfg.String(p + "type"), Definition: cfg.String(p + "source"), JSONMapping: cfg.Bool(p + "json_mapping")}
	switch path := cfg.Path(p + "file"); {
	case def.Type == "":
		return nil, errors.New("type is not set: use json or protobuf")
	case def.Type == schemaProtobuf && (def.Definition != "" || path == ""):
		return nil, errors.New("a Protobuf schema needs file, with the output of protoc --include_imports --descriptor_set_out, and no source")
	case (def.Definition == "") == (path == ""):
		return nil, errors.New("set either source or file")
	case path != "":
		if def.Definition, err = ReadSchemaFile(def.Type, path); err != nil {
			return nil, err
		}
	}
	s = &namedSchema{Schema: def}
	s.compiled, err = def.Compile()
	return s, err
}

// ReadSchemaFile returns the content of a file as the definition of a schema of the given type.
func ReadSchemaFile(kind, path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close() // opened for reading only
	content, err := io.ReadAll(io.LimitReader(f, MaxSchemaSize+1))
	if err != nil {
		return "", err
	}
	if len(content) > MaxSchemaSize {
		return "", errSchemaSize
	}
	return SchemaDefinition(kind, content)
}
