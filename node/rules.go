package node

import (
	"maps"
	"slices"

	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
)

// ruleMetrics returns the counters of each rule and validation. Sinks are reported as connectors.
func (n *Node) ruleMetrics() (out []impl.Metric) {
	e := rules.Of(n.plugins)
	if e == nil {
		return nil
	}
	stats := e.Stats("")
	for _, name := range slices.Sorted(maps.Keys(stats)) {
		s, labels, actions := stats[name], map[string]string{"rule": name}, rules.ActionStats{}
		for _, a := range s.Actions {
			actions.Succeeded, actions.Failed = actions.Succeeded+a.Succeeded, actions.Failed+a.Failed
		}
		add := func(metric, help string, v int64) {
			out = append(out, impl.Metric{Name: metric, Help: help, Counter: true, Labels: labels, Value: float64(v)})
		}
		add("lacewing_rule_matched_total", "Messages and events that matched the rule's FROM clause.", s.Matched)
		add("lacewing_rule_passed_total", "Messages and events for which the rule yielded rows.", s.Passed)
		add("lacewing_rule_failed_total", "Messages and events on which the rule's statement failed.", s.Failed)
		add("lacewing_rule_rows_total", "Rows that the rule has yielded.", s.Rows)
		add("lacewing_rule_refused_total", "Messages rejected because there was no room for the rule's rows.", s.Refused)
		add("lacewing_rule_actions_succeeded_total", "Rows that the rule's actions have queued, republished or logged.", actions.Succeeded)
		add("lacewing_rule_actions_failed_total", "Rows that an action of the rule could not queue or republish.", actions.Failed)
		add("lacewing_rule_dead_letters_dropped_total", "Dead letters of the rule that were dropped for lack of room.", s.DeadLettersDropped)
	}
	for _, v := range e.Validations() {
		labels := map[string]string{"validation": v.Name}
		out = append(out,
			impl.Metric{Name: "lacewing_validation_passed_total", Help: "Messages whose payload matched the validation's schema.", Counter: true, Labels: labels, Value: float64(v.Passed)},
			impl.Metric{Name: "lacewing_validation_failed_total", Help: "Messages whose payload did not match the validation's schema.", Counter: true, Labels: labels, Value: float64(v.Failed)})
	}
	return out
}
