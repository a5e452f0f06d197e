package rules

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

const (
	keptErrors      = 10              // for each rule
	errorsPerSecond = 20              // how many errors of a rule are recorded with their input
	rateWindow      = 5 * time.Second // the period over which rates are measured
	averageWindow   = 5 * time.Minute // the time constant of Stats.AverageSpeed
)

// stats holds the counters of a rule.
type stats struct {
	matched, passed, failed, rows, refused atomic.Int64

	mu                      sync.Mutex // guards the fields below
	errors                  []Failure  // oldest first
	recorded                int        // errors recorded since the last sample
	failedAt                time.Time  // time of the last sample that found new errors
	sampledAt               time.Time
	lastMatched, lastPassed int64
	rates                   Rates
}

// Failure is an error of a statement or an action, and the input that caused it.
type Failure struct {
	At    time.Time
	Error string
	Input json.RawMessage
}

// Rates are per second. Rate counts the matched inputs, and the others count the inputs that yielded rows.
type Rates struct {
	Rate, Speed, MaxSpeed, AverageSpeed float64
}

// Stats are the counters of a rule on one node, since the node started or the rule was created.
type Stats struct {
	Matched, Passed, Failed, Rows, Refused int64
	Actions                                []ActionStats
	DeadLetters                            int   `json:",omitempty"`
	DeadLettersDropped                     int64 `json:",omitempty"` // since the node started
	Rates
	Problem string    `json:",omitempty"`
	Errors  []Failure `json:",omitempty"`
	// Recent counts the recent inputs, but no more than are needed, and Missing has the selected fields that all of them have lacked.
	Recent  int      `json:",omitempty"`
	Missing []string `json:",omitempty"`
}

// ActionStats counts the rows of one action.
type ActionStats struct{ Succeeded, Failed int64 }

// inheritStats gives r, which is not yet running, the counters and errors of the version that it replaces.
func (r *rule) inheritStats(old *rule) {
	r.stats = old.stats
	for i, a := range r.actions[:min(len(r.actions), len(old.actions))] {
		if before := old.actions[i]; reflect.DeepEqual(a.Action, before.Action) {
			a.succeeded.Store(before.succeeded.Load())
			a.failed.Store(before.failed.Load())
		}
	}
	if r.SQL != old.SQL || r.Dialect != old.Dialect || !reflect.DeepEqual(r.Actions, old.Actions) { // that may have fixed the errors
		r.stats.mu.Lock()
		defer r.stats.mu.Unlock()
		r.stats.failedAt, r.stats.recorded = time.Time{}, 0
	}
}

// report records an error of a rule. The caller counts it.
func (x *execution) report(r *rule, err error) {
	s := r.stats
	s.mu.Lock()
	s.recorded++
	skip := s.recorded > errorsPerSecond
	s.mu.Unlock()
	if skip {
		return
	}
	x.rule = r.Name
	f := Failure{time.Now(), shorten(err.Error()), x.snapshot(r.statement.Dialect)}
	s.mu.Lock()
	s.errors = append(s.errors[max(0, len(s.errors)-keptErrors+1):], f)
	s.mu.Unlock()
	// The text of the error may quote the payload, which does not belong in the log.
	x.e.limited.Warn("rule failed", "rule", r.Name, "clientid", x.client.ClientID, "details", "lacewing ctl rules show "+r.Name)
}

// sample updates the rates. It is called once per second.
func (s *stats) sample(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.recorded > 0 {
		s.recorded, s.failedAt = 0, now
	}
	if s.sampledAt.IsZero() {
		s.sampledAt = now.Add(-time.Second)
	}
	elapsed := now.Sub(s.sampledAt)
	if elapsed < rateWindow {
		return
	}
	matched, passed, r := s.matched.Load(), s.passed.Load(), &s.rates
	r.Rate, r.Speed = float64(matched-s.lastMatched)/elapsed.Seconds(), float64(passed-s.lastPassed)/elapsed.Seconds()
	r.MaxSpeed = max(r.MaxSpeed, r.Speed)
	r.AverageSpeed += (r.Speed - r.AverageSpeed) * min(float64(elapsed)/float64(averageWindow), 1)
	s.sampledAt, s.lastMatched, s.lastPassed = now, matched, passed
}

// Stats returns the counters of the named rule with its errors, or those of all rules without errors if name is "".
func (e *Engine) Stats(name string) map[string]Stats {
	set, all := e.current.Load(), map[string]Stats{}
	for _, r := range set.rules {
		if name != "" && r.Name != name {
			continue
		}
		s := r.stats
		out := Stats{
			Matched: s.matched.Load(), Passed: s.passed.Load(), Failed: s.failed.Load(), Rows: s.rows.Load(), Refused: s.refused.Load(),
			Problem: set.problemOf(r),
		}
		if recent, missing := r.selected.report(); recent > 0 {
			out.Recent, out.Missing = recent, r.statement.FieldNames(missing)
		}
		if q := e.findQueue(r.Name); q != nil { // dead letters remain after the rule has stopped keeping new ones
			queue := q.Describe(e.env.Config)
			out.DeadLetters, out.DeadLettersDropped = queue.DeadLetters, queue.Dropped
		}
		for _, a := range r.actions {
			out.Actions = append(out.Actions, ActionStats{a.succeeded.Load(), a.failed.Load()})
		}
		s.mu.Lock()
		out.Rates = s.rates
		if name != "" {
			out.Errors = slices.Clone(s.errors)
		}
		s.mu.Unlock()
		all[r.Name] = out
	}
	return all
}

// alarms returns the alarms that should be raised now.
func (s *ruleSet) alarms(now time.Time) (all []engine.Alarm) {
	for _, name := range s.conflicts {
		kind, short, _ := strings.Cut(name, " ")
		conflict := alarm.RuleConflict
		if kind == "sink" {
			conflict = alarm.SinkConflict
		}
		all = append(all, conflict.NewFor(short,
			"the configuration file takes precedence over the definition from the API; remove it from the file, or run: lacewing ctl "+kind+"s delete "+short))
	}
	if len(s.schemaProblems) > 0 {
		all = append(all, alarm.SchemaProblems.New(shorten(strings.Join(slices.Sorted(slices.Values(s.schemaProblems)), "; "))))
	}
	if s.sinkProblem != nil {
		all = append(all, alarm.SinkUnreadable.New(s.sinkProblem.Error()))
	}
	for _, r := range s.rules {
		if problem := s.problemOf(r); problem != "" && !r.Disabled {
			all = append(all, alarm.RuleInvalid.NewFor(r.Name, problem))
		}
		if len(s.mismatches[r.Name]) > 0 && !r.Disabled {
			// The text of a republish action has its topic, which is only for admins.
			all = append(all, alarm.RulePlaceholders.NewFor(r.Name,
				"the placeholder never has a value; see it with: lacewing ctl rules show "+r.Name))
		}
		r.stats.mu.Lock()
		failedAt := r.stats.failedAt
		r.stats.mu.Unlock()
		if now.Sub(failedAt) < alarm.RuleErrors.Lifetime {
			all = append(all, alarm.RuleErrors.NewFor(r.Name,
				"the rows of some inputs are missing; see the errors and the inputs with: lacewing ctl rules show "+r.Name))
		}
	}
	return all
}

// setAlarms raises the given alarms and clears the engine's others. mu is held.
func (e *Engine) setAlarms(wanted []engine.Alarm) {
	alarms, stale := e.env.Engine.Alarms(), e.alarms
	e.alarms = map[string]bool{}
	for _, a := range wanted {
		alarms.Raise(a)
		e.alarms[a.ID] = true
	}
	for id := range stale {
		if !e.alarms[id] {
			alarms.Clear(id)
		}
	}
}
