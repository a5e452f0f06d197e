package config

import (
	"cmp"
	"slices"
)

// Override is a key whose value comes from a runtime change. Values are as they were written, with secrets masked.
type Override struct {
	Key    string
	Value  string
	Origin Origin // OriginCluster, OriginPlugin or OriginNode
	// FileValue applies without runtime changes. FileSource says where it is set, and is "" for a default.
	FileValue, FileSource string
	// Conflict means that the file, the environment or a flag sets a different value.
	Conflict bool
	// Inherited means that no command has set the value; see [InheritedSource].
	Inherited bool
	// Imported means that the value comes from another broker; see [ImportedSource].
	Imported bool
}

// Overrides returns the runtime changes that are in effect, sorted by key. They include the keys of the file that a
// plugin's runtime configuration has reset to their defaults.
func (c *Config) Overrides() (all []Override) {
	loaded := c.derive(c.base, c.base)
	add := func(name string, origin Origin) {
		now, _ := c.lookup(name)
		was, _ := loaded.lookup(name)
		all = append(all, Override{
			Key: name, Value: cmp.Or(now.withheld, now.masked(now.value.raw)), Origin: origin, FileValue: was.masked(was.value.raw), FileSource: was.source,
			Conflict:  was.origin != OriginDefault && was.value.differsFrom(now.value),
			Inherited: now.source == InheritedSource, Imported: now.source == ImportedSource,
		})
	}
	for name, e := range c.set {
		if e.origin >= OriginCluster {
			add(name, e.origin)
		}
	}
	for name := range c.base {
		if _, kept := c.set[name]; !kept {
			add(name, OriginPlugin)
		}
	}
	slices.SortFunc(all, func(a, b Override) int { return cmp.Compare(a.Key, b.Key) })
	return all
}
