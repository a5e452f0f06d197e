package config

import "strings"

// A stored value can end with a mark, which is white space. Values from an API are trimmed, and so never have a mark.
const (
	fallbackMark  = "\v"
	inheritedMark = "\t" + fallbackMark
	resetMark     = "\f"
)

// Fallback returns the stored form of a value that applies only while no lower layer, such as the file, sets its key.
func Fallback(text string) string { return text + fallbackMark }

// IsFallback reports whether a stored value is a [Fallback], and not an inherited value.
func IsFallback(stored string) bool {
	return strings.HasSuffix(stored, fallbackMark) && !strings.HasSuffix(stored, inheritedMark)
}

// InheritedSource is the source of a value that a node has taken from the members of its cluster.
const InheritedSource = "inherited from the members"

// ImportedSource is the source of a value that lacewing migrate has stored.
const ImportedSource = "imported"

// Inherited returns the stored form of such a value. It applies like a [Fallback].
func Inherited(text string) string { return text + inheritedMark }

// SplitInherited separates the inherited values of a node from the runtime changes that commands have made.
func (o Overrides) SplitInherited() (inherited map[string]string, commanded Overrides) {
	inherited = map[string]string{}
	commanded = o
	commanded.Node = map[string]string{}
	for name, stored := range o.Node {
		if strings.HasSuffix(stored, inheritedMark) {
			inherited[name] = strings.TrimSpace(stored)
		} else {
			commanded.Node[name] = stored
		}
	}
	return inherited, commanded
}

// inherit applies the inherited values to the keys that nothing else sets.
func (l *loader) inherit(values map[string]string) {
	for _, name := range sortedKeys(values) {
		tg, _ := l.find(name)
		if _, isSet := l.set[tg.name]; !isSet {
			l.put(OriginNode, InheritedSource, name, values[name])
		}
	}
}

// Reset returns the stored value that hides the lower layers. The key then has its default, but a sample is off.
func (k *Key) Reset() string {
	switch {
	case k.Sole && k.Type == Flag:
		return "off" + resetMark
	case k.Sole, k.Type == SecretT:
		return resetMark
	}
	return k.Default + resetMark
}

// IsSample reports whether the default of k is a query or request of EMQ's sample files, which any other key of the plugin turns off.
func (k *Key) IsSample() bool { return k.Sole }

// layer applies the stored values of one layer.
func (l *loader) layer(origin Origin, values map[string]string, isImported map[string]bool) {
	for _, name := range sortedKeys(values) {
		source := origin.String() + " override"
		if isImported[name] {
			source = ImportedSource
		}
		tg, known := l.find(name)
		_, isSet := l.set[tg.name]
		isReset := known && strings.HasSuffix(values[name], resetMark)
		switch {
		case isSet && strings.HasSuffix(values[name], fallbackMark):
		case isReset && tg.key.Sole:
			l.set[tg.name] = entry{key: tg.key, value: value{shown: emptyShown(tg.key.Type)}, origin: origin, source: source}
		case isReset:
			delete(l.set, tg.name)
		default:
			l.put(origin, source, name, strings.TrimSpace(values[name]))
		}
	}
}
