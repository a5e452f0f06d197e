package rulesql

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// The limits of one statement on one input.
const (
	// MaxRows is the maximum number of rows.
	MaxRows = 100000
	// MaxWork limits time and memory. One unit is about one byte that a function, a comparison or a row reads or
	// produces. An input with a payload gets payloadAllowance more units for each byte of it.
	MaxWork          = 32 << 20
	payloadAllowance = 8
	quickWork        = 256 << 10 // the limit if Evaluator.Quick is set; a few milliseconds at most

	nodeCost = 16            // units for evaluating an expression, apart from its values
	starCost = 20 * nodeCost // units for the column "*"
)

const (
	payloadField = "payload"
	itemName     = "item" // the name of FOREACH's element if the array has no alias
)

// Input is a message or an event.
type Input interface {
	// Field returns the value of a field by its name in the given dialect, or an undefined value.
	Field(name string, d Dialect) Value
	// Fields returns the names of the fields that "*" selects.
	Fields(d Dialect) []string
}

// Evaluator runs statements. It parses the payload of an input at most once, however many statements run on it, and
// reuses its memory between inputs. The zero value is ready for [Evaluator.Reset]. It must not be copied or used
// concurrently.
type Evaluator struct {
	// UndefinedAsText is as in [Row], for the functions that produce JSON. It also makes subbits read a short frame as EMQX does.
	UndefinedAsText bool
	// Warn, if not nil, receives descriptions of likely mistakes, such as a comparison with an undefined value.
	Warn func(string)
	// Unmet, if not nil, receives each condition of WHERE or INCASE that is not true. Of several that AND joins, it is the first one.
	Unmet func(condition string)
	// Quick makes Run give up with [ErrSlow] where it would take long or wait.
	Quick bool
	// Budget, if not 0, replaces the limit on the work of a run that is not quick.
	Budget int
	// Allowance, if not 0, makes Run give up with [ErrSlow] before [Evaluator.Memory] exceeds it.
	Allowance int64

	in       Input
	payload  Value // undefined until it is read
	holder   container
	document document

	worked  int64 // units of work since Reset
	decoded int64 // bytes for the values of JSON texts since Reset
	// The last JSON text that was decoded besides the payload, and its value. Several columns often read the same one.
	lastText  string
	lastValue Value

	// The storage of the rows.
	rows       []Value
	containers []container
	members    []Member

	s        *Statement
	work     int // units left
	granted  int // units that the run has got in all
	withheld int // further units that its limit permits, but Allowance does not
	usedJQ   bool
	jqTime   time.Duration // left for the calls of jq, once usedJQ is set
	stack    []Value       // the arguments of the calls in progress
	earlier  []Member      // the columns of the list that is being evaluated; undefined paths fall through them
	scope    []Member      // the finished columns and the element, which hide the input's fields

	found, missed FieldSet // see SelectedFields
}

// ErrSlow means that a statement must be run again without Evaluator.Quick or Evaluator.Allowance.
var ErrSlow = errors.New("the statement needs more time than a quick run has")

// evalError is the panic value with which an evaluation ends early.
type evalError struct{ error }

func failf(format string, args ...any) { panic(evalError{fmt.Errorf(format, args...)}) }

// maxKept is the largest buffer, in elements, that an Evaluator keeps for the next input.
const maxKept = 1024

func recycle[T any](buffer []T) []T {
	if cap(buffer) > maxKept {
		return nil
	}
	return buffer[:0]
}

// Reset sets the input, and invalidates all values that the Evaluator has returned.
func (e *Evaluator) Reset(in Input) {
	e.in, e.payload = in, Value{}
	e.worked, e.decoded, e.lastText, e.lastValue = 0, 0, "", Value{}
	e.document.parsed, e.document.top.members, e.document.top.shadowed = false, recycle(e.document.top.members), nil
	e.rows, e.containers, e.members = recycle(e.rows), recycle(e.containers), recycle(e.members)
}

// Run evaluates a statement and returns its rows. It does not check the statement's sources. After an error there are no
// rows.
func (e *Evaluator) Run(s *Statement) (rows []Value, err error) {
	first := len(e.rows)
	defer func() {
		e.worked += int64(e.granted - max(e.work, 0))
		switch r := recover().(type) {
		case nil:
		case evalError:
			e.rows, rows, err = e.rows[:first], nil, r.error
		default:
			panic(r)
		}
	}()
	e.s, e.usedJQ, e.stack, e.scope = s, false, e.stack[:0], nil
	e.found, e.missed = 0, 0
	e.begin(cmp.Or(e.Budget, MaxWork+payloadAllowance*len(e.payload.s)))
	columns, last := e.selectColumns(s.columns)
	e.scope = columns
	switch {
	case s.where != nil && !e.meets(s.where, s.whereText):
	case !s.Foreach:
		e.emit(columns)
	case last.Kind() == Array:
		e.forEach(columns, last, first)
	}
	return e.rows[first:len(e.rows):len(e.rows)], nil
}

// meets evaluates a condition, which was written as text.
func (e *Evaluator) meets(x expr, text string) bool {
	if e.Unmet == nil {
		return x.eval(e).Bool()
	}
	if l, ok := x.(*logical); ok && l.and {
		return e.meets(l.left, l.leftText) && e.meets(l.right, l.rightText)
	}
	isMet := x.eval(e).Bool()
	if !isMet {
		e.Unmet(text)
	}
	return isMet
}

// begin sets the limit on the work of a run.
func (e *Evaluator) begin(limit int) {
	if e.Quick {
		limit = quickWork
	}
	e.work, e.granted, e.withheld = 0, 0, 0
	e.grant(limit)
}

// spend counts work, and fails when it exceeds the limit.
func (e *Evaluator) spend(units int) {
	if e.work -= units; e.work < 0 {
		e.exhausted()
	}
}

func (e *Evaluator) exhausted() {
	if e.Quick || e.withheld > 0 {
		panic(evalError{ErrSlow})
	}
	failf("the statement exceeds the limit of %d MB of data processed for one input", cmp.Or(e.Budget, MaxWork)>>20)
}

// mayBeSlow ends a quick run.
func (e *Evaluator) mayBeSlow() {
	if e.Quick {
		panic(evalError{ErrSlow})
	}
}

// OriginField is a field of messages that a column of the same name hides even if the column has no value. Statements that are older than
// the field rely on that.
const OriginField = "origin"

// field returns a field of the input.
func (e *Evaluator) field(name string) Value {
	if name == OriginField && e.s.IsOwnName(name) {
		return Value{}
	}
	if name != payloadField {
		return e.in.Field(name, e.s.Dialect)
	}
	if e.payload.Kind() == Undefined {
		if e.payload = e.in.Field(name, e.s.Dialect); e.payload.Kind() == String {
			e.sharePayload()
		}
		if !e.Quick {
			e.grant(payloadAllowance * len(e.payload.s))
		}
	}
	return e.payload
}

// sharePayload makes all readers of the payload, which is a string, share its decoded form.
func (e *Evaluator) sharePayload() {
	e.holder.kind, e.holder.document, e.payload.c = String, &e.document, &e.holder
}

// reserve returns an empty list with room for n members.
func (e *Evaluator) reserve(n int) []Member {
	used := len(e.members)
	if used+n > cap(e.members) { // earlier rows still refer to the old buffer
		e.members, used = make([]Member, 0, max(n, min(2*cap(e.members), maxKept), 16)), 0
	}
	e.members = e.members[:used+n]
	return e.members[used : used : used+n]
}

// selectColumns evaluates a column list. It also returns the value of the last column.
func (e *Evaluator) selectColumns(columns []column) (row []Member, last Value) {
	e.earlier = e.reserve(len(columns))
	for i := range columns {
		if c := &columns[i]; c.value == nil {
			e.earlier = e.addAll(e.earlier)
		} else {
			if last = c.value.eval(e); last.Kind() == Undefined {
				e.missed |= c.bit
			} else {
				e.found |= c.bit
			}
			e.earlier = c.target.write(e, e.earlier, last)
		}
	}
	row, e.earlier = e.earlier, nil
	return row, last
}

// addAll adds all fields of the input and the scope to a row.
func (e *Evaluator) addAll(row []Member) []Member {
	names := e.in.Fields(e.s.Dialect)
	row = append(e.reserve(cap(row)+len(names)+len(e.scope)), row...)
	for _, name := range names {
		row = setMember(row, name, e.field(name))
	}
	for _, m := range e.scope {
		if m.Key != payloadField || !e.s.partialPayload {
			row = setMember(row, m.Key, m.Value)
		}
	}
	return row
}

func setMember(members []Member, key string, v Value) []Member {
	if i := findKey(members, key); i >= 0 {
		members[i].Value = v
		return members
	}
	return append(members, Member{key, v})
}

func (e *Evaluator) emit(members []Member) {
	if len(e.containers) == cap(e.containers) { // earlier rows still refer to the old buffer
		e.containers = make([]container, 0, max(min(2*cap(e.containers), maxKept), 4))
	}
	e.containers = append(e.containers, container{kind: Object, members: members, size: sizeOf(members)})
	c := &e.containers[len(e.containers)-1]
	e.spend(c.size)
	e.rows = append(e.rows, Value{c: c})
	if e.Warn != nil {
		warnUndefined(e.Warn, "", members)
	}
}

func warnUndefined(warn func(string), prefix string, members []Member) {
	for _, m := range members {
		if m.Value.Kind() == Undefined {
			warn("the column " + prefix + m.Key + " is undefined")
		} else if m.Value.Kind() == Object {
			warnUndefined(warn, prefix+m.Key+".", m.Value.members())
		}
	}
}

var itemPath = &path{root: itemName}

// forEach emits the rows for the elements of an array. first is the position of the statement's first row.
func (e *Evaluator) forEach(columns []Member, elements Value, first int) {
	s, name := e.s, itemPath
	if last := s.columns[len(s.columns)-1]; last.aliased {
		name = last.target
	}
	scope := slices.Grow(slices.Clone(columns), 1)
	for i := range elements.c.members {
		e.spend(s.cost)
		e.scope = name.write(e, append(scope[:0], columns...), elements.c.at(i))
		if s.incase != nil && !e.meets(s.incase, s.incaseText) {
			continue
		}
		if len(e.rows)-first == MaxRows {
			failf("FOREACH yields more than %d rows", MaxRows)
		}
		if s.do == nil {
			e.spend(starCost)
			e.emit(e.addAll(nil))
		} else {
			row, _ := e.selectColumns(s.do)
			e.emit(row)
		}
	}
}

// expr is a compiled expression.
type expr interface {
	eval(e *Evaluator) Value
}

type constant struct{ Value }

func (c *constant) eval(*Evaluator) Value { return c.Value }

type array struct{ elements []expr }

func (a *array) eval(e *Evaluator) Value {
	members := make([]Member, len(a.elements))
	for i, x := range a.elements {
		members[i].Value = x.eval(e)
	}
	return e.built(Array, members)
}

// built returns a new array or object. It counts the whole size, because a statement could otherwise double a value in
// each column at no cost.
func (e *Evaluator) built(k Kind, members []Member) Value {
	v := newContainer(k, members)
	e.spend(v.c.size)
	return v
}

// logical is AND or OR. Any value other than true counts as false.
type logical struct {
	and         bool
	left, right expr

	leftText, rightText string // as they were written; only for AND
}

func (l *logical) eval(e *Evaluator) Value {
	if l.left.eval(e).Bool() != l.and {
		return BoolValue(!l.and)
	}
	return BoolValue(l.right.eval(e).Bool())
}

type negation struct{ operand expr }

func (n *negation) eval(e *Evaluator) Value {
	v := n.operand.eval(e)
	return BoolValue(v.Kind() == Bool && !v.Bool())
}

// membership is IN.
type membership struct {
	subject    expr
	candidates []expr
}

func (m *membership) eval(e *Evaluator) Value {
	v, found := m.subject.eval(e), false
	for _, x := range m.candidates { // all are evaluated, so that an error does not depend on the subject
		found = e.identical(v, x.eval(e)) || found
	}
	return BoolValue(found)
}

// choice is CASE. subject and otherwise may be nil.
type choice struct {
	subject   expr
	branches  []branch
	otherwise expr
}

type branch struct{ when, then expr }

func (c *choice) eval(e *Evaluator) Value {
	subject := BoolValue(true)
	if c.subject != nil {
		subject = c.subject.eval(e)
	}
	for _, b := range c.branches {
		if e.identical(subject, b.when.eval(e)) {
			return b.then.eval(e)
		}
	}
	if c.otherwise == nil {
		return Value{}
	}
	return c.otherwise.eval(e)
}
