package connectors

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// The feature levels that have added to rules and sinks.
const (
	deadLettersLevel = 9
	payloadsLevel    = 11
	samplesLevel     = 12
)

// feature is a part of a rule or sink that a node below level would ignore, or would not run at all.
type feature struct {
	name  string
	level int
}

// addedFunctions has the level that has added each function, or its forms with more than oldArgs arguments.
var addedFunctions = map[string]struct{ level, oldArgs int }{
	"try_bool": {level: deadLettersLevel}, "try_float": {level: deadLettersLevel}, "try_int": {level: deadLettersLevel},

	"cbor_decode": {level: payloadsLevel}, "msgpack_decode": {level: payloadsLevel},
	"spb_decode": {level: payloadsLevel}, "spb_metrics": {level: payloadsLevel},
	"schema_decode": {level: payloadsLevel}, "schema_check": {level: payloadsLevel},
	"str_utf8": {level: payloadsLevel}, "str_utf16_le": {level: payloadsLevel}, "sqlserver_bin2hexstr": {level: payloadsLevel},
	"base64_encode": {payloadsLevel, 1}, "base64_decode": {payloadsLevel, 1}, "bin2hexstr": {payloadsLevel, 1}, "hexstr2bin": {payloadsLevel, 1},

	"spb_samples": {level: samplesLevel},
}

// requireSupport returns an error if a member is too old for one of the features.
func (s *Rules) requireSupport(features []feature) error {
	for _, f := range features {
		if err := s.cluster.Store.RequireLevel(f.level); err != nil {
			return admin.Refuse(admin.UpgradeRequired, "cannot use %s: %v", f.name, err)
		}
	}
	return nil
}

// featuresOfRule returns the parts of r that some releases lack.
func featuresOfRule(r rules.Rule) (all []feature) {
	if r.DeadLetters {
		all = append(all, feature{"dead letters of a rule", deadLettersLevel})
	}
	if slices.ContainsFunc(r.Actions, func(a rules.Action) bool { return a.Body != "" }) {
		all = append(all, feature{"the body of an action", deadLettersLevel})
	}
	statement, err := rulesql.Compile(r.SQL, rulesql.Dialect(r.Dialect))
	if err != nil {
		return all // CheckRule reports the error
	}
	for _, c := range statement.Calls {
		if added, is := addedFunctions[c.Name]; is && c.Args > added.oldArgs {
			name := "the function " + c.Name
			if added.oldArgs > 0 {
				name += fmt.Sprintf(" with %d arguments", c.Args)
			}
			all = append(all, feature{name, added.level})
		}
	}
	if slices.Contains(statement.Reads, "connection") {
		all = append(all, feature{"the field connection", payloadsLevel})
	}
	if slices.Contains(statement.Reads, rules.SequenceField) {
		all = append(all, feature{"the field sequence", samplesLevel})
	}
	if slices.Contains(statement.Events, rulesql.ValidationFailed) {
		all = append(all, feature{"the event " + rulesql.ValidationFailed.Name(statement.Dialect), payloadsLevel})
	}
	return all
}

// featuresOfSink is featuresOfRule for a sink.
func featuresOfSink(sink rules.Sink) (all []feature) {
	for key, value := range sink.Settings {
		value = strings.ToLower(strings.TrimSpace(value))
		if key == "compression" || key == "max_record_size" || key == "queue.max_len" && value == "0" || key == "queue.max_total_size" && value == "auto" {
			all = append(all, feature{key + " = " + value, deadLettersLevel})
		}
	}
	return all
}
