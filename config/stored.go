package config

import (
	"strings"
)

// A stored value can end with a mark. Both marks are white space, which earlier releases trim, so those releases read a plain value
// with the same effect. Values from an API are trimmed, and so never have a mark.
const (
	fallbackMark = "\v"
	resetMark    = "\f"
)

// Fallback returns the stored form of a value that applies only while no lower layer, such as the file, sets its key.
func Fallback(text string) string { return text + fallbackMark }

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
func (k *Key) IsSample() bool { return k.Sole && k.Type != SecretT }

// layer applies the stored values of one layer.
func (l *loader) layer(origin Origin, values map[string]string) {
	source := origin.String() + " override"
	for _, name := range sortedKeys(values) {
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
