package config

import (
	"slices"
	"strings"
)

// The stored address of an MQTT listener ends with a suffix that says on which nodes the listener opens. Without one, it opens on every
// node. The suffixes are white space, but they decide whether a port opens, so never trim a stored value before NeedsFile has seen it.
const (
	opensOnEveryNodeSuffix  = "\t "  // tab and space: the listener was created at runtime
	opensOnlyWithFileSuffix = "\t\t" // two tabs: a file defines the listener, and a command has only changed its address
)

// StoredAddress returns the stored form of a listener's address. With needsFile, the address applies only on a node whose own
// configuration has a key of that listener, because that configuration may be all that protects it.
func StoredAddress(text string, needsFile bool) string {
	if needsFile {
		return text + opensOnlyWithFileSuffix
	}
	return text + opensOnEveryNodeSuffix
}

// NeedsFile reports whether a stored value is such an address.
func NeedsFile(stored string) bool { return strings.HasSuffix(stored, opensOnlyWithFileSuffix) }

// hasListenerKey reports whether some of the values belong to a listener.
func hasListenerKey(values map[string]entry, listener string) bool {
	for name := range values {
		if ListenerOf(name) == listener {
			return true
		}
	}
	return false
}

// withholdAddresses turns off the listeners whose stored address needs a file that this node lacks. It must follow the runtime layers.
func (l *loader) withholdAddresses(base map[string]entry, o Overrides) {
	for name, e := range l.set {
		if e.origin < OriginCluster || name != ListenerOf(name) || e.value.raw == "off" {
			continue
		}
		if NeedsFile(o.stored(name, e.origin)) && !hasListenerKey(base, name) {
			e.withheld, e.value = e.value.raw, value{raw: "off", shown: "off"}
			e.source += ", withheld because the node's own configuration lacks this listener"
			l.set[name] = e
		}
	}
}

func (o Overrides) stored(name string, origin Origin) string {
	if origin == OriginNode {
		return o.Node[name]
	}
	return o.Cluster[name]
}

// WithheldListeners returns the keys of the listeners that are off because their stored address needs a file that this node lacks.
func (c *Config) WithheldListeners() (keys []string) {
	for name, e := range c.set {
		if e.withheld != "" {
			keys = append(keys, name)
		}
	}
	slices.Sort(keys)
	return keys
}
