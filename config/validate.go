package config

import (
	"slices"
	"strings"
)

// validate checks the rules that involve more than one key.
func (l *loader) validate(c *Config) {
	for _, typ := range listenerTypes {
		pattern := "listener." + typ + ".$name"
		if !c.Has(instanceName(pattern, "any")) {
			continue // a table without the core keys
		}
		for _, name := range c.Instances(pattern) {
			key := instanceName(pattern, name)
			if c.String(key) != "" {
				continue
			}
			for _, set := range sortedKeys(c.set) {
				if strings.HasPrefix(set, key+".") {
					l.fault(c.set[set].source, set, "belongs to a listener that has no address; set %s", key)
					break
				}
			}
		}
	}
	l.noteUndefinedZones(c)
	for _, pair := range [][2]string{
		{"mqtt.mqueue.low_watermark", "mqtt.mqueue.high_watermark"},
		{"os_mon.cpu_low_watermark", "os_mon.cpu_high_watermark"},
		{"vm_mon.process_low_watermark", "vm_mon.process_high_watermark"},
	} {
		if c.Has(pair[0]) && c.Float(pair[0]) > c.Float(pair[1]) {
			_, source := c.Origin(pair[0])
			if source == "" {
				_, source = c.Origin(pair[1])
			}
			l.fault(source, pair[0], "must not be greater than %s", pair[1])
		}
	}
}

// noteUndefinedZones adds a notice for each listener whose zone has no settings, because the name may be misspelled.
func (l *loader) noteUndefinedZones(c *Config) {
	for _, name := range sortedKeys(c.set) {
		e := c.set[name]
		if !strings.HasPrefix(name, "listener.") || !strings.HasSuffix(name, ".zone") || slices.Contains(c.Zones(), e.value.raw) {
			continue
		}
		l.notices = append(l.notices, e.source+": zone "+e.value.raw+" has no settings, so the defaults apply")
	}
}
