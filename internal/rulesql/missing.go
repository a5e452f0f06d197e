package rulesql

import "slices"

// A text that is joined from a missing value has the word "undefined" or "null" in its place. That is tolerable in a message for people,
// but not in a topic. So such a text is marked as invented, and so is whatever a function computes from it. The mark changes no result,
// and a stored row does not have it.

// IsInvented reports whether v was computed from a value that is undefined or null.
func (v Value) IsInvented() bool { return v.c != nil && v.c.invented }

// asInvented returns a copy of v in which it and all its parts are marked.
func (v Value) asInvented() Value {
	if v.c == nil || v.c.invented {
		return v
	}
	members := slices.Clone(v.members())
	for i := range members {
		members[i].Value = v.c.at(i).asInvented()
	}
	marked := *v.c
	marked.invented, marked.members = true, members
	v.c = &marked
	return v
}

// lacksValue reports whether v is undefined, null or invented. It decodes nothing.
func (v Value) lacksValue() bool {
	return v.Kind() <= Null || v.c.invented || v.Kind() == encoded && v.s == "null"
}

// hasGap reports whether an element or field of v lacks a value.
func (v Value) hasGap() bool {
	return slices.ContainsFunc(v.members(), func(m Member) bool { return m.Value.lacksValue() })
}

// joinedText returns the result of a function that writes the elements of a list as text.
func joinedText(text string, hasGap bool) Value {
	if hasGap {
		return StringValue(text).asInvented()
	}
	return StringValue(text)
}

// invents reports whether the function has computed its result from something that is missing.
func (f *function) invents(arguments []Value, result Value) bool {
	if f.selects {
		return false
	}
	for _, v := range arguments {
		isJoined := v.Kind() <= Null && result.Kind() == String
		if isJoined || v.IsInvented() {
			return true
		}
	}
	return false
}

// selecting declares that f returns or stores some of its arguments unchanged, so that the others do not affect the mark of its result.
func selecting(f *function) *function {
	f.selects = true
	return f
}
