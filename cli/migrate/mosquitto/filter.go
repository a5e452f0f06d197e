package mosquitto

import (
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine/topic"
)

func validFilter(s string) bool       { return validName(s) && topic.ValidFilter(s) }
func isDollar(s string) bool          { return strings.HasPrefix(s, "$") }
func isPlaceholder(level string) bool { return level == "%c" || level == "%u" }

// startsWithWildcard reports whether a filter or a level starts with a wildcard.
func startsWithWildcard(s string) bool { return strings.HasPrefix(s, "+") || s == "#" }

// covers reports whether filter a matches every topic that filter b matches.
func covers(a, b string) bool { return topic.Covers(a, b) && (!startsWithWildcard(a) || !isDollar(b)) }

// intersect returns a filter for the topics that both a and b match, if there are any.
func intersect(a, b string) (string, bool) {
	levels := intersectLevels(a, b, false)
	both := strings.Join(levels, "/")
	return both, both != ""
}

// intersectLevels returns the levels of the intersection of two filters, or nil if it is empty. If names is true, %c
// and %u may equal any level, and the result has the level from b.
func intersectLevels(a, b string, names bool) (both []string) {
	if startsWithWildcard(a) && isDollar(b) || startsWithWildcard(b) && isDollar(a) {
		return nil
	}
	for x, y := strings.Split(a, "/"), strings.Split(b, "/"); len(x)+len(y) > 0; x, y = x[1:], y[1:] {
		switch {
		case len(x) > 0 && x[0] == "#":
			return append(both, y...)
		case len(y) > 0 && y[0] == "#":
			return append(both, x...)
		case len(x) == 0 || len(y) == 0:
			return nil
		case y[0] == "+":
			both = append(both, x[0])
		case x[0] == "+", x[0] == y[0], names && (isPlaceholder(x[0]) || isPlaceholder(y[0])):
			both = append(both, y[0])
		default:
			return nil
		}
	}
	return both
}
