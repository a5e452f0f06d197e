package rules

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/internal/textfile"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/schema"
)

const (
	schemaKeys     = "schema_registry.schemas."
	validationKeys = "schema_validation."

	failureDrop, failureDisconnect, failureIgnore = "drop", "disconnect", "ignore"
)

var schemaAndValidationKeys = []config.Key{
	{Name: schemaKeys + "$name.type", Type: config.Enum, Enum: []string{"json", "protobuf"}, Doc: "Language of the schema."},
	{Name: schemaKeys + "$name.source", Type: config.String, Doc: "A JSON Schema of up to 1 MB. It must not refer to other documents."},
	{Name: schemaKeys + "$name.file", Type: config.String, Doc: "File of up to 1 MB with a JSON Schema, or with the output of protoc --include_imports --descriptor_set_out. A reload of the configuration reads it again."},
	{Name: validationKeys + "$name.topics", Type: config.List, Doc: "Topic filters of the messages that are validated. They include the prefix of a tenant and any mountpoint."},
	{Name: validationKeys + "$name.schema", Type: config.String, Doc: "Name of the schema that the payloads must match."},
	{Name: validationKeys + "$name.message_type", Type: config.String, Doc: "Message type of a Protobuf schema. Its package is optional."},
	{
		Name: validationKeys + "$name.failure_action", Type: config.Enum, Enum: []string{failureDrop, failureDisconnect, failureIgnore}, Default: failureDrop,
		Doc: "What happens to an invalid message. drop rejects it, disconnect also disconnects its publisher, and ignore only counts and reports it.",
	},
}

// namedSchema is a schema of the configuration.
type namedSchema struct {
	rulesql.Schema
	source []byte
}

// validation is the definition of a check.
type validation struct {
	Name, Schema, MessageType, FailureAction string
	Topics                                   []string
}

// readSchemas reads the schemas and the validations of a configuration into f.
func (f *file) readSchemas(cfg *config.Config) (errs []error) {
	f.Schemas = map[string]namedSchema{}
	declared := cfg.Instances(schemaKeys + "$name.type")
	for _, name := range declared {
		s, err := readSchema(cfg, schemaKeys+name+".")
		if err != nil {
			errs = append(errs, fmt.Errorf("%s%s: %w", schemaKeys, name, err))
			continue
		}
		f.Schemas[name] = s
	}
	for _, name := range slices.Sorted(slices.Values(cfg.Instances(validationKeys + "$name.topics"))) {
		p := validationKeys + name + "."
		v := validation{name, cfg.String(p + "schema"), cfg.String(p + "message_type"), cfg.String(p + "failure_action"), cfg.List(p + "topics")}
		if len(v.Topics) == 0 {
			errs = append(errs, fmt.Errorf("%stopics is not set", p))
		}
		for _, filter := range v.Topics {
			if !topic.ValidFilter(filter) || strings.ContainsAny(filter, `"[]`) || strings.HasPrefix(filter, "$share/") || strings.HasPrefix(filter, "$queue/") {
				errs = append(errs, fmt.Errorf("%stopics: %q is not a plain topic filter: write the list as sensors/#, plant/+/status", p, filter))
			}
		}
		if s, valid := f.Schemas[v.Schema]; valid {
			if err := s.CheckType(v.MessageType); err != nil {
				errs = append(errs, fmt.Errorf("%smessage_type: %w", p, err))
			}
		} else if !slices.Contains(declared, v.Schema) {
			errs = append(errs, fmt.Errorf("%sschema: the configuration has no schema %q: set %sNAME.type and its source or file", p, v.Schema, schemaKeys))
		}
		f.Validations = append(f.Validations, v)
	}
	return errs
}

func readSchema(cfg *config.Config, prefix string) (s namedSchema, err error) {
	kind, source, path := cfg.String(prefix+"type"), cfg.String(prefix+"source"), cfg.Path(prefix+"file")
	switch {
	case kind == "":
		return s, errors.New("type is not set: use json or protobuf")
	case kind == "protobuf" && (source != "" || path == ""):
		return s, errors.New("a Protobuf schema needs file, with the output of protoc --include_imports --descriptor_set_out, and no source")
	case (source == "") == (path == ""):
		return s, errors.New("set either source or file")
	case path == "":
		s.source = []byte(source)
	default:
		f, err := os.Open(path)
		if err != nil {
			return s, err
		}
		defer f.Close()
		if s.source, err = io.ReadAll(io.LimitReader(f, schema.MaxSize+1)); err != nil {
			return s, err
		}
	}
	if len(s.source) > schema.MaxSize {
		return s, fmt.Errorf("the schema is larger than %d MB", schema.MaxSize>>20)
	}
	if kind == "protobuf" {
		s.Schema, err = schema.ParseProtobuf(s.source)
	} else {
		s.source = []byte(textfile.Decode(s.source))
		s.Schema, err = schema.ParseJSON(string(s.source))
	}
	return s, err
}

// check is a validation that is in effect.
type check struct {
	validation
	schema rulesql.Schema
	*validationCounters
}

type validationCounters struct{ passed, failed atomic.Int64 }

// addChecks indexes the validations of s.file. They keep the counters that they had in old.
func (s *ruleSet) addChecks(old *ruleSet) {
	for _, v := range s.file.Validations {
		c := &check{v, s.file.Schemas[v.Schema].Schema, new(validationCounters)}
		if i := slices.IndexFunc(old.checks, func(o *check) bool { return o.Name == v.Name }); i >= 0 {
			c.validationCounters = old.checks[i].validationCounters
		}
		s.checks = append(s.checks, c)
		for _, filter := range v.Topics {
			s.checked.add(filter)
		}
	}
}

// checksOf returns the checks that apply to a topic, in the order of their names.
func (s *ruleSet) checksOf(name string, found []*check) []*check {
	if len(s.checks) == 0 || !s.checked.mayMatch(name) {
		return found
	}
	for _, c := range s.checks {
		if slices.ContainsFunc(c.Topics, func(filter string) bool { return topic.Match(filter, name) }) {
			found = append(found, c)
		}
	}
	return found
}

// validatingSet is a ruleSet that has checks. Without them the broker gets a plain engine.Deriver, and skips validation altogether.
type validatingSet struct{ *ruleSet }

// noRules is the selection of a topic that has checks but no rules.
var noRules = &selection{}

// Match implements engine.Deriver.
func (s validatingSet) Match(name string) any {
	var buffer [4]*check
	match := s.ruleSet.Match(name)
	if match == nil && len(s.checksOf(name, buffer[:0])) > 0 {
		return noRules
	}
	return match
}

// maxReason limits the explanation of a failed check, in characters.
const maxReason = 300

// Validate implements engine.Validator.
func (s validatingSet) Validate(m *engine.Message, quick bool) (invalid *engine.InvalidPayload, slow bool) {
	if m.Retain && len(m.Payload) == 0 { // it deletes a retained message
		return nil, false
	}
	var buffer [4]*check
	checks := s.checksOf(m.Topic, buffer[:0])
	errs := make([]error, 0, len(buffer))
	for _, c := range checks { // all run before any is counted, because a slow one repeats them
		err := rulesql.Validate(c.schema, m.Payload, c.MessageType, quick)
		if err == rulesql.ErrSlow {
			return nil, true
		}
		errs = append(errs, err)
	}
	for i, c := range checks {
		if errs[i] == nil {
			c.passed.Add(1)
			continue
		}
		reason := strings.Map(printable, fmt.Sprintf("%.*s", maxReason, errs[i]))
		s.reportFailure(c, m, reason)
		if c.FailureAction == failureIgnore {
			continue
		}
		if invalid == nil {
			summary := "the payload fails the validation " + c.Name
			invalid = &engine.InvalidPayload{Summary: summary, Reason: summary + ": " + reason}
		}
		invalid.Disconnect = invalid.Disconnect || c.FailureAction == failureDisconnect
	}
	return invalid, false
}

// printable replaces the characters that must not appear in an MQTT string.
func printable(c rune) rune {
	if !unicode.IsPrint(c) {
		return unicode.ReplacementChar
	}
	return c
}

func (s *ruleSet) reportFailure(c *check, m *engine.Message, reason string) {
	c.failed.Add(1)
	outcome := "rejected"
	if c.FailureAction == failureIgnore {
		outcome = "delivered all the same"
	}
	// The reason may quote the payload, so only the publisher and rules get it.
	s.e.eventAlarms.Raise(alarm.ValidationFailures.NewFor(c.Name, fmt.Sprintf(
		`invalid messages are %s, most recently from %.100q; see why with: lacewing ctl rules try 'SELECT reason FROM "$events/schema_validation_failed"'`, outcome, m.From)))
	if len(s.byEvent[rulesql.ValidationFailed]) > 0 {
		emitter{s.e, rulesql.ValidationFailed}.emit(input{client: publisherOf(m), m: m}, field("validation", str(c.Name)), field("reason", str(reason)))
	}
}

// ValidationStats counts the messages that a validation has checked on this node.
type ValidationStats struct {
	Name           string
	Passed, Failed int64
}

// Validations returns the counters of the validations, sorted by name.
func (e *Engine) Validations() (all []ValidationStats) {
	for _, c := range e.current.Load().checks {
		all = append(all, ValidationStats{c.Name, c.passed.Load(), c.failed.Load()})
	}
	return all
}

var _ engine.Validator = validatingSet{}
