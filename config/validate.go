package config

import (
	"net"
	"slices"
	"strings"
)

// Watermarks are the pairs of keys whose first value must not be greater than the second.
var Watermarks = [][2]string{
	{"mqtt.mqueue.low_watermark", "mqtt.mqueue.high_watermark"},
	{"os_mon.cpu_low_watermark", "os_mon.cpu_high_watermark"},
	{"vm_mon.process_low_watermark", "vm_mon.process_high_watermark"},
}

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
	l.noteMismatchedZones(c)
	l.noteOpenIPv6(c)
	for _, pair := range Watermarks {
		if c.Has(pair[0]) && c.Float(pair[0]) > c.Float(pair[1]) {
			_, source := c.Origin(pair[0])
			if source == "" {
				_, source = c.Origin(pair[1])
			}
			l.fault(source, pair[0], "must not be greater than %s", pair[1])
		}
	}
}

// noteMismatchedZones adds a notice for each listener whose zone has no settings, and for each setting of a zone that no
// listener uses, because the name may be misspelled.
func (l *loader) noteMismatchedZones(c *Config) {
	used, names := map[string]bool{"external": true, "internal": true}, sortedKeys(c.set)
	for _, name := range names {
		if e := c.set[name]; strings.HasSuffix(e.key.Name, ".zone") {
			used[e.value.raw] = true
			if !slices.Contains(c.Zones(), e.value.raw) {
				l.notices = append(l.notices, e.source+": zone "+e.value.raw+" has no settings, so the defaults apply")
			}
		}
	}
	for _, name := range names {
		if e := c.set[name]; strings.HasPrefix(e.key.Name, "zone.$name.") && !used[e.key.instanceOf(name)] {
			l.notices = append(l.notices, e.source+": "+name+" has no effect unless a tenant has that zone, because no listener in this configuration uses that zone")
		}
	}
}

// noteOpenIPv6 adds a notice for each rule that denies all of IPv4 on a listener that accepts IPv6 and has no such rule for it.
func (l *loader) noteOpenIPv6(c *Config) {
	for _, name := range sortedKeys(c.set) {
		e := c.set[name]
		listener, _, _ := strings.Cut(name, ".access.")
		if e.key.Type != Access || e.value.raw == "" || !c.Has(listener) {
			continue
		}
		rule, _ := parseAccess(e.value.raw) // validated by parse
		host, _, err := net.SplitHostPort(ListenAddress(c.String(listener)))
		origin, _ := c.Origin(listener)
		switch {
		case rule.Allow || !rule.Net.Addr().Is4() || rule.Net.Bits() > 0:
		case err != nil || host != "" && !strings.Contains(host, ":"):
		case listener == "listener.tcp.external" && origin == OriginDefault: // see Listeners
		case !slices.ContainsFunc(c.Access(listener), func(r AccessRule) bool { return !r.Net.Addr().Is4() && r.Net.Bits() <= 0 }):
			l.notices = append(l.notices, e.source+": "+name+" denies only IPv4, and the listener accepts IPv6 clients too; write deny all")
		}
	}
}
