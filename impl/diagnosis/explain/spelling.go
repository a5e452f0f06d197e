package explain

import (
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/spelling"
)

// A misspelled topic is valid, and nothing rejects it. These hints name what was probably meant.

const (
	maxHints    = 5
	maxLevelLen = 64 // longer levels are not compared, because that takes quadratic time
)

// isTypo reports whether two levels of a topic differ by a letter or two. Levels that differ only in their numbers name different things.
func isTypo(a, b string) bool {
	withoutDigits := func(s string) string {
		return strings.Join(strings.FieldsFunc(s, unicode.IsDigit), "")
	}
	shorter := min(len(a), len(b))
	if shorter < 3 || max(len(a), len(b)) > maxLevelLen || withoutDigits(a) == withoutDigits(b) {
		return false
	}
	return spelling.Distance(strings.ToLower(a), strings.ToLower(b)) <= 1+min(shorter/8, 1)
}

// almostMatches reports whether a filter misses a topic only because of letter case, an outer slash or one misspelled level.
func almostMatches(filter, name string) bool {
	if topic.Match(filter, name) {
		return false
	}
	filter = strings.ToLower(strings.Trim(filter, "/"))
	want, have := strings.Split(filter, "/"), strings.Split(strings.ToLower(strings.Trim(name, "/")), "/")
	for i := range min(len(want), len(have)) {
		if isTypo(want[i], have[i]) {
			have[i] = want[i]
			break
		}
	}
	return topic.Match(filter, strings.Join(have, "/"))
}

// explainSimilarTopics adds a step if the publisher has recently used a topic that looks like a misspelling of the message's topic.
func (x *Explainer) explainSimilarTopics(w *messagePath, p *engine.Predictor) {
	similar := slices.DeleteFunc(p.RecentTopics(), func(name string) bool { return !almostMatches(name, w.Message.Topic) })
	if len(similar) > 0 {
		w.step(x, api.StepStagePublishRules, api.StepOutcomeNote, w.Message.From, "the client has recently published to a similar topic: %s", joinFew(similar)).Advice =
			new("check the spelling of the topic in the client")
	}
}

// listSimilarFilters describes the filters of rules, bridges and streams that almost match a topic.
func (x *Explainer) listSimilarFilters(name string) (hints []string) {
	add := func(owner string, filters []string) {
		for _, filter := range filters {
			if len(hints) < maxHints && almostMatches(filter, name) {
				hints = append(hints, "the filter "+filter+" of "+owner+" almost matches")
			}
		}
	}
	if r := x.ruleEngine(); r != nil {
		for _, rule := range r.Rules() {
			add("rule "+rule.Name, rule.Sources)
			if rule.Disabled && len(hints) < maxHints && slices.ContainsFunc(rule.Sources, func(filter string) bool { return topic.Match(filter, name) }) {
				hints = append(hints, "rule "+rule.Name+" matches, but is disabled")
			}
		}
		for _, c := range x.o.Plugins.Connectors() {
			add(c.Kind+" "+c.Name, c.Forwards)
		}
	}
	for _, s := range x.o.Engine.Streams().Definitions() {
		add("stream "+s.Name, s.Filters)
	}
	return hints
}
