// Package rulesql implements the SQL dialect of rules: a statement selects rows from a message or an event. It is
// compatible with the rule engines of EMQ X 3.2, EMQX 4 and EMQX 5, and does not depend on the broker.
//
// [Compile] turns text into a [Statement], which is immutable. An [Evaluator] runs statements on one [Input] at a time,
// and a [Template] formats the resulting rows. DESIGN.md explains the representation of values and the limits.
package rulesql

import (
	"iter"
	"math"
)

// Kind is the type of a [Value].
type Kind uint8

// The kinds of values.
const (
	Undefined Kind = iota // absent; not the same as Null
	Null
	Bool
	Int
	Float
	String // any bytes
	Array
	Object

	// encoded is JSON text that is valid but not decoded yet. It occurs only inside a container.
	encoded
)

var kindNames = [...]string{"undefined", "null", "a boolean", "an integer", "a float", "a string", "an array", "an object"}

// String names the kind for an error message, such as "an integer".
func (k Kind) String() string { return kindNames[k] }

// Value is a value of the language. The zero Value is undefined.
//
// Arrays and objects that come from JSON are decoded when they are first read, so a Value is not safe for concurrent
// use. The values that an [Evaluator] returns are valid until its next Reset.
type Value struct {
	// The kind is kept in c, because the compiler holds a struct in registers only up to four words (BenchmarkTwoFields
	// in plugins/rules).
	c *container // nil if the value is undefined; shared by all values of a scalar kind, except the payload
	n uint64     // a boolean, an integer or the bits of a float
	s string     // a string; the text of an encoded value; the text of a long number (see longnumber.go)
}

// Member is a field of an object.
type Member struct {
	Key   string
	Value Value
}

// container holds the fields of an object, or the elements of an array with empty keys.
type container struct {
	kind     Kind
	shallow  bool // it comes from JSON text that is nested at most MaxDecodedDepth levels deep
	invented bool // see missing.go
	quoted   bool // see digits.go
	members  []Member
	shadowed []Member       // the earlier values of repeated keys, once they have been removed from members
	size     int            // approximate length of the JSON text
	repeated bool           // the same key may occur more than once
	index    map[string]int // position by key; built on demand for a large object
	document *document      // set only for the payload
}

// scalars has the shared container of each kind that needs no container of its own.
var scalars = [...]container{Null: {kind: Null}, Bool: {kind: Bool}, Int: {kind: Int}, Float: {kind: Float}, String: {kind: String}, encoded: {kind: encoded}}

// indexThreshold is the number of fields above which an object gets an index.
const indexThreshold = 32

// NullValue returns null.
func NullValue() Value { return Value{c: &scalars[Null]} }

// BoolValue returns a boolean.
func BoolValue(b bool) Value {
	if b {
		return Value{c: &scalars[Bool], n: 1}
	}
	return Value{c: &scalars[Bool]}
}

// IntValue returns an integer.
func IntValue(i int64) Value { return Value{c: &scalars[Int], n: uint64(i)} }

// FloatValue returns a float. f must be finite.
func FloatValue(f float64) Value { return Value{c: &scalars[Float], n: math.Float64bits(f)} }

// StringValue returns a string.
func StringValue(s string) Value { return Value{c: &scalars[String], s: s} }

// ArrayValue returns an array.
func ArrayValue(elements ...Value) Value {
	members := make([]Member, len(elements))
	for i, v := range elements {
		members[i].Value = v
	}
	return newContainer(Array, members)
}

// ObjectValue returns an object, which takes ownership of members. Of two fields with the same key, the later one wins.
func ObjectValue(members ...Member) Value {
	v := newContainer(Object, members)
	v.c.repeated = len(members) > 1
	return v
}

func newContainer(k Kind, members []Member) Value {
	return Value{c: &container{kind: k, members: members, size: sizeOf(members)}}
}

// scalarSize is the size that a value counts without its content.
const scalarSize = 8

func sizeOf(members []Member) int {
	n := 0
	for i := range members {
		n += len(members[i].Key) + members[i].Value.size()
	}
	return n
}

// size estimates the work of visiting all of v.
func (v Value) size() int {
	if v.Kind() == Array || v.Kind() == Object {
		return scalarSize + v.c.size
	}
	return scalarSize + len(v.s)
}

// Kind returns the type of v.
func (v Value) Kind() Kind {
	if v.c == nil {
		return Undefined
	}
	return v.c.kind
}

// Bool reports whether v is true.
func (v Value) Bool() bool { return v.Kind() == Bool && v.n != 0 }

// Int returns the value of an integer, and 0 for any other kind.
func (v Value) Int() int64 {
	if v.Kind() != Int {
		return 0
	}
	return int64(v.n)
}

// Float returns the value of a number, and 0 for any other kind.
func (v Value) Float() float64 {
	if v.Kind() == Float {
		return math.Float64frombits(v.n)
	}
	return float64(v.Int())
}

// Str returns the bytes of a string, and "" for any other kind.
func (v Value) Str() string {
	if v.Kind() != String {
		return ""
	}
	return v.s
}

func (v Value) isNumber() bool { return v.Kind() == Int || v.Kind() == Float }

// Len returns the number of elements or fields, and 0 for any other kind.
func (v Value) Len() int { return len(v.members()) }

// Index returns element i of an array, counted from 0. It is undefined if there is no such element.
func (v Value) Index(i int) Value {
	if v.Kind() != Array || i < 0 || i >= len(v.c.members) {
		return Value{}
	}
	return v.c.at(i)
}

// Member returns a field of an object. It is undefined if there is no such field.
func (v Value) Member(key string) Value {
	if v.Kind() == Object {
		if i := v.c.find(key); i >= 0 {
			return v.c.at(i)
		}
	}
	return Value{}
}

// Has reports whether v is an object that has the field, even if its value is undefined.
func (v Value) Has(key string) bool { return v.Kind() == Object && v.c.find(key) >= 0 }

// Members iterates over the fields of an object, or over the elements of an array with empty keys.
func (v Value) Members() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		for i, m := range v.members() {
			if !yield(m.Key, v.c.at(i)) {
				return
			}
		}
	}
}

// Shadowed iterates over the values of an object that a later field with the same key hides, in the order of the text.
func (v Value) Shadowed() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		if v.Len() == 0 { // it also removes the repeated keys
			return
		}
		for _, m := range v.c.shadowed {
			if m.Value.Kind() == encoded {
				m.Value = decode(m.Value.s, nil)
			}
			if !yield(m.Key, m.Value) {
				return
			}
		}
	}
}

// IsShallow reports whether v is an array or object that is known to be nested at most [MaxDecodedDepth] levels deep.
func (v Value) IsShallow() bool { return v.c != nil && v.c.shallow }

// Key returns the name of field i of an object, for i below Len.
func (v Value) Key(i int) string { return v.members()[i].Key }

// Scratch is reusable memory for [Value.Peek].
type Scratch struct{ c container }

// Peek returns element or field i, for i below Len. Unlike Index and Member, it does not keep what it decodes. The result is
// valid until the next use of s.
func (v Value) Peek(i int, s *Scratch) Value {
	child := v.members()[i].Value
	if child.Kind() == encoded {
		return decode(child.s, &s.c)
	}
	return child
}

// Clear drops the references of s to decoded text, and its memory if that is large.
func (s *Scratch) Clear() {
	s.c.members, s.c.index, s.c.shadowed = recycle(s.c.members), nil, nil
	clear(s.c.members[:cap(s.c.members)])
}

// members returns the content of an array or object, without repeated keys. Its values may still be encoded.
func (v Value) members() []Member {
	if v.Kind() != Array && v.Kind() != Object {
		return nil
	}
	if v.c.repeated {
		v.c.deduplicate()
	}
	return v.c.members
}

// at returns the value at position i, and decodes it if necessary.
func (c *container) at(i int) Value {
	v := &c.members[i].Value
	if v.Kind() == encoded {
		*v = decode(v.s, nil)
	}
	return *v
}

// find returns the position of a key, or -1.
func (c *container) find(key string) int {
	if len(c.members) <= indexThreshold {
		return findKey(c.members, key)
	}
	if c.index == nil {
		c.deduplicate()
	}
	if i, ok := c.index[key]; ok {
		return i
	}
	return -1
}

// findKey returns the last position of a key, or -1.
func findKey(members []Member, key string) int {
	for i := len(members) - 1; i >= 0; i-- {
		if members[i].Key == key {
			return i
		}
	}
	return -1
}

// deduplicate keeps the last value of each key at the key's first position. It also builds the index of a large object.
func (c *container) deduplicate() {
	if len(c.members) > indexThreshold {
		c.index = make(map[string]int, len(c.members))
	}
	unique := c.members[:0]
	for _, m := range c.members {
		i, seen := c.index[m.Key]
		if c.index == nil {
			i = findKey(unique, m.Key)
			seen = i >= 0
		}
		if seen {
			c.shadowed, unique[i] = append(c.shadowed, unique[i]), m
			continue
		}
		if c.index != nil {
			c.index[m.Key] = len(unique)
		}
		unique = append(unique, m)
	}
	c.members, c.repeated = unique, false
}
