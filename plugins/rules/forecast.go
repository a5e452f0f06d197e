package rules

import (
	"fmt"
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// This file runs the validations and rules on a hypothetical message. It counts, stores, logs and sends nothing.

// Finding is the result of a validation for one payload.
type Finding struct {
	Validation
	Reason string // empty if the payload is valid; it may quote the payload
}

// Rejects reports whether the validation rejects an invalid payload.
func (v Validation) Rejects() bool { return v.FailureAction != failureIgnore }

// CheckPayload returns the results of the validations that apply to m. It may wait for its turn.
func (e *Engine) CheckPayload(m *engine.Message) (all []Finding) {
	found, _ := validatingSet{e.current.Load(), true}.examine(nil, m, false) // only a quick check can be too slow
	for _, f := range found {
		all = append(all, Finding{f.Validation, f.reason})
	}
	return all
}

// Prediction is what a rule would do with a message. Its Outcome has neither the input nor the requests.
type Prediction struct {
	Outcome
	RowCount  int
	Condition string // the first condition of WHERE or INCASE that was not met, if there is no row
	// FailsByPayload says that there is no row, and that only conditions on the payload were not met.
	FailsByPayload bool
	// Effects has an entry for each action on each of the first rows. IsPartial says that there are more rows.
	Effects   []Effect
	IsPartial bool
}

// Effect is the result of an action for one row.
type Effect struct {
	Action
	Error   string          // why the action fails, or the row becomes a dead letter; it may quote the row
	Message *engine.Message // what a republish action publishes
}

// Reads returns the first name of each path that the rule's statement reads.
func (f Forecast) Reads() []string { return f.rule.statement.Reads }

// Predict runs a rule that [Engine.Foresee] has returned. It may wait for its turn.
func (e *Engine) Predict(f Forecast, m *engine.Message) (p Prediction) {
	r := f.rule
	var x execution
	x.input = input{e: e, event: rulesql.MessagePublish, at: m.At, client: publisherOf(m), m: m, rule: r.Name, sequence: m.At.UnixMicro()}
	var rows []rulesql.Value
	turn := rulesql.InTurn(func(allowance int64) bool {
		p = Prediction{}
		x.evaluator = rulesql.Evaluator{UndefinedAsText: r.UndefinedAsText, Allowance: allowance, Unmet: func(condition string) {
			if p.Condition == "" {
				p.Condition, p.FailsByPayload = shorten(condition), true
			}
			p.FailsByPayload = p.FailsByPayload && readsOnlyPayload(condition, r.statement.Dialect)
		}}
		x.evaluator.Reset(&x.input)
		rows = p.evaluate(&x.evaluator, r.statement)
		return p.Error != rulesql.ErrSlow.Error()
	})
	defer turn.Release()
	if p.RowCount, p.IsPartial = len(rows), len(rows) > maxTrialRows; p.RowCount > 0 || p.Error != "" {
		p.Condition, p.FailsByPayload = "", false
	}
	for _, value := range rows[:min(len(rows), maxTrialRows)] {
		row := rulesql.Row{Value: value, UndefinedAsText: r.UndefinedAsText}
		if text := row.AppendJSON(nil); len(text) <= 4*maxShown {
			p.Rows = append(p.Rows, text)
		}
		for _, a := range r.actions {
			p.Effects = append(p.Effects, x.predictAction(r, a, row, p.warn))
		}
	}
	return p
}

func (x *execution) predictAction(r *rule, a *action, row rulesql.Row, warn func(string)) Effect {
	effect := Effect{Action: a.Action}
	if _, isDefined := x.e.Sink(a.Sink); a.Type == ActionSink && !isDefined { // its rows are queued all the same
		return effect
	}
	_, err := x.preview(r, a, row, warn)
	if err == nil && a.republish != nil {
		effect.Message, err = a.republish.message(&x.input, row)
	}
	if err != nil {
		effect.Error, effect.Message = shorten(fmt.Sprintf("%s: %v", a, err)), nil
	}
	return effect
}

// readsOnlyPayload reports whether a condition reads no other field or column than the payload.
func readsOnlyPayload(condition string, d rulesql.Dialect) bool {
	s, err := rulesql.Compile(`SELECT payload FROM "#" WHERE `+condition, d)
	return err == nil && !slices.ContainsFunc(s.Reads, func(name string) bool { return name != "payload" })
}
