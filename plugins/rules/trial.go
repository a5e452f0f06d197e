package rules

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// The limits of trials and tests.
const (
	maxTrials    = 8
	maxTrialRows = 10 // shown for one input
	maxWarnings  = 20
)

// ErrTooManyTrials is returned by [Engine.StartTrial].
var ErrTooManyTrials = fmt.Errorf("%d trials are running already: try again in a few seconds", maxTrials)

// Outcome is what a rule would do with one input.
type Outcome struct {
	At       time.Time
	Input    json.RawMessage `json:",omitempty"`
	Rows     []json.RawMessage
	Error    string
	Warnings []string
	Requests []Request
}

// Request is what an action would send.
type Request struct{ Action, Text string }

func (o *Outcome) warn(text string) {
	if text = shorten(text); len(o.Warnings) < maxWarnings && !slices.Contains(o.Warnings, text) {
		o.Warnings = append(o.Warnings, text)
	}
}

// evaluate runs a statement, and records its error and its warnings.
func (o *Outcome) evaluate(e *rulesql.Evaluator, s *rulesql.Statement) []rulesql.Value {
	e.Warn = o.warn
	rows, err := e.Run(s)
	e.Warn = nil
	if err != nil {
		o.Error = shorten(err.Error())
	}
	return rows
}

// trial collects the outcomes of an unsaved rule.
type trial struct {
	expires time.Time
	room    atomic.Int64 // how many more outcomes are wanted

	mu       sync.Mutex
	outcomes []Outcome
}

// StartTrial runs a rule on this node's traffic without carrying out its actions. It records up to limit outcomes, and
// ends after the duration unless [Engine.ReadTrial] ends it earlier. id must be unique.
func (e *Engine) StartTrial(id string, def Rule, limit int, duration time.Duration) error {
	def.Name = id
	r, err := compile(def)
	if err != nil {
		return err
	}
	r.trial = &trial{expires: time.Now().Add(duration)}
	r.trial.room.Store(int64(limit))
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.trials) == maxTrials {
		return ErrTooManyTrials
	}
	e.trials[id] = r
	e.load(e.current.Load().file)
	return nil
}

// ReadTrial returns the outcomes since the last call, and the number of matched inputs since the start.
func (e *Engine) ReadTrial(id string, end bool) (outcomes []Outcome, matched int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	r := e.trials[id]
	if r == nil {
		return nil, 0
	}
	if end {
		e.endTrial(id)
	}
	r.trial.mu.Lock()
	defer r.trial.mu.Unlock()
	outcomes, r.trial.outcomes = r.trial.outcomes, nil
	return outcomes, r.stats.matched.Load()
}

// endTrial removes a trial. mu is held.
func (e *Engine) endTrial(id string) {
	delete(e.trials, id)
	e.load(e.current.Load().file)
}

// try records what the rule of a trial would do with the input.
func (x *execution) try(r *rule) {
	if r.trial.room.Add(-1) < 0 {
		return
	}
	o := x.outcome(r, time.Now())
	r.trial.mu.Lock()
	defer r.trial.mu.Unlock()
	r.trial.outcomes = append(r.trial.outcomes, o)
}

// Rehearse returns a function that tells what a rule would do with a recorded message.
func (e *Engine) Rehearse(def Rule) (func(*engine.Message, Place) Outcome, error) {
	r, err := compile(def)
	return func(m *engine.Message, place Place) Outcome {
		var x execution
		x.setRecorded(e, r, m, place)
		return x.outcome(r, m.At)
	}, err
}

// outcome runs a rule on the input, and renders its actions without carrying them out.
func (x *execution) outcome(r *rule, at time.Time) Outcome {
	o := Outcome{At: at}
	rows := o.evaluate(&x.evaluator, r.statement)
	o.Input = x.snapshot(r.statement.Dialect) // after the run, which may have derived the origin
	for _, value := range rows[:min(len(rows), maxTrialRows)] {
		row := rulesql.Row{Value: value, UndefinedAsText: r.UndefinedAsText}
		if text := row.AppendJSON(nil); len(text) <= 4*maxShown {
			o.Rows = append(o.Rows, text)
		}
		for _, a := range r.actions {
			if text, err := x.preview(r, a, row, o.warn); err != nil {
				o.warn(fmt.Sprintf("%s would fail: %v", a, err))
			} else if text != "" {
				o.Requests = append(o.Requests, Request{a.String(), shorten(escapeBinary(text))})
			}
		}
	}
	if len(o.Rows) < len(rows) {
		o.Warnings = append(o.Warnings, fmt.Sprintf("%d of %d rows are not shown, because they are too many or too large", len(rows)-len(o.Rows), len(rows)))
	}
	return o
}

// escapeBinary writes the bytes of text that are not UTF-8 as \x and two hexadecimal digits.
func escapeBinary(text string) string {
	var out []byte
	for len(text) > 0 && len(out) <= maxShown {
		r, n := utf8.DecodeRuneInString(text)
		if r == utf8.RuneError && n == 1 {
			out = fmt.Appendf(out, `\x%02X`, text[0])
		} else {
			out = append(out, text[:n]...)
		}
		text = text[n:]
	}
	return string(out)
}

// preview returns what an action would send for a row.
func (x *execution) preview(r *rule, a *action, row rulesql.Row, warn func(string)) (string, error) {
	checkPlaceholders := func(template string) {
		for _, p := range rulesql.ParseTemplate(template).Parts() {
			if p.Value(row).Kind() == rulesql.Undefined && p.Name != sinkRowID {
				warn(fmt.Sprintf("%s: ${%s} is undefined in the row", a, p.Name))
			}
		}
	}
	switch a.Type {
	case ActionSink:
		s, defined := x.e.Sink(a.Sink)
		if !defined {
			return "", errors.New("the sink does not exist")
		}
		for _, value := range s.Redacted().Settings {
			checkPlaceholders(value)
		}
		checkPlaceholders(a.Body)
		return sink.Preview(s.Settings, x.sinkRow(r, a, row, 0, 1))
	case ActionRepublish:
		checkPlaceholders(a.Topic + " " + a.Payload + " " + a.QoS + " " + a.Retain)
		m, err := a.republish.message(&x.input, row)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("PUBLISH %s qos=%d retain=%t\n%s", m.Topic, m.QoS, m.Retain, m.Payload), nil
	case ActionLog:
		return string(row.AppendJSON(nil)), nil
	}
	return "", nil
}

// sinkRowID is the placeholder that a sink fills in itself.
const sinkRowID = "lacewing_id"

// Test runs the statement of a rule on a sample input, which is a JSON object with the fields of a message or an event.
// It also reports whether the statement is a FOREACH. The error is for a statement or an input that is invalid.
func (e *Engine) Test(def Rule, sample []byte) (o Outcome, foreach bool, err error) {
	s, err := rulesql.Compile(def.SQL, rulesql.Dialect(def.Dialect))
	if err != nil {
		return o, false, err
	}
	in, err := e.newSample(s, sample)
	if err != nil {
		return o, false, err
	}
	if name := in.given.Member("topic"); name.Kind() != rulesql.Undefined && !s.Matches(in.event, name.Text()) {
		o.warn("the topic matches no topic filter of the statement")
		return o, s.Foreach, nil
	}
	evaluator := rulesql.Evaluator{UndefinedAsText: def.UndefinedAsText}
	evaluator.Reset(in)
	for _, row := range o.evaluate(&evaluator, s) {
		o.Rows = append(o.Rows, rulesql.Row{Value: row, UndefinedAsText: def.UndefinedAsText}.AppendJSON(nil))
	}
	return o, s.Foreach, nil
}

// sampleInput has the fields that a user has given, and otherwise those of an empty message or event.
type sampleInput struct {
	input
	given rulesql.Value
}

func (e *Engine) newSample(s *rulesql.Statement, text []byte) (*sampleInput, error) {
	in := &sampleInput{e: e, event: slices.Min(s.Events), at: time.Now(), conn: noConnection, rule: "test", given: object()}
	if len(text) > 0 {
		in.given, _ = rulesql.ParseJSON(string(text)) // undefined after an error
	}
	if in.given.Kind() != rulesql.Object {
		return nil, errors.New("the input must be a JSON object")
	}
	if name := in.given.Member("event").Str(); name != "" {
		i := slices.IndexFunc(s.Events, func(event rulesql.Event) bool { return event.Name(s.Dialect) == name })
		if i < 0 {
			return nil, fmt.Errorf("the statement does not run on the event %.40q", name)
		}
		in.event = s.Events[i]
	}
	// Either spelling of the client ID serves every dialect.
	in.client.ClientID = in.given.Member("clientid").Str() + in.given.Member("client_id").Str()
	if slices.Contains(in.event.Fields(s.Dialect), "payload") {
		in.m = &engine.Message{Topic: in.given.Member("topic").Str(), At: in.at, From: in.client.ClientID}
		if v := in.given.Member("payload"); v.Kind() > rulesql.Null {
			in.m.Payload = []byte(v.Text())
		}
		if digits := in.given.Member(payloadHex); digits.Kind() > rulesql.Null {
			var err error
			if in.m.Payload, err = hex.DecodeString(hexNoise.Replace(digits.Text())); err != nil {
				return nil, fmt.Errorf("%s must be pairs of hexadecimal digits, such as 41AD999A", payloadHex)
			}
		}
	}
	return in, nil
}

// hexNoise removes the prefixes and separators with which programs print hexadecimal bytes.
var hexNoise = strings.NewReplacer("0x", "", "0X", "", `\x`, "", " ", "", "\t", "", "\r", "", "\n", "", ":", "", "-", "", ",", "")

// Field implements rulesql.Input.
func (in *sampleInput) Field(name string, d rulesql.Dialect) rulesql.Value {
	if v := in.given.Member(name); v.Kind() > rulesql.Null && (name != "payload" || in.m == nil) {
		return v
	}
	if name == originField && d > 3 && in.event == rulesql.MessagePublish {
		return in.origin(d)
	}
	return in.input.Field(name, d)
}
