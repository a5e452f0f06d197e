package rules

import (
	"fmt"
	"slices"
	"strings"
	"unsafe"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// rule is a compiled rule with its counters. It is shared by successive ruleSets until its definition changes, and its counters
// until it is deleted.
type rule struct {
	Rule
	fromFile  bool
	stored    string // the definition in the metadata store, if it comes from there
	broken    error  // why it does not compile
	statement *rulesql.Statement
	actions   []*action
	trial     *trial // set for a trial, whose actions are not carried out
	stats     *stats
	selected  selectedFields

	jsonColumns string        // see sink.Row.JSON
	queue       *outbox.Queue // nil unless the rule stores dead letters, uses jq or has sources
	sources     []string      // each once, as TYPE:NAME
	republishes bool
	readsOrigin bool
}

func compile(def Rule) (*rule, error) {
	statement, err := rulesql.Compile(def.SQL, rulesql.Dialect(def.Dialect))
	if err != nil {
		return nil, err
	}
	if len(def.Actions) > maxActions {
		return nil, fmt.Errorf("a rule may have at most %d actions", maxActions)
	}
	r := &rule{Rule: def, statement: statement, stats: new(stats)}
	r.readsOrigin = statement.Dialect > 3 && slices.Contains(statement.Reads, originField) && !statement.IsOwnName(originField)
	for _, filter := range statement.Filters {
		if id, ok := SourceOf(filter); ok && !slices.Contains(r.sources, id) {
			r.sources = append(r.sources, id)
		}
	}
	if def.KeepStrings {
		r.jsonColumns = sink.JSONColumns(statement.JSONColumns())
	}
	for i, a := range def.Actions {
		compiled, err := compileAction(r, a)
		if err != nil {
			return nil, fmt.Errorf("action %d: %w", i+1, err)
		}
		for _, other := range r.actions {
			if a.Type == ActionSink && other.Sink == a.Sink {
				other.sharesSink, compiled.sharesSink = true, true
			}
		}
		r.actions, r.republishes = append(r.actions, compiled), r.republishes || compiled.republish != nil
	}
	return r, nil
}

// ruleSet is the state of the engine between two changes. It is immutable once it is installed.
type ruleSet struct {
	e           *Engine
	file        *file
	rules       map[string]*rule
	sinks       map[string]SinkInfo
	conflicts   []string              // the stored rules and sinks that the file hides, such as "rule readings"
	sinkProblem error                 // why some stored sinks could not be decrypted
	mismatches  map[string][]mismatch // by rule

	// The index of the rules that run.
	byEvent        [rulesql.NumEvents][]*rule
	byFilter       topic.Trie[selection, *selection]
	checksByFilter topic.Trie[checkList, *checkList]
	bySource       map[string][]*rule
	anyTopic       selection
	prefixes       prefixSet // of the filters
	usesJQ         bool      // in a rule for messages

	schemas        map[string]*namedSchema
	schemaProblems []string
	checks         []*check  // sorted by name
	checked        prefixSet // of their filters
}

// selection is a list of rules, each once. In the trie, they are the rules of one filter.
type selection struct {
	filter string
	rules  []*rule
}

// Key implements topic.Keyed.
func (s *selection) Key() string { return s.filter }

func (s *ruleSet) add(r *rule) {
	for _, event := range r.statement.Events {
		s.byEvent[event] = append(s.byEvent[event], r)
		s.usesJQ = s.usesJQ || event == rulesql.MessagePublish && r.statement.UsesJQ
		if event == rulesql.MessagePublish && len(r.statement.Filters) == 0 {
			s.anyTopic.rules = append(s.anyTopic.rules, r)
		}
	}
	if r.trial == nil {
		for _, id := range r.sources {
			s.bySource[id] = append(s.bySource[id], r)
		}
	}
	for _, filter := range r.statement.Filters {
		if _, isSource := SourceOf(filter); isSource { // a client that publishes to this topic must not reach the rule
			continue
		}
		list, _ := s.byFilter.GetOrInsert(filter, func() *selection { return &selection{filter: filter} })
		if n := len(list.rules); n == 0 || list.rules[n-1] != r {
			list.rules = append(list.rules, r)
		}
		s.prefixes.add(filter)
	}
}

// ignores reports whether rules skip the messages of a topic.
func (s *ruleSet) ignores(name string) bool {
	return strings.HasPrefix(name, "$SYS/") && s.file.IgnoreSys
}

// Match implements engine.Deriver. Its result is a *selection. It allocates only if several filters match.
func (s *ruleSet) Match(name string) any {
	if len(s.anyTopic.rules) == 0 && !s.prefixes.mayMatch(name) || s.ignores(name) {
		return nil
	}
	var buffer [4]*selection
	found := s.byFilter.Match(unsafe.Slice(unsafe.StringData(name), len(name)), buffer[:0])
	if len(s.anyTopic.rules) > 0 {
		found = append(found, &s.anyTopic)
	}
	switch len(found) {
	case 0:
		return nil
	case 1:
		return found[0]
	}
	var merged []*rule
	for _, list := range found {
		merged = append(merged, list.rules...)
	}
	slices.SortFunc(merged, func(a, b *rule) int { return strings.Compare(a.Name, b.Name) })
	return &selection{rules: slices.Compact(merged)}
}

func (s *ruleSet) describe(r *rule) RuleInfo {
	info := RuleInfo{Rule: r.Rule, FromFile: r.fromFile, Sources: []string{}, Problem: s.problemOf(r), Warnings: s.warningsOf(r)}
	if r.statement != nil {
		info.Sources = r.statement.Sources
	}
	return info
}

func (s *ruleSet) problemOf(r *rule) string {
	if r.broken != nil {
		return "the rule does not run on node " + s.e.env.Node + ": " + r.broken.Error()
	}
	for _, a := range r.actions {
		if _, defined := s.sinks[a.Sink]; a.Type == ActionSink && !defined {
			return fmt.Sprintf("node %s has no sink %s, so the rows are queued until it is defined", s.e.env.Node, a.Sink)
		}
	}
	return ""
}

// Forecast describes a rule that would run on a message.
type Forecast struct {
	Rule
	FullSink string // a sink of the rule that rejects messages because its queue is full; usually empty
	rule     *rule
}

// Foresee returns the rules that would run on a message with the given topic.
func (e *Engine) Foresee(name string) (all []Forecast) {
	list, _ := e.current.Load().Match(name).(*selection)
	if list == nil {
		return nil
	}
	in := input{e: e, m: &engine.Message{Topic: name}}
	for _, r := range list.rules {
		if r.trial == nil {
			all = append(all, Forecast{r.Rule, r.fullSink(in.tenant()), r})
		}
	}
	return all
}

// fullSink returns the name of a sink that has no room for the rows of a tenant, which may be "".
func (r *rule) fullSink(tenant string) string {
	for _, a := range r.actions {
		if a.sink != nil && a.sink.Full(tenant) {
			return a.Sink
		}
	}
	return ""
}
