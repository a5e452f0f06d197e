package emq

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// leaf is a value in a configuration of EMQX 5: a text, or a list without objects. It records whether the translation
// has read it, so that no setting is dropped without a report. The methods of [object] that return a value mark it.
type leaf struct {
	value any
	read  bool
}

// track replaces the values below v with leaves, and returns v.
func track(v any) any {
	switch v := v.(type) {
	case nil:
		return nil
	case map[string]any:
		for name, e := range v {
			v[name] = track(e)
		}
		return v
	case []any:
		if slices.ContainsFunc(v, func(e any) bool { return asObject(e) != nil }) {
			for _, e := range v {
				if fields, isObject := e.(map[string]any); isObject {
					track(fields)
				}
			}
			return v
		}
	}
	return &leaf{value: v}
}

// use returns the value of a leaf and marks it as read. It returns any other value unchanged.
func use(v any) any {
	if l, isLeaf := v.(*leaf); isLeaf {
		l.read = true
		return l.value
	}
	return v
}

// plain returns a copy of v without leaves, and marks all of it as read.
func plain(v any) any {
	switch v := use(v).(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, e := range v {
			out[name] = plain(e)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = plain(e)
		}
		return out
	default:
		return v
	}
}

// skip marks the named fields as read, or the whole object if there are no names. It is for settings that have no
// effect, and for those that a row already reports.
func (o object) skip(names ...string) {
	if len(names) == 0 {
		names = sorted(o)
	}
	for _, name := range names {
		plain(o[name])
	}
}

// walkLeaves calls visit for each leaf below v, in the order of their paths. Elements of a list count from 1.
func walkLeaves(path string, v any, visit func(path string, l *leaf)) {
	switch v := v.(type) {
	case *leaf:
		visit(path[1:], v)
	case map[string]any:
		for _, name := range sorted(v) {
			walkLeaves(path+"."+name, v[name], visit)
		}
	case []any:
		for i, e := range v {
			walkLeaves(path+"."+strconv.Itoa(i+1), e, visit)
		}
	}
}

// peek is like use, but marks nothing.
func peek(v any) any {
	if l, isLeaf := v.(*leaf); isLeaf {
		return l.value
	}
	return v
}

// text returns the value, with commas between the elements of a list.
func (l *leaf) text() string {
	if list, isList := l.value.([]any); isList {
		return strings.Join(texts(list), ",")
	}
	return fmt.Sprint(l.value)
}

func texts(list []any) (all []string) {
	for _, e := range list {
		all = append(all, fmt.Sprint(e))
	}
	return all
}
