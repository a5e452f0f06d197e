package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// A Policy is what a configuration enforces: its guards and its authentication plugins.
type Policy struct {
	plugins []string
	guards  map[string]entry // by key
	whole   *Config          // resolves the keys that guards lacks; if it is nil, the policy says nothing about those
}

// Policy returns what all layers of c enforce on a node that runs the given authentication plugins.
func (c *Config) Policy(authPlugins []string) Policy {
	p, instances := Policy{authPlugins, map[string]entry{}, c}, instanceCache{}
	for _, k := range c.table.keys {
		if k.IsGuard() || slices.Contains(authPlugins, k.Plugin) {
			for _, name := range c.concrete(k, instances) {
				p.guards[name] = c.must(name)
			}
		}
	}
	return p
}

// StatedPolicy is the part of [Config.Policy] that the layer lowest or a higher one sets explicitly.
func (c *Config) StatedPolicy(authPlugins []string, lowest Origin) Policy {
	guards := c.Policy(authPlugins).guards
	maps.DeleteFunc(guards, func(name string, _ entry) bool { return c.set[name].origin < lowest })
	return Policy{plugins: authPlugins, guards: guards}
}

// ListenerPolicy returns what a listener and its zone enforce together. Its guards have only the last level of their keys, so it can be
// compared with that of any other listener. digest identifies the content of the file that a key names.
func (c *Config) ListenerPolicy(l Listener, digest func(key string) string) Policy {
	guards := map[string]entry{
		"address": statedEntry(&Key{Type: Address, Guards: Logins}, l.Address),
		"access":  statedEntry(&Key{Type: String, Guards: Logins, Permissive: "[]"}, l.Guards["access"]),
	}
	for _, k := range c.table.keys {
		name := k.levels[len(k.levels)-1]
		switch {
		case !k.IsGuard():
		case k.Name == "zone.$name.mountpoint":
			guards[name] = statedEntry(k, cmp.Or(l.Mountpoint, c.Zone(l.Zone).Mountpoint))
		case k.Name == "zone.$name."+name:
			guards[name] = c.must("zone." + l.Zone + "." + name)
		case k.Name != "listener.wss.$name."+name, slices.Contains(comparedByEffect, name): // that type has every key
		case name == "cacertfile" && l.TLS != nil && l.TLS.VerifyPeer && l.TLS.FailIfNoPeerCert:
			guards[name] = statedEntry(k, digest(l.Key()+".cacertfile")+"/"+digest(l.Key()+".crlfile"))
		case name == "cacertfile":
			guards[name] = statedEntry(k, "")
		case k.Type == Flag: // it is off for a type of listener that lacks it
			guards[name] = statedEntry(k, cmp.Or(l.Guards[name], "false"))
		case name != "trusted_proxies" || l.Guards["proxy_address_header"] != "":
			guards[name] = statedEntry(k, l.Guards[name])
		}
	}
	return Policy{guards: guards}
}

// comparedByEffect are the guards of a listener that have their effect only together with others.
var comparedByEffect = []string{"zone", "mountpoint", "verify", "fail_if_no_peer_cert", "crlfile"}

func statedEntry(k *Key, text string) entry {
	return entry{key: k, value: value{shown: text}, origin: OriginFile}
}

// A Weakening is one way in which a policy may admit more than a required one.
type Weakening struct {
	Key             string // for a missing plugin, "the plugin NAME"
	Row             Key    // the definition of the key
	Value, Required string // with secrets masked
	IsPlugin        bool
	HasEnded        bool // otherwise somebody has chosen another value, and the two have no order
	IsUnused        bool // the key belongs to a listener that is off or removed
}

// Weaker lists each way in which p may admit more than required does. Any change of an authentication plugin's keys counts, because
// they decide together.
func (p Policy) Weaker(required Policy) (found []Weakening) {
	names := maps.Clone(required.guards)
	maps.Copy(names, p.guards)
	for _, name := range sortedKeys(names) {
		have, hasValue := p.find(name)
		need, isRequired := required.find(name)
		if !hasValue || !isRequired || have.value.text() == need.value.text() {
			continue
		}
		k := have.key
		widens := k.Widens(need.value.text(), have.value.text())
		w := Weakening{Key: name, Row: *k, Value: have.shown(), Required: need.shown(), HasEnded: widens}
		w.IsUnused = p.whole != nil && p.whole.isOfClosedListener(name)
		if k.Type != Address {
			w.HasEnded = have.origin == OriginDefault || k.IsPermissive(have.value.text())
		}
		if widens || !k.IsGuard() || slices.Contains(required.plugins, k.Plugin) {
			found = append(found, w)
		}
	}
	for _, name := range required.plugins {
		if !slices.Contains(p.plugins, name) {
			found = append(found, Weakening{Key: "the plugin " + name, IsPlugin: true, HasEnded: true})
		}
	}
	return found
}

// isOfClosedListener reports whether a key continues the name of an address that is off or not set.
func (c *Config) isOfClosedListener(name string) bool {
	for end := strings.LastIndexByte(name, '.'); end > 0; end = strings.LastIndexByte(name[:end], '.') {
		if e, exists := c.lookup(name[:end]); exists && e.key.Type == Address {
			return reachOf(e.value.raw) == nowhere
		}
	}
	return false
}

func (p Policy) find(name string) (entry, bool) {
	if e, has := p.guards[name]; has || p.whole == nil {
		return e, has
	}
	return p.whole.lookup(name)
}
