package rules

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/membudget"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/outbox"
	"github.com/lacewing-mqtt/lacewing/plugins/rules/internal/sink"
)

// execution runs rules on one input. A republished message gets an execution of its own.
type execution struct {
	input
	evaluator rulesql.Evaluator
	turn      membudget.Reservation // for the rows of a large input
	results   []result
	failures  []failure
	deferred  []*rule       // the rules that run on the input later, from their queues
	behind    bool          // the input must not overtake deferred messages of its client
	rerun     bool          // the input comes from the queue of its rule
	queue     *outbox.Queue // that queue, if the input has been a dead letter
	retry     *partialRetry // set if only some actions run on that input
}

// failure is an error for which the input becomes a dead letter of a rule.
type failure struct {
	rule  *rule
	err   error
	retry *partialRetry // nil if no action has run on the input
}

// result holds the rows of a rule.
type result struct {
	rule *rule
	rows []rulesql.Value
	err  error

	found, missed rulesql.FieldSet
}

var executions = sync.Pool{New: func() any { return new(execution) }}

// Derive implements engine.Deriver.
func (s *ruleSet) Derive(d *engine.Derivation, m *engine.Message, match any) error {
	rules, behind := match.(*selection).rules, false
	if len(rules) == 0 {
		return nil
	}
	if !m.Inside && s.e.deferred.pending(m.From) != nil {
		if d.CanOffload() {
			return engine.ErrOffload
		}
		if behind = d.Offloaded() && !s.e.deferred.await(m.From); behind && d.Refusable() {
			return errors.New("a rule has not processed the client's will yet")
		}
	}
	x := executions.Get().(*execution)
	x.e, x.event, x.m, x.at, x.behind = s.e, rulesql.MessagePublish, m, m.At, behind
	x.client, x.number = publisherOf(m), d.Connection()
	err := x.run(d, rules)
	x.release()
	return err
}

func (x *execution) release() {
	x.turn.Release()
	if x.evaluator.Memory() > membudget.Small { // in the pool, its rows would outlive the reservation
		return
	}
	x.input, x.behind, x.rerun, x.queue, x.retry = input{}, false, false, nil, nil
	executions.Put(x)
}

// run evaluates the rules and carries out their actions. An error means that the message must be rejected.
//
// Everything that can reject the message comes before the first row is queued, because the publisher will send the
// message again.
func (x *execution) run(d *engine.Derivation, rules []*rule) error {
	if !x.evaluate(d, rules) {
		return engine.ErrOffload
	}
	if d.Abandoned() {
		return nil
	}
	if err := x.tally(); err != nil && (d.Refusable() || x.rerun) {
		return err
	}
	for _, res := range x.results {
		if !d.Refusable() {
			break
		}
		if name := res.rule.fullSink(x.tenant()); name != "" {
			res.rule.stats.refused.Add(1)
			return fmt.Errorf("the queue of sink %s is full", name)
		}
	}
	if err := x.act(d, true); err != nil {
		return err
	}
	for _, f := range x.failures {
		if err := x.keep(d, f); err != nil {
			return err
		}
	}
	for _, r := range x.deferred {
		m := x.stored(r)
		m.Topic = deferredTopic
		if err := d.Put(r.queue.Outbox, &m); err != nil {
			r.queue.Drop(1, err)
		} else {
			x.e.deferred.add(r.queue, &m)
		}
	}
	return x.act(d, false)
}

// keep stores the input as a dead letter. An error means that the message must be rejected, or must stay in the rule's queue.
func (x *execution) keep(d *engine.Derivation, f failure) error {
	q, m := cmp.Or(x.queue, f.rule.queue), x.stored(f.rule)
	if f.retry != nil {
		m.Topic = f.retry.topic()
	}
	err := q.PutDeadLetter(d, m, f.err.Error())
	if err == nil {
		return nil
	}
	keepsAll := f.rule.DeadLetterLimit == 0 && (d.Refusable() || x.rerun) // a rule with a limit drops inputs anyway
	if isRetry := x.queue != nil; !keepsAll && !isRetry {
		q.Drop(1, err)
		return nil
	}
	f.rule.stats.refused.Add(1)
	return fmt.Errorf("rule %s: store a dead letter: %w", f.rule.Name, err)
}

// evaluate runs the statements, and has no other effect. It returns false if the input must leave the event loop first.
func (x *execution) evaluate(d *engine.Derivation, rules []*rule) bool {
	if !d.MayWait() {
		return x.attempt(d, rules, d.CanOffload(), 0)
	}
	attempt := func(quick bool, allowance int64) bool {
		isDone := x.attempt(d, rules, quick, allowance)
		if !isDone { // an input that waits must not keep its values
			x.evaluator, x.results = rulesql.Evaluator{}, nil
		}
		return isDone
	}
	wasOffloaded := d.Offloaded() && !x.m.Inside // so a quick attempt has failed
	if !wasOffloaded && attempt(true, 0) {
		return true
	}
	x.turn = rulesql.InTurn(func(allowance int64) bool { return attempt(false, allowance) })
	if used := x.evaluator.Memory(); used > membudget.Small { // the rows keep that memory until the actions have ended
		x.turn.Shrink(used)
		d.ForbidWaiting()
	} else {
		x.turn.Release()
	}
	return true
}

// attempt is evaluate within the limits of an Evaluator. It returns false if they are too low.
func (x *execution) attempt(d *engine.Derivation, rules []*rule, quick bool, allowance int64) bool {
	x.evaluator.Allowance = allowance
	x.evaluator.Reset(&x.input)
	x.results, x.deferred = x.results[:0], x.deferred[:0]
	for _, r := range rules {
		res := result{rule: r}
		x.rule, x.evaluator.UndefinedAsText = r.Name, r.UndefinedAsText
		x.evaluator.Quick = quick
		switch {
		case r.trial != nil:
			if quick && r.trial.room.Load() > 0 {
				return false
			}
		case r.statement.UsesJQ && (x.behind || x.mustDefer(d)):
			x.deferred = append(x.deferred, r)
			continue
		default:
			res.rows, res.err = x.evaluator.Run(r.statement)
			res.found, res.missed = x.evaluator.SelectedFields()
		}
		// A republished message cannot be offloaded on its own.
		republishes := quick && r.republishes && len(res.rows) > 0
		if res.err == rulesql.ErrSlow || (republishes && (x.e.current.Load().usesJQ || res.broadcasts(d))) {
			return false
		}
		x.results = append(x.results, res)
	}
	x.evaluator.Quick, x.evaluator.Allowance = false, 0
	return true
}

// broadcasts reports whether a row of res is republished to a topic with too many receivers for an event loop.
func (res result) broadcasts(d *engine.Derivation) bool {
	if !d.HasBroadcasts() {
		return false
	}
	for _, value := range res.rows {
		row := rulesql.Row{Value: value, UndefinedAsText: res.rule.UndefinedAsText}
		for _, a := range res.rule.actions {
			if a.republish != nil && d.IsBroadcast(a.republish.topic.Render(row)) {
				return true
			}
		}
	}
	return false
}

// mustDefer reports whether jq must not run during this call, and the input can wait in a queue instead. That is the case
// for events, wills and the like. A message of a rule cannot wait, because its chain of causes would be lost.
func (x *execution) mustDefer(d *engine.Derivation) bool {
	return !x.rerun && !d.CanOffload() && !d.Offloaded() && !d.Refusable() &&
		(x.m == nil || x.event != rulesql.MessagePublish || x.e.current.Load().rules[x.m.From] == nil)
}

// tally counts and reports the results, and keeps those that have rows. Its error is that of a statement that may succeed on
// the same input later.
func (x *execution) tally() (temporary error) {
	all := x.results
	x.results, x.failures = all[:0], x.failures[:0]
	for _, res := range all {
		r := res.rule
		r.stats.matched.Add(1)
		if res.err == nil {
			r.selected.note(res.found, res.missed)
		}
		switch {
		case r.trial != nil:
			x.rule, x.evaluator.UndefinedAsText = r.Name, r.UndefinedAsText
			x.try(r)
		case res.err != nil:
			r.stats.failed.Add(1)
			x.report(r, res.err)
			if errors.Is(res.err, rulesql.ErrUnavailable) {
				temporary = fmt.Errorf("rule %s: %w", r.Name, res.err)
			}
			if r.DeadLetters || x.queue != nil {
				x.failures = append(x.failures, failure{r, res.err, x.retry})
			}
		case len(res.rows) > 0:
			r.stats.passed.Add(1)
			r.stats.rows.Add(int64(len(res.rows)))
			x.results = append(x.results, res)
		}
	}
	return temporary
}

// act carries out either the republish actions or all others.
func (x *execution) act(d *engine.Derivation, republish bool) error {
	if x.retry != nil && !republish {
		return nil
	}
	for _, res := range x.results {
		if err := x.actOn(d, res, republish); err != nil {
			return err
		}
	}
	return nil
}

// actOn is act for the rows of one rule. A failed republish action does not hold up the other actions, so the dead letter of its input
// records which ones a retry has to repeat.
func (x *execution) actOn(d *engine.Derivation, res result, republish bool) error {
	r := res.rule
	steps := len(res.rows) * len(r.actions)
	var failed []int
	var firstErr error
	for i, value := range res.rows {
		for j, a := range r.actions {
			step := i*len(r.actions) + j
			if (a.republish != nil) != republish || !x.retry.includes(step, steps) {
				continue
			}
			switch err := x.perform(d, r, a, rulesql.Row{Value: value, UndefinedAsText: r.UndefinedAsText}, i, len(res.rows)); {
			case err == nil:
				a.succeeded.Add(1)
			case err == errOwnMessage, err == sink.ErrLoop:
			case (d.Refusable() || x.rerun && !republish) && lacksRoom(err): // a queued input stays in its queue
				r.stats.refused.Add(1)
				return fmt.Errorf("rule %s: %s: %w", r.Name, a, err)
			default:
				a.failed.Add(1)
				err = fmt.Errorf("%s: %w", a, err)
				x.report(r, err)
				failed, firstErr = append(failed, step), cmp.Or(firstErr, err)
			}
		}
	}
	if keepsInput := republish && firstErr != nil && (r.DeadLetters || x.queue != nil); keepsInput {
		x.failures = append(x.failures, failure{r, firstErr, &partialRetry{steps, failed}})
	}
	return nil
}

// lacksRoom reports whether an action may succeed if the publisher tries again later.
func lacksRoom(err error) bool {
	return errors.Is(err, engine.ErrStore) || errors.Is(err, engine.ErrClosed) || errors.Is(err, packet.QuotaExceeded) || errors.Is(err, packet.ServerUnavailable)
}

// errOwnMessage means that a republish action was skipped to prevent a loop. That is not a failure.
var errOwnMessage = errors.New("the message comes from a rule, and republishing it could cause a loop")

func (x *execution) perform(d *engine.Derivation, r *rule, a *action, row rulesql.Row, index, rows int) error {
	switch {
	case a.sink != nil && x.rerun: // the input has waited for room, and Put would drop the rows that then fill the queue
		return a.sink.PutRecorded(x.sinkRow(r, a, row, index, rows), d)
	case a.sink != nil:
		return a.sink.Put(x.sinkRow(r, a, row, index, rows), d)
	case a.republish != nil:
		if d.Involves(r.Name) || x.concernsRepublished() {
			return errOwnMessage
		}
		m, err := a.republish.message(&x.input, row)
		if err != nil {
			return err
		}
		m.From = r.Name
		return d.Publish(m, a.DirectDispatch)
	case a.Type == ActionLog:
		// The level is the lowest that the log shows by default.
		x.e.env.Logger.Warn("rule output", "rule", r.Name, "row", shorten(string(row.AppendJSON(nil))))
	}
	return nil
}

// concernsRepublished reports whether the input is an event about a message from any rule. Such an event has no chain of
// causes in which a loop could be detected.
func (in *input) concernsRepublished() bool {
	return in.event != rulesql.MessagePublish && in.m != nil && in.e.current.Load().rules[in.m.From] != nil
}

// sinkRow returns the row with the given index among the rows of the input.
func (in *input) sinkRow(r *rule, a *action, row rulesql.Row, index, rows int) sink.Row {
	out := sink.Row{Row: row, Rule: r.Name, ClientID: in.client.ClientID, Time: in.at, JSON: r.jsonColumns, Body: a.Body, Index: index}
	if !in.recorded { // a recorded input waits for room instead
		out.Tenant = in.tenant()
	}
	if m := in.m; m != nil {
		out.Topic, out.Input, out.Durable = m.Topic, m.Payload, in.event == rulesql.MessagePublish && m.QoS > 0
		out.Properties = engine.PublisherProperties(m)
		if in.event == rulesql.MessagePublish && !in.fromSource {
			out.Message = m
		}
	}
	// A repair needs the origin even if r does not read it. A live message without one costs nothing unless r does.
	out.IsOnly = rows == 1 && !a.sharesSink
	if out.IsOnly && out.Message != nil && (r.readsOrigin || in.hasStoredOrigin() || in.recorded && in.hasOrigin()) {
		out.Origin = in.origin()
	}
	return out
}
