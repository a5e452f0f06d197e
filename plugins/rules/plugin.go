// Package rules is the rule engine. It runs SQL statements (package rulesql) on messages and events, and passes the
// resulting rows to sinks (package sink), republishes them or logs them.
//
// Rules and sinks come from the replicated metadata and from the node's configuration. Whenever either changes, the
// Engine builds a new immutable ruleSet and installs it in the broker. See DESIGN.md.
package rules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/eventalarm"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Name is the name of the plugin.
const Name = "rule_engine"

// Descriptor describes the plugin. It is always active, because a node without it would acknowledge messages whose rows
// the other nodes store.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: Name, Description: "SQL rules that republish messages or write them to databases", Default: true, Essential: true,
		Keys: keys(), New: func() plugins.Plugin { return &Engine{} }, FormatDeadLetter: sink.FormatDeadLetter,

		NoAccessControl: true,
	}
}

// Of returns the rule engine of a node, or nil while it is not running.
func Of(s *plugins.Set) *Engine {
	p, _ := s.Running(Name)
	e, _ := p.(*Engine)
	return e
}

// Engine is the running plugin. Its methods are safe for concurrent use.
type Engine struct {
	*sink.Set // provides the methods for health and connectors

	env     plugins.Env
	limited *slog.Logger // for what clients can cause
	ids     idSource
	current atomic.Pointer[ruleSet]
	stops   []func()

	births       birthCache
	indexes      birthIndexes
	reported     reportedEdges
	lastSequence atomic.Int64 // see input.sequenceNumber
	deferred     deferredMessages
	eventAlarms  *eventalarm.Set

	queuesMu sync.Mutex // held besides mu to change queues, so that either is enough to read it

	mu      sync.Mutex // guards the fields below, and serializes the changes of current
	watch   <-chan struct{}
	trials  map[string]*rule
	unhook  [rulesql.NumEvents]func()
	alarms  map[string]bool
	queues  map[string]*outbox.Queue // by rule
	stopped bool
}

// Start implements plugins.Plugin.
func (e *Engine) Start(_ context.Context, env plugins.Env) error {
	f, err := readFile(env.Config)
	if err != nil {
		return err
	}
	e.Set, e.env, e.limited = sink.Open(env), env, loglimit.Logger(env.Logger, 5, 10*time.Second)
	e.ids.init()
	e.births.entries, e.eventAlarms = map[string]parsedBirth{}, eventalarm.New(env.Engine)
	e.indexes.byStream, e.reported.at = map[string]*birthIndex{}, map[string]time.Time{}
	e.deferred.byQueue, e.deferred.wake = map[*outbox.Queue]map[string]int{}, make(chan struct{}, 1)
	e.trials, e.alarms, e.queues = map[string]*rule{}, map[string]bool{}, map[string]*outbox.Queue{}
	e.current.Store(&ruleSet{})
	e.mu.Lock()
	defer e.mu.Unlock()
	e.load(f)
	e.stops = []func(){outbox.Go(e.run), outbox.Go(e.serveQueues), outbox.Go(e.runBackfills)}
	return nil
}

// Configure implements plugins.Configurer.
func (e *Engine) Configure(_ context.Context, cfg *config.Config) error {
	f, err := readFile(cfg)
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.current.Load()
	for name := range f.Rules {
		if r := now.rules[name]; r != nil && !r.fromFile {
			return fmt.Errorf("rule.%s: a rule of that name was created through the API: delete it first, or choose another name", name)
		}
	}
	for name := range f.Sinks {
		if s, exists := now.sinks[name]; exists && !s.FromFile {
			return fmt.Errorf("sink.%s: a sink of that name was created through the API: delete it first, or choose another name", name)
		}
	}
	for name := range f.Schemas {
		if s := now.schemas[name]; s != nil && s.stored != "" {
			return fmt.Errorf("%s%s: a schema of that name was created through the API: delete it first, or choose another name", schemaKeys, name)
		}
	}
	for _, v := range f.Validations {
		if slices.ContainsFunc(now.checks, func(c *check) bool { return c.Name == v.Name && !c.fromFile }) {
			return fmt.Errorf("%s%s: a validation of that name was created through the API: delete it first, or choose another name", validationKeys, v.Name)
		}
	}
	e.load(f)
	return nil
}

// ReloadSchemas reads the files of the schemas again. After an error, the previous schemas stay in effect.
func (e *Engine) ReloadSchemas(ctx context.Context, cfg *config.Config) error {
	if len(e.current.Load().file.Schemas) == 0 {
		return nil
	}
	return e.Configure(ctx, cfg)
}

// MayStop implements plugins.Guard.
func (e *Engine) MayStop(context.Context) error {
	return fmt.Errorf("%w: the rule engine is always active; disable or delete the rules instead", plugins.ErrInUse)
}

// Stop implements plugins.Plugin. The rules for messages stay in effect and keep queuing rows, so that no message passes
// unseen before the next instance starts.
func (e *Engine) Stop(context.Context) error {
	for _, stop := range e.stops {
		stop()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopped = true
	e.hookEvents(&ruleSet{})
	e.setAlarms(nil)
	e.eventAlarms.Close()
	for _, q := range e.queues {
		q.Close()
	}
	e.Close()
	return nil
}

// Refresh returns when this node's copy of the metadata is in effect.
func (e *Engine) Refresh() {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case <-e.watch:
		e.load(e.current.Load().file)
	default:
	}
}

// run follows the metadata, and keeps the rates and alarms up to date.
func (e *Engine) run(ctx context.Context) {
	for {
		e.mu.Lock()
		changed, hasRates := e.watch, len(e.current.Load().rules)+len(e.trials) > 0
		e.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-changed:
			e.Refresh()
		case <-e.env.Engine.Scheduler().NextAt(periodic.SteadyIf(hasRates, periodic.Relaxed), time.Second, nil):
			e.maintain(time.Now())
		}
	}
}

func (e *Engine) maintain(now time.Time) {
	e.births.pluginActive.Store(false)
	e.indexes.expire(now)
	e.reported.expire(now)
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := e.current.Load(); s.sinkProblem != nil { // the cluster's key may have arrived
		e.load(s.file)
	}
	for id, r := range e.trials {
		if now.After(r.trial.expires) {
			e.endTrial(id)
		}
	}
	s := e.current.Load()
	for _, r := range s.rules {
		r.stats.sample(now)
		r.selected.advance(now)
	}
	e.setAlarms(s.alarms(now))
}

// load puts the file and the stored definitions into effect. If both have a name, the file takes precedence. mu is held.
func (e *Engine) load(f *file) {
	if e.stopped {
		return
	}
	e.watch = e.env.Store.Watch(raftstore.Rules)
	view, old := e.env.Store.View(), e.current.Load()
	s := &ruleSet{e: e, file: f, rules: map[string]*rule{}, sinks: map[string]SinkInfo{}}
	sameSinks := e.loadSinks(s, old, view)
	for _, stored := range view.Rules() {
		if _, taken := f.Rules[stored.Name]; taken {
			s.conflicts = append(s.conflicts, "rule "+stored.Name)
		} else if r := old.rules[stored.Name]; r != nil && r.stored == stored.Definition {
			s.rules[stored.Name] = r
		} else {
			s.rules[stored.Name] = e.loadStored(stored)
		}
	}
	for name, def := range f.Rules {
		r := old.rules[name]
		if r == nil || !r.fromFile || !reflect.DeepEqual(r.Rule, def) {
			r = e.prepare(def)
			r.fromFile = true
		}
		s.rules[name] = r
	}
	for name, r := range s.rules {
		if before := old.rules[name]; before != nil && before != r {
			r.inheritStats(before)
		}
	}
	s.findMismatches(old, sameSinks)
	s.loadSchemas(old, view)
	s.loadChecks(old, view)
	e.install(s)
}

// loadSinks puts the sinks into effect, and reports whether they are those of old.
func (e *Engine) loadSinks(s, old *ruleSet, view raftstore.View) (same bool) {
	for name, def := range s.file.Sinks {
		s.sinks[name] = SinkInfo{def, true}
	}
	for _, stored := range view.Sinks() {
		if strings.HasPrefix(stored.Name, ConnectorPrefix) {
			continue
		}
		if _, taken := s.sinks[stored.Name]; taken {
			s.conflicts = append(s.conflicts, "sink "+stored.Name)
			continue
		}
		var def Sink
		text, err := view.SinkDefinition(stored)
		if err == nil {
			err = json.Unmarshal(text, &def)
		}
		if err != nil { // its rows are queued in the meantime
			s.sinkProblem = errors.Join(s.sinkProblem, fmt.Errorf("read sink %s: %w", stored.Name, err))
			continue
		}
		s.sinks[stored.Name] = SinkInfo{Sink: def}
	}
	if reflect.DeepEqual(s.sinks, old.sinks) {
		return true
	}
	settings := map[string]sink.Settings{}
	for name, def := range s.sinks {
		settings[name] = def.Settings
	}
	_ = e.Apply(settings, view) // a sink reports its invalid settings through Health, and keeps queuing rows
	return false
}

func (e *Engine) loadStored(stored raftstore.Rule) (r *rule) {
	def := Rule{Name: stored.Name}
	if err := json.Unmarshal([]byte(stored.Definition), &def); err != nil {
		r = &rule{Rule: def, broken: err, stats: new(stats)}
	} else {
		r = e.prepare(def)
	}
	r.stored = stored.Definition
	return r
}

// prepare compiles a rule and connects it to its sinks. A rule that a newer release has stored may not compile. It is
// then listed with its problem, and does not run.
func (e *Engine) prepare(def Rule) *rule {
	r, err := compile(def)
	if err != nil {
		return &rule{Rule: def, broken: err, stats: new(stats)}
	}
	if !r.Disabled {
		for _, text := range r.listMistakes() {
			e.env.Logger.Warn("part of a rule can never work", "rule", r.Name, "reason", text)
		}
	}
	for _, a := range r.actions {
		if a.Type == ActionSink {
			a.sink = e.Get(a.Sink)
		}
	}
	if r.DeadLetters || r.statement.UsesJQ || len(r.sources) > 0 {
		r.queue = e.queueOf(r.Name)
		r.queue.LimitDeadLetters(r.DeadLetterLimit)
	}
	return r
}

// install indexes the rules of s and the trials, and puts s into effect. mu is held.
func (e *Engine) install(s *ruleSet) {
	s.bySource = map[string][]*rule{}
	for _, name := range slices.Sorted(maps.Keys(s.rules)) {
		if r := s.rules[name]; !r.Disabled && r.broken == nil {
			s.add(r)
		}
	}
	for _, r := range e.trials {
		s.add(r)
	}
	e.current.Store(s)
	switch {
	case len(s.checks) > 0:
		e.env.Engine.SetDeriver(validatingSet{ruleSet: s})
	case len(s.byEvent[rulesql.MessagePublish]) > 0:
		e.env.Engine.SetDeriver(s)
	default:
		e.env.Engine.SetDeriver(nil)
	}
	e.hookEvents(s)
}

// RuleInfo describes a rule that a node has.
type RuleInfo struct {
	Rule
	FromFile bool
	Sources  []string // the items of the FROM clause
	Problem  string   // why the rule does not work as defined; usually empty
	Warnings []string // the placeholders that the statement cannot yield, its parts that can never work, and the schemas that it lacks
}

// SinkInfo describes a sink that a node has. Its settings include the secrets.
type SinkInfo struct {
	Sink
	FromFile bool
}

// Rules returns the rules of this node, sorted by name.
func (e *Engine) Rules() []RuleInfo {
	s := e.current.Load()
	all := make([]RuleInfo, 0, len(s.rules))
	for _, name := range slices.Sorted(maps.Keys(s.rules)) {
		all = append(all, s.describe(s.rules[name]))
	}
	return all
}

// Rule returns one rule of this node.
func (e *Engine) Rule(name string) (RuleInfo, bool) {
	if s := e.current.Load(); s.rules[name] != nil {
		return s.describe(s.rules[name]), true
	}
	return RuleInfo{}, false
}

// Sinks returns the sinks of this node, sorted by name.
func (e *Engine) Sinks() []SinkInfo {
	return slices.SortedFunc(maps.Values(e.current.Load().sinks), func(a, b SinkInfo) int { return strings.Compare(a.Name, b.Name) })
}

// Sink returns one sink of this node.
func (e *Engine) Sink(name string) (SinkInfo, bool) {
	s, ok := e.current.Load().sinks[name]
	return s, ok
}

// CheckSinkFiles reads the certificate files of sinks without connecting, and returns the errors. Relative file names are resolved as in cfg. stored
// has the definitions of the sinks that cfg does not have, by name.
func CheckSinkFiles(cfg *config.Config, stored map[string][]byte) (errs []error) {
	all := sink.FromConfig(cfg)
	for name, text := range stored {
		var def Sink
		if all[name] == nil && !strings.HasPrefix(name, ConnectorPrefix) && json.Unmarshal(text, &def) == nil {
			all[name] = def.Settings
		}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := sink.CheckFiles(cfg, all[name]); err != nil {
			errs = append(errs, fmt.Errorf("sink %s: %w", name, err))
		}
	}
	return errs
}

// Probe checks that a sink could write a row, and writes none. The warning, if any, says why it may not store what the device sent.
func (e *Engine) Probe(ctx context.Context, s Sink) (warning string, err error) {
	return e.Set.Probe(ctx, s.Name, s.Settings)
}

var (
	_ plugins.Configurer     = (*Engine)(nil)
	_ plugins.Guard          = (*Engine)(nil)
	_ plugins.Health         = (*Engine)(nil)
	_ plugins.Connecting     = (*Engine)(nil)
	_ plugins.SourceReceiver = (*Engine)(nil)
)
