package tenants

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// warnOfAnonymousAccess logs the keys that let unknown clients connect next to tenants, or into the tenant of a listener.
func (s *Service) warnOfAnonymousAccess() {
	cfg := s.cluster.Config()
	var keys []string
	for _, l := range cfg.Listeners() {
		// A zone without access rules is meant for the operator's own programs.
		if z := cfg.Zone(l.Zone); z.Anonymous.IsOpen(s.cluster.Engine.HasLogins()) && (z.EnableACL || l.Tenant != "") {
			keys = append(keys, "zone."+l.Zone+".allow_anonymous")
		}
	}
	if len(keys) > 0 && cfg.Bool("mqtt.allow_anonymous") {
		keys = []string{"mqtt.allow_anonymous"}
	}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		s.cluster.Log.Warn("tenants exist while anonymous access is enabled: unknown clients can join the tenant of a listener; set this key to false", "key", key)
	}
}

// reportMissingZones logs the tenants whose clients the engine refuses because it lacks their zone.
func (s *Service) reportMissingZones(all []engine.Tenant) {
	for _, t := range all {
		if _, exists := s.cluster.Engine.Zone(t.Zone); t.Zone != "" && !exists && !t.Deleting {
			s.cluster.Log.Error("this node lacks a tenant's zone and refuses its clients: set one of the zone's keys and reload the configuration",
				"tenant", t.Name, "zone", t.Zone)
		}
	}
}
