package rules

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Validation defines a check of the payloads of some topics. It is stored as JSON, so the names of its fields must not change.
type Validation struct {
	Name, Schema, MessageType, FailureAction string
	Topics                                   []string
	RefuseWills                              bool `json:",omitempty"`
}

const maxValidationTopics = 1000

// CheckValidation returns an error if a validation cannot be stored. It does not check its schema.
func CheckValidation(v Validation) error {
	switch {
	case len(v.Topics) > maxValidationTopics:
		return fmt.Errorf("topics: a validation may have at most %d filters", maxValidationTopics)
	case v.RefuseWills && v.FailureAction == failureIgnore:
		return errors.New("refuse_wills needs the failure action drop or disconnect")
	}
	return cmp.Or(checkName(v.Name), v.checkTopics())
}

func (v Validation) checkTopics() error {
	if len(v.Topics) == 0 {
		return errors.New("topics is not set")
	}
	for _, filter := range v.Topics {
		isShared := strings.HasPrefix(filter, "$share/") || strings.HasPrefix(filter, "$queue/")
		if !topic.ValidFilter(filter) || strings.ContainsAny(filter, `"[]`) || isShared {
			return fmt.Errorf("topics: %.200q is not a plain topic filter, such as sensors/# or plant/+/status", filter)
		}
	}
	return nil
}

// check is a validation that is in effect.
type check struct {
	Validation
	fromFile   bool
	schema     rulesql.Schema
	broken     error // why there is no schema, so that all payloads fail
	slowWills  *verdicts
	quickLimit rulesql.QuickLimit
	*validationCounters
}

// checkList has the checks of one topic filter.
type checkList struct {
	filter string
	checks []*check
}

// Key implements topic.Keyed.
func (l *checkList) Key() string { return l.filter }

// MaxValidationFailures is the number of recent failures that a validation keeps on each node.
const MaxValidationFailures = 20

// A ValidationFailure describes an invalid message.
type ValidationFailure struct {
	At              time.Time
	ClientID, Topic string // both may be shortened
	Reason          string // may quote the payload
}

type validationCounters struct {
	passed, failed atomic.Int64

	mu       sync.Mutex
	failures []ValidationFailure // guarded by mu: oldest first
}

// countFailure counts an invalid message, and keeps its reason.
func (c *validationCounters) countFailure(m *engine.Message, reason string) {
	c.failed.Add(1)
	f := ValidationFailure{time.Now(), fmt.Sprintf("%.200s", m.From), fmt.Sprintf("%.200s", m.Topic), reason}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.failures) == MaxValidationFailures {
		c.failures = slices.Delete(c.failures, 0, 1)
	}
	c.failures = append(c.failures, f)
}

// loadChecks indexes the validations of s.file and the stored ones. They keep the counters that they had in old.
func (s *ruleSet) loadChecks(old *ruleSet, view raftstore.View) {
	byName := map[string]*check{}
	for name, text := range view.SchemaEntries(raftstore.KindValidation) {
		c := &check{Name: name}
		c.broken = json.Unmarshal([]byte(text), &c.Validation)
		byName[name] = c
	}
	for _, v := range s.file.Validations {
		if byName[v.Name] != nil {
			s.noteHidden(raftstore.KindValidation, v.Name)
		}
		byName[v.Name] = &check{Validation: v, fromFile: true}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		c := byName[name]
		c.validationCounters, c.slowWills = new(validationCounters), new(verdicts)
		c.broken = cmp.Or(c.broken, s.checkMessageType(c.Schema, c.MessageType))
		if c.broken != nil {
			s.schemaProblems = append(s.schemaProblems, fmt.Sprintf("all payloads fail the validation %s: %v", name, c.broken))
		} else {
			c.schema = s.schemas[c.Schema].compiled
		}
		if i := slices.IndexFunc(old.checks, func(o *check) bool { return o.Name == name }); i >= 0 {
			o := old.checks[i]
			c.validationCounters = o.validationCounters
			if o.schema == c.schema && o.MessageType == c.MessageType {
				c.slowWills = o.slowWills
			}
		}
		s.checks = append(s.checks, c)
		for _, filter := range c.Topics {
			s.checked.add(filter)
			list, _ := s.checksByFilter.GetOrInsert(filter, func() *checkList { return &checkList{filter: filter} })
			list.checks = append(list.checks, c)
		}
	}
}

// checksOf returns the checks that apply to a topic, in the order of their names.
func (s *ruleSet) checksOf(name string, found []*check) []*check {
	if len(s.checks) == 0 || !s.checked.mayMatch(name) {
		return found
	}
	var buffer [4]*checkList
	for _, list := range s.checksByFilter.Match([]byte(name), buffer[:0]) {
		found = append(found, list.checks...)
	}
	slices.SortFunc(found, func(a, b *check) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(found)
}

// validatingSet is a ruleSet that has checks. Without them the broker gets a plain engine.Deriver, and skips validation altogether.
type validatingSet struct {
	*ruleSet
	waits bool // a slow check waits for its turn
}

// Waiting implements engine.WaitingValidator.
func (s validatingSet) Waiting() engine.EarlyValidator { return validatingSet{s.ruleSet, true} }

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

// finding is the result of one check.
type finding struct {
	*check
	reason string // empty if the payload is valid
}

// examine appends the results of the checks for m, and has no other effect.
func (s validatingSet) examine(found []finding, m *engine.Message, quick bool) (_ []finding, slow bool) {
	if m.Retain && len(m.Payload) == 0 { // it deletes a retained message
		return found, false
	}
	var buffer [4]*check
	for _, c := range s.checksOf(m.Topic, buffer[:0]) {
		if !quick {
			if reason, known := c.slowWills.get(m.Payload); known {
				found = append(found, finding{c, reason})
				continue
			}
		}
		switch err := s.runCheck(c, m, quick); err {
		case rulesql.ErrSlow:
			return nil, true
		case nil:
			found = append(found, finding{check: c})
		default:
			found = append(found, finding{c, strings.Map(printable, fmt.Sprintf("%.*s", maxReason, err))})
		}
	}
	return found, false
}

// runCheck returns why m fails c. If quick is set, the error may be rulesql.ErrSlow.
func (s validatingSet) runCheck(c *check, m *engine.Message, quick bool) error {
	switch {
	case c.broken != nil:
		return c.broken
	case quick && c.quickLimit.IsExceededBy(m.Payload):
		return rulesql.ErrSlow
	case quick || !s.waits:
		return rulesql.Validate(c.schema, m.Payload, c.MessageType, quick)
	case m.Inside && !c.quickLimit.IsExceededBy(m.Payload): // a client's message has had its quick attempt on the event loop
		if err := rulesql.Validate(c.schema, m.Payload, c.MessageType, true); err != rulesql.ErrSlow {
			return err
		}
	}
	return rulesql.ValidateInTurn(c.schema, m.Payload, c.MessageType, &c.quickLimit)
}

func (f finding) rejects() bool { return f.reason != "" && f.Rejects() }

// Validate implements engine.Validator.
func (s validatingSet) Validate(m *engine.Message, quick bool) (invalid *engine.InvalidPayload, slow bool) {
	var buffer [4]finding
	found, slow := s.examine(buffer[:0], m, quick)
	return s.conclude(found, m), slow
}

// conclude counts and reports the results of the checks for m. It returns nil if m may be published.
func (s *ruleSet) conclude(found []finding, m *engine.Message) (invalid *engine.InvalidPayload) {
	for _, f := range found {
		if f.reason == "" {
			f.passed.Add(1)
			continue
		}
		s.reportFailure(f.check, m, f.reason)
		if !f.rejects() {
			continue
		}
		if invalid == nil {
			summary := "the payload fails the validation " + f.Name
			invalid = &engine.InvalidPayload{Summary: summary, Reason: summary + ": " + f.reason}
		}
		invalid.Disconnect = invalid.Disconnect || f.FailureAction == failureDisconnect
	}
	return invalid
}

// printable replaces the characters that must not appear in an MQTT string.
func printable(c rune) rune {
	if !unicode.IsPrint(c) {
		return unicode.ReplacementChar
	}
	return c
}

func (s *ruleSet) reportFailure(c *check, m *engine.Message, reason string) {
	c.countFailure(m, reason)
	outcome := "rejected"
	if c.FailureAction == failureIgnore {
		outcome = "delivered all the same"
	}
	// The reason may quote the payload, and every viewer can read alarms.
	s.e.eventAlarms.Raise(alarm.ValidationFailures.NewFor(c.Name, fmt.Sprintf(
		"invalid messages are %s, most recently from %.100q; the validation lists its latest failures with their reasons", outcome, m.From)))
	s.emitFailure(c, m, reason)
}

func (s *ruleSet) emitFailure(c *check, m *engine.Message, reason string) {
	if len(s.byEvent[rulesql.ValidationFailed]) > 0 {
		emitter{s.e, rulesql.ValidationFailed}.emit(input{client: publisherOf(m), m: m}, field("validation", str(c.Name)), field("reason", str(reason)))
	}
}

// ValidationStats counts the messages that a validation has checked on this node.
type ValidationStats struct {
	Name           string
	Passed, Failed int64
	Failures       []ValidationFailure `json:",omitempty"` // the latest ones
}

// Validations returns the counters of the validations, sorted by name.
func (e *Engine) Validations() (all []ValidationStats) {
	for _, c := range e.current.Load().checks {
		c.mu.Lock()
		all = append(all, ValidationStats{c.Name, c.passed.Load(), c.failed.Load(), slices.Clone(c.failures)})
		c.mu.Unlock()
	}
	return all
}

// ValidationInfo describes a validation that a node has.
type ValidationInfo struct {
	Validation
	FromFile bool
}

// ValidationDefinitions returns the validations of this node, sorted by name.
func (e *Engine) ValidationDefinitions() (all []ValidationInfo) {
	for _, c := range e.current.Load().checks {
		all = append(all, ValidationInfo{c.Validation, c.fromFile})
	}
	return all
}

// ValidationsOf returns the validations that apply to a topic.
func (e *Engine) ValidationsOf(name string) (all []Validation) {
	for _, c := range e.current.Load().checksOf(name, nil) {
		all = append(all, c.Validation)
	}
	return all
}

var _ engine.WaitingValidator = validatingSet{}
