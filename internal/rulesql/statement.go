package rulesql

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Dialect is the major version of EMQX whose language a statement is written in: 3, 4 or 5.
type Dialect int

// The limits of a statement.
const (
	MaxLength  = 64 << 10 // bytes
	MaxDepth   = 64       // levels of parentheses, calls, arrays and CASE; also the steps of a path
	MaxColumns = 1000     // in one list
	MaxRange   = 10000    // elements of all ranges together
)

// Statement is a compiled statement. It is immutable and safe for concurrent use.
type Statement struct {
	Dialect Dialect
	// Sources are the items of the FROM clause as they were written.
	Sources []string
	// Events are the events on which the statement runs. Filters narrows down MessagePublish.
	Events []Event
	// Filters are the topic filters of the messages on which the statement runs. If Events includes MessagePublish and
	// there are no filters, it runs on all messages.
	Filters []string
	// AbsentEvents are the sources that name an event which only EMQX has. The statement has at least one other source.
	AbsentEvents []string
	// Foreach is set for a FOREACH statement.
	Foreach bool
	// UsesJQ is set if the statement calls jq, and so waits for another process.
	UsesJQ bool
	// Schemas has the schemas that the statement names with constants.
	Schemas []SchemaUse
	// Reads has the first name of each path that the statement reads.
	Reads []string
	// UnknownNames has those of Reads that are neither an earlier column nor a field of the statement's events.
	UnknownNames []UnknownName
	// Mistakes describes the expressions that can never work, each with the right spelling.
	Mistakes []string

	fields                []string // by their bit in a FieldSet
	ownNames              []string // see IsOwnName
	columns, do           []column
	where, incase         expr   // nil if absent
	whereText, incaseText string // as they were written
	// partialPayload is set if the columns write to "payload" only by selecting parts of it without an alias. Such
	// columns do not hide the payload from the other clauses.
	partialPayload bool
	cost           int // the work of evaluating each expression once, without the work that depends on the values
}

// An UnknownName never has a value.
type UnknownName struct {
	Name   string
	Quoted bool // it is in double quotes, so it was probably meant as a string
}

// SchemaUse is a schema with the message type that a statement asks of it.
type SchemaUse struct {
	Name, MessageType string
	TypeVaries        bool // the message type is not a constant
}

// column is an item of a column list. A column without a value is "*".
type column struct {
	value   expr
	target  *path
	aliased bool
	bit     FieldSet // 0 unless the value is a plain field
}

// Compile compiles a statement. Its error is a *[SyntaxError].
func Compile(sql string, d Dialect) (s *Statement, err error) {
	switch {
	case d < 3 || d > 5:
		return nil, &SyntaxError{1, 1, fmt.Sprintf("unknown dialect %d: use 3, 4 or 5", d)}
	case len(sql) > MaxLength:
		return nil, &SyntaxError{1, 1, fmt.Sprintf("the statement is longer than %d bytes", MaxLength)}
	case !utf8.ValidString(sql):
		return nil, &SyntaxError{1, 1, "the statement is not valid UTF-8"}
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *SyntaxError:
			s, err = nil, r
		default:
			panic(r)
		}
	}()
	p := &parser{text: sql, s: &Statement{Dialect: d}}
	p.next()
	p.statement()
	return p.s, nil
}

// Matches reports whether the statement runs on an event. topic matters only for MessagePublish.
func (s *Statement) Matches(e Event, topic string) bool {
	if !slices.Contains(s.Events, e) {
		return false
	}
	return e != MessagePublish || len(s.Filters) == 0 || slices.ContainsFunc(s.Filters, func(f string) bool { return matchTopic(topic, f) })
}

func (p *parser) statement() {
	s := p.s
	if s.Foreach = p.accept("FOREACH"); !s.Foreach && !p.accept("SELECT") {
		p.expected("SELECT or FOREACH")
	}
	start := p.token.start
	s.columns = p.columns()
	if s.Foreach {
		if s.columns[len(s.columns)-1].value == nil {
			p.failAt(start, "the last column of FOREACH must be an array, not *")
		}
		if p.accept("DO") {
			s.do = p.columns()
		}
		if p.accept("INCASE") {
			start = p.token.start
			s.incase = p.condition()
			s.incaseText = p.text[start:p.consumed]
		}
	}
	p.require("FROM")
	start = p.token.start
	for p.source(); p.accept(","); {
		p.source()
	}
	if len(s.Events) == 0 {
		p.failAt(start, "the rule would never run, because only EMQX has the event %s", excerpt(s.AbsentEvents[0]))
	}
	if p.accept("WHERE") {
		start = p.token.start
		s.where = p.condition()
		s.whereText = p.text[start:p.consumed]
	}
	p.accept(";")
	if p.token.kind != tokenEnd {
		p.expected("the end of the statement")
	}
	for _, read := range p.reads {
		s.Reads = append(s.Reads, read.text)
		name := UnknownName{read.text, read.kind == tokenQuoted}
		if (name.Quoted || !meansNoValue(name.Name)) && !p.canHaveValue(read) && !slices.Contains(s.UnknownNames, name) {
			s.UnknownNames = append(s.UnknownNames, name)
		}
	}
	for i, alias := range p.aliases {
		if first := slices.Index(s.Reads, alias); first >= 0 && p.reads[first].start > p.aliasStarts[i] && !p.isGiven(alias) {
			s.ownNames = append(s.ownNames, alias)
		}
	}
	s.numberFields()
	s.partialPayload = !slices.ContainsFunc(s.columns, func(c column) bool { return c.aliased && c.target.root == payloadField })
	if s.Dialect == 3 {
		p.checkColumnNames()
		s.narrowTopics()
	}
}

func meansNoValue(name string) bool {
	return strings.EqualFold(name, "null") || strings.EqualFold(name, "undefined")
}

// IsOwnName reports whether a name stands for one of the statement's columns, or for no value. A run may still ask its input for
// such a name, but does not expect a field.
func (s *Statement) IsOwnName(name string) bool {
	return meansNoValue(name) || slices.Contains(s.ownNames, name)
}

func (p *parser) columns() (list []column) {
	for {
		if len(list) == MaxColumns {
			p.failAt(p.token.start, "more than %d columns", MaxColumns)
		}
		p.s.cost += len(list) // a column is compared with the earlier ones
		list = append(list, p.column())
		if !p.accept(",") {
			return list
		}
	}
}

func (p *parser) column() column {
	if p.accept("*") {
		p.s.cost += starCost
		return column{}
	}
	start := p.token.start
	c := column{value: p.expression()}
	text := p.text[start:p.consumed]
	if p.accept("AS") || p.token.kind == tokenWord || p.token.kind == tokenQuoted {
		if p.token.kind != tokenWord && p.token.kind != tokenQuoted && p.token.kind != tokenString {
			p.expected("a name")
		}
		at := p.token.start
		c.target, c.aliased = p.path(p.next()), true
		if slices.ContainsFunc(c.target.steps, step.isSlice) {
			p.failAt(at, "an alias cannot contain a slice")
		}
		p.aliases, p.aliasStarts = append(p.aliases, c.target.root), append(p.aliasStarts, at)
	} else if own, ok := c.value.(*path); ok {
		c.target = &path{root: own.root, steps: slices.DeleteFunc(slices.Clone(own.steps), step.isSlice)}
	} else {
		c.target = &path{root: text}
	}
	return c
}

// checkColumnNames rejects the names that none of the statement's events has, as EMQ X 3.2 does.
func (p *parser) checkColumnNames() {
	for _, read := range p.reads {
		if !p.isKnown(read.text) {
			p.failAt(read.start, "unknown column %s", excerpt(read.text))
		}
	}
}

// isKnown reports whether a name is a column, the element of FOREACH, or a field of one of the statement's events.
func (p *parser) isKnown(name string) bool {
	return p.isGiven(name) || slices.Contains(p.aliases, name)
}

// canHaveValue is isKnown for a name at its place. A column has no value before it is defined, as in "temp AS temp".
func (p *parser) canHaveValue(read token) bool {
	i := slices.Index(p.aliases, read.text)
	return p.isGiven(read.text) || i >= 0 && p.aliasStarts[i] < read.start
}

func (p *parser) isGiven(name string) bool {
	isField := slices.ContainsFunc(p.s.Events, func(e Event) bool { return slices.Contains(e.Fields(p.s.Dialect), name) })
	return isField || p.s.Foreach && name == itemName
}

// narrowTopics takes the topic filter of a dialect 3 statement from its WHERE clause, so that the statement need not run
// on every message.
func (s *Statement) narrowTopics() {
	if slices.ContainsFunc(s.columns, func(c column) bool { return c.aliased && c.target.root == "topic" }) {
		return
	}
	var visit func(x expr)
	visit = func(x expr) {
		switch x := x.(type) {
		case *logical:
			if x.and {
				visit(x.right)
				visit(x.left)
			}
		case *comparison:
			name, isPath := x.left.(*path)
			filter, isConstant := x.right.(*constant)
			if x.op == opMatch && isPath && name.text == "topic" && isConstant && validFilter(filter.Str()) {
				s.Filters = []string{filter.Str()}
			}
		}
	}
	visit(s.where)
}
