package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// mismatch describes the placeholders of an action that the rule's statement cannot yield.
type mismatch struct {
	sink string // empty for a republish action
	text string
}

// findMismatches fills in s.mismatches. It reuses the results of old if the sinks are the same.
func (s *ruleSet) findMismatches(old *ruleSet, sameSinks bool) {
	s.mismatches = map[string][]mismatch{}
	ofSink := map[string][]string{}
	for name, r := range s.rules {
		if sameSinks && old.rules[name] == r {
			s.mismatches[name] = old.mismatches[name]
			continue
		}
		for _, a := range r.actions {
			used, known := ofSink[a.Sink]
			if a.Type != ActionSink {
				used = a.placeholders()
			} else if !known {
				used = sink.Placeholders(s.sinks[a.Sink].Settings)
				ofSink[a.Sink] = used
			}
			if a.Body != "" {
				settings := map[string]string{}
				maps.Copy(settings, s.sinks[a.Sink].Settings)
				settings["body"] = a.Body
				used = sink.Placeholders(settings)
			}
			if missing := r.statement.Unyielded(used); len(missing) > 0 {
				text := fmt.Sprintf("%s uses ${%s}, which rule %s does not select", a, strings.Join(missing, "}, ${"), name)
				s.mismatches[name] = append(s.mismatches[name], mismatch{a.Sink, shorten(text)})
			}
		}
	}
}

// placeholders returns the names of the placeholders that the topic and the payload of a republish action need. The other
// templates have defaults.
func (a Action) placeholders() (names []string) {
	for _, p := range rulesql.ParseTemplate(a.Topic + " " + a.Payload).Parts() {
		if p.Name != "" && p.Name != "." && !slices.Contains(names, p.Name) {
			names = append(names, p.Name)
		}
	}
	return names
}

func (s *ruleSet) warningsOf(r *rule) (warnings []string) {
	for _, m := range s.mismatches[r.Name] {
		warnings = append(warnings, m.text)
	}
	if r.statement == nil {
		return warnings
	}
	warnings = append(warnings, r.listMistakes()...)
	for _, used := range r.statement.Schemas {
		if err := s.checkUse(used); err != nil {
			warnings = append(warnings, "the statement fails: "+err.Error())
		}
	}
	return warnings
}

// startOfObject matches a template that is meant to be a JSON object, or an array of them.
var startOfObject = lazyregexp.New(`^[\s\[]*\{\s*"`)

// listMistakes describes the parts of the statement and of the actions that can never work.
func (r *rule) listMistakes() (warnings []string) {
	s := r.statement
	if len(s.AbsentEvents) > 0 {
		warnings = append(warnings, "the rule runs without these events, which Lacewing does not have: "+strings.Join(s.AbsentEvents, ", "))
	}
	for _, unknown := range s.UnknownNames {
		isField := unknown.Name == SequenceField || unknown.Name == originField && s.Dialect > 3 ||
			len(r.sources) > 0 && slices.Contains(sourceFields, unknown.Name)
		if !isField {
			warnings = append(warnings, shorten(r.describeUnknown(unknown)))
		}
	}
	for _, text := range s.Mistakes {
		warnings = append(warnings, shorten(text))
	}
	for _, a := range r.actions {
		if a.republish != nil && !r.UndefinedAsText && a.republish.document == nil && startOfObject().MatchString(a.Payload) {
			warnings = append(warnings, fmt.Sprintf("the payload %.80q cannot be valid JSON, so its values are not escaped: check its commas, quotes and brackets", a.Payload))
		}
	}
	warnings = slices.Compact(warnings)
	return warnings[:min(len(warnings), maxWarnings)]
}

// describeUnknown says what a name that has no value was probably meant to be.
func (r *rule) describeUnknown(unknown rulesql.UnknownName) string {
	s := r.statement
	hasPayload := slices.ContainsFunc(s.Events, func(e rulesql.Event) bool { return slices.Contains(e.Fields(s.Dialect), "payload") })
	switch {
	case unknown.Quoted:
		return fmt.Sprintf(`"%s" never has a value: double quotes name a field, so write '%[1]s' for a string`, unknown.Name)
	case hasPayload && unknown.Name != "payload":
		return fmt.Sprintf("the name %s never has a value: write payload.%[1]s for that field of the payload", unknown.Name)
	}
	return fmt.Sprintf("the name %s never has a value: the events of the rule have no such field", unknown.Name)
}

// SinkWarnings describes, by sink, the placeholders that a rule cannot yield or that the rows queued on this node lack, and
// the statements that may not store what the device sent.
func (e *Engine) SinkWarnings() map[string][]string {
	s, warnings := e.current.Load(), map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(s.mismatches)) {
		for _, m := range s.mismatches[name] {
			warnings[m.sink] = append(warnings[m.sink], m.text)
		}
	}
	for name := range s.sinks {
		for _, text := range []string{e.Get(name).Lacks(), e.Get(name).Warning()} {
			if text != "" {
				warnings[name] = append(warnings[name], text)
			}
		}
	}
	return warnings
}
