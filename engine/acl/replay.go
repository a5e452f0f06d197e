package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

// DecidesReplay implements engine.ReplayAware. Only the topics that begin with $replay/ apply to engine.ActionReplay.
func (r *Rules) DecidesReplay() bool { return true }

func (p *pattern) namesReplay() bool { return strings.HasPrefix(p.text, topic.ReplayPrefix) }

// ReplayWarning says why the topic of a rule begins with $replay/ and yet matches no replay subscription. Otherwise it returns "".
func ReplayWarning(name string) string {
	start, filter, isReplay := topic.CutReplay(name)
	key, _, hasValue := strings.Cut(start, "=")
	isStart := start == "+" || start == "all" || start == "new" ||
		hasValue && start == strings.ToLower(start) && slices.Contains([]string{"last", "since", "offset"}, key)
	if !isReplay || start == "#" || isStart && filter != "" {
		return ""
	}
	return fmt.Sprintf("%.100q matches no replay subscription; write + for the start and then the filter, as in $replay/+/sensors/#", name)
}
