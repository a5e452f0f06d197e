package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// An operation that allows the role backend must pass each of its topics and filters to a function of this file.

// CheckFilter fails unless the caller may read all topics that a valid filter matches. The empty filter stands for all topics.
// Error: Forbidden.
func CheckFilter(ctx context.Context, filter string) error {
	a := caller.Of(ctx)
	switch allowed := a.Topics(); {
	case len(allowed) == 0 || filter != "" && Covers(allowed, filter):
		return nil
	case filter == "":
		return Fail(Forbidden, fmt.Sprintf("the API key %q needs a filter within its topics: %.500s", a.Name, strings.Join(allowed, ", ")))
	default:
		return Fail(Forbidden, fmt.Sprintf("%.100q is outside the topics of the API key %q: %.500s", filter, a.Name, strings.Join(allowed, ", ")))
	}
}

// CheckPublish fails unless the caller may publish to a valid topic. A delayed message is judged by the topic that it will reach.
// Error: Forbidden.
func CheckPublish(ctx context.Context, name string) error {
	return CheckFilter(ctx, name[topic.DelayLen(name):])
}

// Covers reports whether a subscription to one of the allowed filters would get all messages of a filter.
func Covers(allowed []string, filter string) bool {
	return slices.ContainsFunc(allowed, func(f string) bool { return topic.Includes(f, filter) && !topic.Hidden(f, filter) })
}
