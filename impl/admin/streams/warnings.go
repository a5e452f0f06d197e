package streams

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// warningsOf describes the probable mistakes in a valid definition of the catalog.
func (s *Service) warningsOf(c *catalog, d engine.StreamDefinition) (warnings []string) {
	for _, f := range d.Filters {
		if strings.Contains(f, ",") {
			warnings = append(warnings, fmt.Sprintf("%.80q is one filter that contains a comma; if you meant several filters, give them separately", f))
		} else if f != strings.TrimSpace(f) {
			warnings = append(warnings, fmt.Sprintf("the filter %.80q matches only topics with the same leading or trailing space", f))
		}
	}
	const consequence = "a full store rejects publishers and does not shorten streams"
	if d.MaxBytes == 0 {
		return append(warnings, "the stream has no size limit; "+consequence)
	}
	if total, store, exceeded := s.compareWithStore(c); exceeded {
		warnings = append(warnings, fmt.Sprintf("the size limits of all streams add up to %.0f MB, which is more than half of store.max_bytes (%.0f MB); %s, so lower max_size or raise store.max_bytes",
			total, store, consequence))
	}
	return warnings
}

// compareWithStore returns the sum of the streams' size limits and the limit of this node's store, in MB. All streams count,
// because one node can become the home of all. They may use half of the store, because messages are larger on disk.
func (s *Service) compareWithStore(c *catalog) (total, store float64, exceeded bool) {
	for _, d := range c.active {
		limits, _ := parse(d) // an active definition is valid
		total += float64(limits.MaxBytes) / (1 << 20)
	}
	stats, _ := s.cluster.Engine.StoreStats() // a store that rejects writes still has its limit
	store = float64(stats.MaxBytes) / (1 << 20)
	return total, store, store > 0 && total > store/2
}
