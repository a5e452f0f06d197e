package rulesql

import "slices"

// path is a name with optional fields, indexes and slices, such as payload.a[1].
type path struct {
	root  string
	steps []step
	text  string // as it was written
}

// step is a field name, unless index or slice is set.
type step struct {
	key      string
	index    expr
	negative bool // the index has a minus sign, which distinguishes -0 from 0
	slice    *[2]int64
}

func (s step) isSlice() bool { return s.slice != nil }

func (p *path) eval(e *Evaluator) Value {
	if i := findKey(e.earlier, p.root); i >= 0 {
		if v := p.follow(e, e.earlier[i].Value, true); v.Kind() != Undefined {
			return v
		}
	}
	if p.root != payloadField || !e.s.partialPayload {
		if i := findKey(e.scope, p.root); i >= 0 {
			return p.follow(e, e.scope[i].Value, false)
		}
	}
	return p.follow(e, e.field(p.root), false)
}

// follow applies the steps to the value of the root. If tentative is set, the caller has another place to look, so a
// slice of an undefined value is not an error.
func (p *path) follow(e *Evaluator, v Value, tentative bool) Value {
	if len(p.steps) == 0 {
		return v
	}
	if p.root == payloadField && v.Kind() == String {
		v = e.decodePayload(v)
	}
	for i := range p.steps {
		if v.Kind() == String {
			v = e.enter(v)
		}
		switch s := &p.steps[i]; {
		case s.index != nil:
			v = v.Index(position(s.index.eval(e).unquote(), v.Len()))
		case s.slice == nil:
			v = v.Member(s.key)
		case tentative && v.Kind() == Undefined:
		default:
			v = p.cut(e, v, s.slice[0], s.slice[1])
		}
	}
	return v
}

// enter is Value.enter with the work and the memory counted.
func (e *Evaluator) enter(v Value) Value {
	switch {
	case v.Kind() != String:
		return v
	case v.c.document != nil:
		if !v.c.document.parsed && len(v.s) > smallPayload {
			e.chargeJSON(v.s)
		}
		return v.enter()
	case v.IsInvented(): // its value must not be shared with an equal text that has no mark
		e.spend(len(v.s))
		e.chargeJSON(v.s)
		return v.enter()
	}
	if e.spend(len(v.s)); v.s != e.lastText {
		e.chargeJSON(v.s)
		e.lastText, e.lastValue = v.s, v.enter()
	}
	return e.lastValue
}

// decodePayload decodes a string that must be JSON. Dialect 3 reads anything but an object as an empty object.
func (e *Evaluator) decodePayload(text Value) Value {
	v := e.enter(text)
	if e.s.Dialect == 3 && v.Kind() != Object {
		return ObjectValue()
	}
	if v.Kind() == Undefined {
		failf("the payload is %v", explainJSON(text.s))
	}
	return v
}

// position converts an index, which counts from 1 or backward from -1, to an offset. It returns -1 if an array of the
// given length has no such element.
func position(index Value, length int) int {
	switch i := index.Int(); {
	case i > 0 && i <= int64(length):
		return int(i) - 1
	case i < 0 && i >= -int64(length):
		return length + int(i)
	}
	return -1
}

// cut returns a slice of an array, including both ends.
func (p *path) cut(e *Evaluator, v Value, from, to int64) Value {
	if v.Kind() != Array {
		failf("%s: only an array can be sliced, not %v", p.text, v.Kind())
	}
	if from == 0 || to == 0 {
		failf("%s: positions start at 1", p.text)
	}
	length := int64(v.Len())
	if from < 0 {
		from += length + 1
	}
	if to < 0 {
		to += length + 1
	}
	from, to = max(from, 1), min(to, length)
	if from > to {
		return ArrayValue()
	}
	return e.built(Array, v.c.members[from-1:to])
}

// write stores v in a row under the path.
func (p *path) write(e *Evaluator, row []Member, v Value) []Member {
	if len(p.steps) > 0 {
		var old Value
		if i := findKey(row, p.root); i >= 0 {
			old = row[i].Value
			if p.root == payloadField {
				old = e.enter(old)
			}
		}
		v = e.put(old, p.steps, v)
	}
	return setMember(row, p.root, v)
}

// put returns a copy of old that has v at the end of the steps. Values are shared, so old is not changed.
func (e *Evaluator) put(old Value, steps []step, v Value) Value {
	if len(steps) == 0 {
		return v
	}
	s, rest := &steps[0], steps[1:]
	if s.index == nil {
		var members []Member
		if old.Kind() == Object {
			members = slices.Clone(old.members())
		}
		return e.built(Object, setMember(members, s.key, e.put(old.Member(s.key), rest, v)))
	}
	if old.Kind() != Array {
		return e.built(Array, []Member{{Value: e.put(Value{}, rest, v)}})
	}
	index, members := s.index.eval(e).unquote(), slices.Clone(old.members())
	switch i := position(index, len(members)); {
	case i >= 0:
		members[i].Value = e.put(old.Index(i), rest, v)
	case index.Kind() != Int || index.Int() != 0:
	case s.negative:
		members = append(members, Member{Value: e.put(Value{}, rest, v)})
	default:
		members = slices.Insert(members, 0, Member{Value: e.put(Value{}, rest, v)})
	}
	return e.built(Array, members)
}
