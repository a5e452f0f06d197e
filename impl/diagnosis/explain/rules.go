package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// Only admins may read statements, templates and schemas. Whatever can quote them, including the topic of a republished message, goes
// into the fields of a step that hideDetails removes.

// The limits of one explanation.
const (
	maxRulesExplained = 100
	maxRepublished    = 20
)

const payloadAdvice = "give a payload to see the result"

func (x *Explainer) ruleEngine() *rules.Engine {
	if x.o.Plugins == nil {
		return nil
	}
	return rules.Of(x.o.Plugins)
}

// explainValidations adds a step for each validation of the message.
func (x *Explainer) explainValidations(w *messagePath, m *engine.Message) {
	r := x.ruleEngine()
	if r == nil {
		return
	}
	if !w.hasPayload {
		for _, v := range r.ValidationsOf(m.Topic) {
			const format = "validation %s checks the payload against schema %s; action for an invalid one: %s"
			if v.Rejects() && !(m.Retain && w.Message.Size == 0) {
				w.skip(x, api.StepStageRules, "", "the payload", format, v.Name, v.Schema, v.FailureAction).Advice = new(payloadAdvice)
			} else {
				w.step(x, api.StepStageRules, api.StepOutcomeNote, "", format, v.Name, v.Schema, v.FailureAction)
			}
		}
		return
	}
	for _, f := range r.CheckPayload(m) {
		switch {
		case f.Reason == "":
			w.step(x, api.StepStageRules, api.StepOutcomePasses, "", "the payload passes validation %s", f.Name)
		case f.Rejects():
			s := w.step(x, api.StepStageRules, api.StepOutcomeEnds, "", "the payload fails validation %s, which rejects the message", f.Name)
			s.Details, s.Advice = []string{f.Reason}, sprintfPtr("correct the payload or schema %s; lacewing ctl validations failures %s lists the latest failures", f.Schema, f.Name)
		default:
			w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "the payload fails validation %s, which lets the message pass", f.Name).Details = []string{f.Reason}
		}
	}
}

// explainRules adds a step for each rule that runs on m, and follows what those republish. chain has the rules through which m has come.
func (x *Explainer) explainRules(ctx context.Context, w *messagePath, m *engine.Message, chain []string) {
	r := x.ruleEngine()
	if r == nil {
		return
	}
	for _, f := range r.Foresee(m.Topic) {
		if w.Ended {
			return
		}
		if w.rulesExplained++; w.rulesExplained > maxRulesExplained || ctx.Err() != nil {
			w.skip(x, api.StepStageRules, "", "the remaining rules", "more rules run on the message than one explanation can follow")
			w.HasUnknownRoutes = true
			return
		}
		if w.hasPayload {
			x.explainPrediction(ctx, w, m, chain, f, r.Predict(f, m))
			continue
		}
		var s *api.Step
		if f.FullSink != "" && m.QoS > 0 {
			s = w.skip(x, api.StepStageRules, "", "the payload", "if rule %s yields a row, the message is rejected, because the queue of sink %s is full", f.Name, f.FullSink)
			s.Advice = new(fullSinkAdvice)
		} else {
			s = w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "rule %s runs on the message; actions for its rows: %s", f.Name, describeActions(f.Actions))
			s.Advice = new(payloadAdvice)
		}
		s.Rule = &f.Name
		w.doubtRule(f, "the payload")
	}
}

const fullSinkAdvice = "find out why the sink does not send: lacewing ctl sinks list"

// doubtRule records that the actions of a rule may or may not run, which depends on something unchecked.
func (w *messagePath) doubtRule(f rules.Forecast, unchecked string) {
	for _, a := range f.Actions {
		switch a.Type {
		case rules.ActionSink:
			w.addTarget(target{Kind: plugins.KindSink, Name: a.Sink, Gets: api.ConnectorMayGet})
		case rules.ActionRepublish:
			w.HasUnknownRoutes = true
		default:
			continue
		}
		w.UncheckedOfRules = addOnce(w.UncheckedOfRules, unchecked)
	}
}

// The fields of a rule's input that depend on the publisher.
var (
	nameFields       = []string{"clientid", "client_id", "username", "origin"}
	connectionFields = []string{"peerhost", "peername", "client_attrs"}
)

// findUnknownField returns a field that a rule reads, and for which a real message would have another value. It returns "" if there is none.
func (w *messagePath) findUnknownField(f rules.Forecast) string {
	lacksName := w.Message.From == "" || strings.HasSuffix(w.Message.From, unnamedClient)
	for _, name := range f.Reads() {
		isUnknownName := lacksName && slices.Contains(nameFields, name) && (name != "username" || w.Message.From == "")
		if isUnknownName || !w.isConnected && slices.Contains(connectionFields, name) {
			return name
		}
	}
	return ""
}

// explainPrediction adds the step for a rule that has run on m.
func (x *Explainer) explainPrediction(ctx context.Context, w *messagePath, m *engine.Message, chain []string, f rules.Forecast, p rules.Prediction) {
	subject := "the message"
	if len(chain) > 0 {
		subject = "the message of rule " + chain[len(chain)-1]
	}
	s := w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "rule %s ", f.Name)
	s.Rule, s.Condition, s.Details = &f.Name, p.Condition, p.Warnings
	for _, row := range p.Rows {
		s.Rows = append(s.Rows, string(row))
	}
	failed := 0
	for _, effect := range p.Effects {
		if effect.Error != "" {
			s.Details, failed = addOnce(s.Details, effect.Error), failed+1
		}
	}
	switch {
	case p.Error != "":
		s.Message, s.Details = s.Message+"fails on "+subject, append([]string{p.Error}, s.Details...)
		s.Advice = new("correct the payload or the statement; the rule stores no dead letters, so it does not keep such messages")
		if f.DeadLetters {
			s.Advice = sprintfPtr("correct the payload or the statement; such messages become dead letters: lacewing ctl rules dead-letters list %s", f.Name)
		}
	case p.RowCount == 0:
		s.Message += "yields no row for " + subject
		s.Advice = sprintfPtr("compare the payload with the rule's conditions: lacewing ctl rules show %s", f.Name)
	case f.FullSink != "" && m.QoS > 0 && w.Message.QoS > 0:
		s.Message += "yields a row, so the message is rejected, because the queue of sink " + f.FullSink + " is full"
		s.Outcome, s.Advice, w.Ended = api.StepOutcomeEnds, new(fullSinkAdvice), true
		return
	default:
		s.Message += fmt.Sprintf("yields %s for %s; actions: %s", countOf(p.RowCount, "row"), subject, describeActions(f.Actions))
		switch {
		case failed > 0:
			s.Message += "; " + countOf(failed, "action") + " would fail"
			s.Advice = sprintfPtr("compare the row with the templates of the actions: lacewing ctl rules show %s", f.Name)
		case f.FullSink != "":
			s.Message, s.Advice = s.Message+"; the queue of sink "+f.FullSink+" is full, so its rows are dropped", new(fullSinkAdvice)
		case len(p.Warnings) > 0:
			s.Message += "; it has " + countOf(len(p.Warnings), "warning") + ", so a value may be missing"
			s.Advice = sprintfPtr("compare the payload's fields with those that the rule reads: lacewing ctl rules show %s", f.Name)
		default:
			s.Outcome = api.StepOutcomePasses
		}
	}
	mayDiffer := p.RowCount == 0 && !p.FailsByPayload || failed > 0
	if field := w.findUnknownField(f); field != "" && len(chain) == 0 && mayDiffer {
		s.Message += "; it also reads a field of the publisher that is unknown here"
		s.Details = append(s.Details, field+" is known only for a publisher that is named and connected")
		w.doubtRule(f, "the publisher's fields that rule "+f.Name+" reads")
	}
	if p.IsPartial && (failed > 0 || slices.ContainsFunc(p.Effects, func(e rules.Effect) bool { return e.Message != nil })) {
		w.doubtRule(f, "the rows of rule "+f.Name+" after the first ten")
	}
	for _, a := range f.Actions {
		if a.Type == rules.ActionSink {
			w.addTarget(target{Kind: plugins.KindSink, Name: a.Sink, Gets: api.ConnectorMisses})
		}
	}
	for _, effect := range p.Effects {
		switch {
		case effect.Error != "":
		case effect.Type == rules.ActionSink && effect.Sink != f.FullSink:
			w.addTarget(target{Kind: plugins.KindSink, Name: effect.Sink, Gets: api.ConnectorGets, Message: probe{Topic: m.Topic, Size: len(m.Payload)}})
		case effect.Message != nil && !slices.Contains(chain, f.Name) && len(chain) < engine.MaxDerivationDepth:
			x.explainRepublished(ctx, w, effect, append(slices.Clip(chain), f.Name))
		}
	}
}

// explainRepublished follows the message of a republish action of the last rule in chain.
func (x *Explainer) explainRepublished(ctx context.Context, w *messagePath, effect rules.Effect, chain []string) {
	name, m := chain[len(chain)-1], effect.Message
	doubt := func(unchecked string) {
		w.HasUnknownRoutes, w.UncheckedOfRules = true, addOnce(w.UncheckedOfRules, unchecked)
	}
	if len(w.Republished) == maxRepublished {
		doubt("the remaining republished messages")
		return
	}
	say := func(outcome api.StepOutcome, what string, details ...string) {
		s := w.step(x, api.StepStageRules, outcome, "", "rule %s republishes a message%s", name, what)
		s.Rule, s.Details = &name, append([]string{"its topic is " + m.Topic}, details...)
	}
	m.From, m.Inside, m.At = name, true, w.Message.message(x.o.Engine).At
	for _, h := range x.o.Engine.ForeseeHooks(m) {
		switch {
		case h.Code.Failed():
			say(api.StepOutcomeNote, ", which "+h.Name+" rejects", cmp.Or(h.Why, h.Code.String()))
			return
		case h.Unknown, h.Handled:
			doubt("what " + h.Name + " does with the message of rule " + name)
		}
	}
	for _, f := range x.ruleEngine().CheckPayload(m) {
		if f.Reason != "" && f.Rejects() {
			say(api.StepOutcomeNote, ", which validation "+f.Name+" rejects", f.Reason)
			return
		}
	}
	say(api.StepOutcomePasses, "")
	c := probe{Topic: m.Topic, QoS: m.QoS, Retain: m.Retain, Size: len(m.Payload)}
	w.Republished = append(w.Republished, c)
	reach, _ := x.ownReach(ctx, c)
	x.findTargets(w, c, reach)
	if !effect.DirectDispatch {
		x.explainRules(ctx, w, m, chain)
	}
}

func describeActions(actions []rules.Action) string {
	var names []string
	for _, a := range actions {
		names = append(names, strings.TrimSpace(a.Type+" "+a.Sink))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
