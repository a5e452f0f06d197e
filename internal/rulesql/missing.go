package rulesql

import (
	"bytes"
	"slices"
	"strconv"
)

// A text that is joined from a missing value has the word "undefined" or "null" in its place. That is tolerable in a message for people,
// but not in a topic. So such a text is marked as invented, and so is whatever a function computes from it. The mark changes no result,
// and is stored apart from a row.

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

// The position of a value counts the fields of a row, and of the objects in it, in the order of the stored form. It skips the parts of an
// invented value, and those of an array, which no placeholder can reach.

// maxMarks keeps the result of Marks within an MQTT string.
const maxMarks = 60_000

// Marks returns the positions of the row's invented values, such as "2,5,". For most rows, it returns nil.
func (r Row) Marks() []byte {
	marks, _ := appendMarks(nil, r.members(), 0)
	return marks
}

func appendMarks(marks []byte, fields []Member, position int) ([]byte, int) {
	for i := 0; i < len(fields) && len(marks) < maxMarks; i++ {
		position++
		if v := &fields[i].Value; v.IsInvented() {
			marks = append(strconv.AppendInt(marks, int64(position), 10), ',')
		} else if v.Kind() == Object {
			marks, position = appendMarks(marks, v.members(), position)
		}
	}
	return marks, position
}

// RestoreMarks applies the result of [Row.Marks] to that of [ParseStored]. It ignores positions that the row does not have.
func (r Row) RestoreMarks(marks []byte) { restoreMarks(marks, r.members(), 0) }

func restoreMarks(marks []byte, fields []Member, position int) ([]byte, int) {
	for i := 0; i < len(fields) && len(marks) > 0; i++ {
		position++
		next, rest, _ := bytes.Cut(marks, []byte(","))
		if v := &fields[i].Value; string(next) == strconv.Itoa(position) {
			*v, marks = v.asInvented(), rest
		} else if v.Kind() == Object {
			marks, position = restoreMarks(marks, v.members(), position)
		}
	}
	return marks, position
}

// A FieldSet has one bit for each of the first 64 columns of a statement that are a plain field, such as payload.temp.
type FieldSet uint64

// numberFields gives the columns their bits.
func (s *Statement) numberFields() {
	for _, list := range [][]column{s.columns, s.do} {
		for i := range list {
			p, isPath := list[i].value.(*path)
			if !isPath || len(s.fields) == 64 || meansNoValue(p.text) {
				continue
			}
			if !slices.ContainsFunc(s.UnknownNames, func(u UnknownName) bool { return u.Name == p.root }) { // those have their own warning
				list[i].bit, s.fields = 1<<len(s.fields), append(s.fields, p.text)
			}
		}
	}
}

// FieldNames returns the fields of a set as they were written.
func (s *Statement) FieldNames(set FieldSet) (names []string) {
	for i, name := range s.fields {
		if set&(1<<i) != 0 && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// SelectedFields returns the fields that the latest run has found, and those that it has missed. With FOREACH, one can be in both sets.
func (e *Evaluator) SelectedFields() (found, missed FieldSet) { return e.found, e.missed }
