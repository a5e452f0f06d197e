package config

import (
	"fmt"
	"slices"
	"strings"
)

var shareStrategies = []string{"random", "round_robin", "local", "sticky", "hash", "hash_topic"}

// GroupStrategies returns the strategies of individual share groups, by group name.
func (c *Config) GroupStrategies() map[string]string {
	byGroup, _ := parseGroupStrategies(c.String("broker.shared_subscription_groups")) // validated by parse
	return byGroup
}

func checkGroupStrategies(s string) error {
	_, err := parseGroupStrategies(s)
	return err
}

// parseGroupStrategies parses a list such as "workers=round_robin, ingest=hash_topic".
func parseGroupStrategies(s string) (map[string]string, error) {
	byGroup := map[string]string{}
	for entry := range strings.SplitSeq(s, ",") {
		entry = strings.TrimSpace(entry)
		if entry == "" || entry == "none" {
			continue
		}
		name, strategy, ok := strings.Cut(entry, "=")
		name, strategy = strings.TrimSpace(name), strings.ToLower(strings.TrimSpace(strategy))
		switch _, repeated := byGroup[name]; {
		case !ok || name == "" || strings.Contains(strategy, "="):
			return nil, fmt.Errorf("contains %q, which is not of the form group=strategy; separate the groups with commas", entry)
		case strings.ContainsAny(name, "/+#"):
			return nil, fmt.Errorf("contains %q, which is not a group name: for $share/workers/jobs/#, write workers", name)
		case !slices.Contains(shareStrategies, strategy):
			return nil, fmt.Errorf("contains the strategy %q, which is not one of %s", strategy, strings.Join(shareStrategies, ", "))
		case repeated:
			return nil, fmt.Errorf("names the group %q twice", name)
		}
		byGroup[name] = strategy
	}
	return byGroup, nil
}
