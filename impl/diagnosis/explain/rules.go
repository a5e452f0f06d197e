package explain

import (
	"cmp"
	"strings"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// maxRulesExplained limits the steps for the rules that match one topic.
const maxRulesExplained = 20

// explainRules adds a step for each validation and rule that would run on the message. It omits the statements and the templates, which
// only admins may read.
func (x *Explainer) explainRules(w *messagePath) {
	if x.o.Plugins == nil || rules.Of(x.o.Plugins) == nil {
		return
	}
	for _, v := range rules.Of(x.o.Plugins).ValidationsOf(w.Message.Topic) {
		w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "validation %s checks the payload against schema %s; action for an invalid one: %s", v.Name, v.Schema, v.FailureAction)
	}
	all := rules.Of(x.o.Plugins).Foresee(w.Message.Topic)
	for i, r := range all {
		if r.FullSink != "" && w.Message.QoS > 0 {
			s := w.step(x, api.StepStageRules, api.StepOutcomeUnsure, "", "if rule %s yields a row, the message is rejected, because the queue of sink %s is full", r.Name, r.FullSink)
			s.Rule, s.Advice = &r.Name, new("find out why the sink does not send: lacewing ctl sinks list")
		} else if i < maxRulesExplained {
			w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "rule %s runs on the message; actions for its rows: %s", r.Name, describeActions(r.Actions)).Rule = &r.Name
		}
	}
	if len(all) > maxRulesExplained {
		w.step(x, api.StepStageRules, api.StepOutcomeNote, "", "%d rules run on the message in total", len(all))
	}
}

func describeActions(actions []rules.Action) string {
	var names []string
	for _, a := range actions {
		names = append(names, strings.TrimSpace(a.Type+" "+a.Sink))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
