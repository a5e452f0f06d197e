package streams

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// warningsOf describes the probable mistakes in a valid definition.
func warningsOf(d engine.StreamDefinition) (warnings []string) {
	for _, f := range d.Filters {
		if strings.Contains(f, ",") {
			warnings = append(warnings, fmt.Sprintf("%.80q is one filter that contains a comma; if you meant several filters, give them separately", f))
		} else if f != strings.TrimSpace(f) {
			warnings = append(warnings, fmt.Sprintf("the filter %.80q matches only topics with the same leading or trailing space", f))
		}
	}
	if d.MaxBytes == 0 {
		warnings = append(warnings, "the stream has no size limit, so it may not fit; "+shortened)
	}
	return warnings
}

// shortened says what happens to streams that do not fit.
const shortened = "a nearly full store removes the oldest messages of its largest streams"

// storeWarning returns a warning if the streams of the catalog may not fit into this node's store, and otherwise "".
func (s *Service) storeWarning(c *catalog) string {
	total, store, exceeded := s.compareWithStore(c)
	if !exceeded {
		return ""
	}
	return fmt.Sprintf("the size limits of all streams add up to %.0f MB, which can take twice as much on disk and may not fit into the %.0f MB that the store can share; "+
		"%s, so lower max_size or raise store.max_bytes", total, store, shortened)
}

// compareWithStore returns the sum of the streams' size limits and the capacity of this node's store, in MB. All streams count,
// because one node can become the home of all. They count twice, because messages are larger on disk than max_size counts them.
func (s *Service) compareWithStore(c *catalog) (total, store float64, exceeded bool) {
	for _, d := range c.active {
		limits, _ := parse(d) // an active definition is valid
		total += float64(limits.MaxBytes) / (1 << 20)
	}
	if total > 0 { // measuring visits all sessions
		store = float64(s.cluster.Engine.Usage().Disk.Capacity) / (1 << 20)
	}
	return total, store, store > 0 && 2*total > store
}
