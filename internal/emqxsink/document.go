package emqxsink

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Document is a connector or an action as decoded JSON. It implements [Fields].
type Document map[string]any

// Text implements [Fields].
func (d Document) Text(name string) string {
	switch v := d[name].(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	}
	return ""
}

// At implements [Fields].
func (d Document) At(path string) Fields {
	for name := range strings.SplitSeq(path, ".") {
		d, _ = d[name].(map[string]any)
	}
	return d
}

// Names implements [Fields].
func (d Document) Names() []string { return slices.Sorted(maps.Keys(d)) }

// MapStrings returns a copy of d in which each string or number is the result of change. Lists are not entered, because they have
// no secrets.
func (d Document) MapStrings(change func(path []string, text string) string) Document {
	return d.mapStrings(nil, change)
}

func (d Document) mapStrings(path []string, change func([]string, string) string) map[string]any {
	out := make(map[string]any, len(d))
	for name, v := range d {
		switch v := v.(type) {
		case string:
			out[name] = change(append(path, name), v)
		case float64: // a script may leave a password of digits unquoted
			if changed := change(append(path, name), d.Text(name)); changed != d.Text(name) {
				out[name] = changed
			} else {
				out[name] = v
			}
		case map[string]any:
			out[name] = Document(v).mapStrings(append(path, name), change)
		default:
			out[name] = v
		}
	}
	return out
}

// Lookup returns the string at a path that [Document.MapStrings] has given.
func (d Document) Lookup(path []string) string {
	for _, name := range path[:len(path)-1] {
		d, _ = d[name].(map[string]any)
	}
	return d.Text(path[len(path)-1])
}
