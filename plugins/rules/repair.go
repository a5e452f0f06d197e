package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/deadletter"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// A repair runs a rule on the message that a sink's dead letter has with it. It has no execution, so it cannot reach another action or
// sink, and changes none of the rule's counters.

// letterFields are the fields of a message that a dead letter has, besides the origin, which it may have. It lacks every other one,
// including those that are added later.
var letterFields = strings.Fields("payload topic clientid client_id username qos retain flags timestamp publish_received_at event metadata")

// maxRepairRowsShown limits the rows in the outcome of one dead letter.
const maxRepairRowsShown = 10

// letterInput is the message of a dead letter. It notices when a statement reads a field that the dead letter lacks.
type letterInput struct {
	input
	letter    *sink.Letter
	statement *rulesql.Statement
	lacked    []string
}

// Field implements rulesql.Input.
func (in *letterInput) Field(name string, d rulesql.Dialect) rulesql.Value {
	isCut := in.letter.LacksClientID && (name == "clientid" || name == "client_id") || in.letter.LacksUsername && name == "username"
	hasOrigin := name == originField && in.hasOrigin() // it cannot be derived from the rest of the message
	if slices.Contains(letterFields, name) && !isCut || hasOrigin {
		return in.input.Field(name, d)
	}
	if !in.statement.IsOwnName(name) && !slices.Contains(in.lacked, name) {
		in.lacked = append(in.lacked, name)
	}
	return rulesql.Value{}
}

// PlanRepairs returns the planner for the dead letters of the named sink. It uses the rules that are in effect now.
func (e *Engine) PlanRepairs(sinkName string) deadletter.Planner {
	set := e.current.Load()
	return func(row *engine.Message, retryID string) deadletter.Plan {
		letter, err := sink.ReadLetter(row)
		if err != nil {
			return keepLetter(err.Error(), nil)
		}
		return set.planRepair(sinkName, letter, retryID)
	}
}

// keepLetter returns the plan for a dead letter that stays. detail may be nil.
func keepLetter(reason string, detail error) (p deadletter.Plan) {
	if p.Reason = shorten(reason); detail != nil {
		p.Error = shorten(detail.Error())
	}
	return p
}

func (s *ruleSet) planRepair(sinkName string, letter *sink.Letter, retryID string) deadletter.Plan {
	r, m := s.rules[letter.Rule], &letter.Message
	isForSink := func(a *action) bool { return a.sink != nil && a.Sink == sinkName }
	switch {
	case r == nil:
		return keepLetter(fmt.Sprintf("rule %s does not exist", letter.Rule), nil)
	case r.Disabled || r.broken != nil:
		return keepLetter(fmt.Sprintf("rule %s is disabled, or cannot run on this node", r.Name), nil)
	case !slices.ContainsFunc(r.actions, isForSink):
		return keepLetter(fmt.Sprintf("rule %s no longer writes to this sink", r.Name), nil)
	case !r.statement.Matches(rulesql.MessagePublish, m.Topic):
		return keepLetter("the FROM clause of the rule no longer matches the message", nil)
	}
	in := &letterInput{letter: letter, statement: r.statement, input: input{
		e: s.e, event: rulesql.MessagePublish, at: m.At, client: publisherOf(m), conn: noConnection, m: m, rule: r.Name, recorded: true,
		knownOrigin: letter.Origin,
	}}
	evaluator := &rulesql.Evaluator{UndefinedAsText: r.UndefinedAsText}
	evaluator.Reset(in)
	values, err := evaluator.Run(r.statement)
	switch {
	case len(in.lacked) > 0:
		return keepLetter("the rule reads fields that the dead letter does not have: "+strings.Join(in.lacked, ", "), nil)
	case err != nil:
		return keepLetter("the rule fails on the message", err)
	case in.undecoded != "":
		return keepLetter("the Sparkplug birth of the message is no longer known", nil)
	case len(values) == 0:
		return keepLetter("the rule selects nothing from the message", nil)
	}
	var rows []sink.Row
	var target *sink.Sink
	for i, value := range values {
		for _, a := range r.actions {
			if isForSink(a) {
				row := in.sinkRow(r, a, rulesql.Row{Value: value, UndefinedAsText: r.UndefinedAsText}, i, len(values))
				rows, target = append(rows, row), a.sink
			}
		}
	}
	p := planRows(target, letter, rows, retryID)
	found, missed := evaluator.SelectedFields()
	p.Missing = r.statement.FieldNames(missed &^ found)
	return p
}

// planRows returns the plan that replaces a dead letter by rows, unless that is certain to be useless.
func planRows(target *sink.Sink, letter *sink.Letter, rows []sink.Row, retryID string) deadletter.Plan {
	if len(rows) == 1 && letter.Has(rows[0]) {
		return keepLetter("the rule yields the same row as before: correct the rule, or retry the dead letter", nil)
	}
	p := deadletter.Plan{Count: len(rows), Queue: func() error { return target.Replace(letter, rows, retryID) }}
	for i, row := range rows {
		if err := target.CheckRow(row); err != nil {
			return keepLetter("the sink cannot send the new row", err)
		}
		if i < maxRepairRowsShown {
			p.Rows = append(p.Rows, shorten(string(row.AppendJSON(nil))))
		}
	}
	return p
}
