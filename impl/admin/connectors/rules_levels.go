package connectors

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/featurelevel"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// feature is a part of a rule or sink that a node below level would ignore, or would not run at all.
type feature struct {
	name  string
	level int
}

// addedFunctions has the level that has added each function, or its forms with more than oldArgs arguments.
var addedFunctions = map[string]struct{ level, oldArgs int }{
	"try_bool":  {level: featurelevel.RuleDeadLetters},
	"try_float": {level: featurelevel.RuleDeadLetters},
	"try_int":   {level: featurelevel.RuleDeadLetters},

	"cbor_decode":          {level: featurelevel.RulePayloads},
	"msgpack_decode":       {level: featurelevel.RulePayloads},
	"spb_decode":           {level: featurelevel.RulePayloads},
	"spb_metrics":          {level: featurelevel.RulePayloads},
	"schema_decode":        {level: featurelevel.RulePayloads},
	"schema_check":         {level: featurelevel.RulePayloads},
	"str_utf8":             {level: featurelevel.RulePayloads},
	"str_utf16_le":         {level: featurelevel.RulePayloads},
	"sqlserver_bin2hexstr": {level: featurelevel.RulePayloads},
	"base64_encode":        {level: featurelevel.RulePayloads, oldArgs: 1},
	"base64_decode":        {level: featurelevel.RulePayloads, oldArgs: 1},
	"bin2hexstr":           {level: featurelevel.RulePayloads, oldArgs: 1},
	"hexstr2bin":           {level: featurelevel.RulePayloads, oldArgs: 1},

	"spb_samples": {level: featurelevel.SparkplugSamples},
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
		all = append(all, feature{"dead letters of a rule", featurelevel.RuleDeadLetters})
	}
	if slices.ContainsFunc(r.Actions, func(a rules.Action) bool { return a.Body != "" }) {
		all = append(all, feature{"the body of an action", featurelevel.RuleDeadLetters})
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
		all = append(all, feature{"the field connection", featurelevel.RulePayloads})
	}
	if slices.Contains(statement.Reads, rules.SequenceField) {
		all = append(all, feature{"the field sequence", featurelevel.SparkplugSamples})
	}
	if slices.Contains(statement.Events, rulesql.ValidationFailed) {
		all = append(all, feature{"the event " + rulesql.ValidationFailed.Name(statement.Dialect), featurelevel.RulePayloads})
	}
	return all
}

// featuresOfSink is featuresOfRule for a sink.
func featuresOfSink(sink rules.Sink) (all []feature) {
	for key, value := range sink.Settings {
		value = strings.ToLower(strings.TrimSpace(value))
		if key == "compression" || key == "max_record_size" || key == "queue.max_len" && value == "0" || key == "queue.max_total_size" && value == "auto" {
			all = append(all, feature{key + " = " + value, featurelevel.RuleDeadLetters})
		}
	}
	return all
}
