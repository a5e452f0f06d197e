package rulesql

import (
	"strconv"
)

// parser builds a Statement by recursive descent.
type parser struct {
	lexer
	s           *Statement
	depth       int
	ranged      int  // elements of the ranges so far
	inCondition bool // in dialect 3, double quotes make a string here

	reads       []token  // the first name of each path that is read
	aliases     []string // the first name of each alias
	aliasStarts []int    // their positions in the text
}

// condition parses the expression of WHERE, INCASE or WHEN.
func (p *parser) condition() expr {
	was := p.inCondition
	p.inCondition = true
	defer func() { p.inCondition = was }()
	return p.expression()
}

// nest counts a level of nesting until the returned function is called.
func (p *parser) nest() (leave func()) {
	if p.depth++; p.depth > MaxDepth {
		p.failAt(p.token.start, "the expression is nested more than %d levels deep", MaxDepth)
	}
	return func() { p.depth-- }
}

func (p *parser) expression() expr {
	defer p.nest()()
	x := p.conjunction()
	for p.accept("OR") {
		x = &logical{left: x, right: p.conjunction()}
	}
	return x
}

func (p *parser) conjunction() expr {
	start := p.token.start
	x := p.negation()
	for end := p.consumed; p.accept("AND"); end = p.consumed {
		next := p.token.start
		right := p.negation()
		x = &logical{and: true, left: x, right: right, leftText: p.text[start:end], rightText: p.text[next:p.consumed]}
	}
	return x
}

func (p *parser) negation() expr {
	if !p.accept("NOT") {
		return p.comparison()
	}
	defer p.nest()()
	return &negation{p.negation()}
}

var comparisons = map[string]operator{
	"=": opEqual, "!=": opUnequal, "<>": opUnequal, "<": opLess, "<=": opLessOrEqual, ">": opGreater, ">=": opGreaterOrEqual, "=~": opMatch,
}

func (p *parser) comparison() expr {
	start := p.token.start
	x := p.sum()
	if op, ok := comparisons[p.token.text]; ok && p.token.kind == tokenSymbol {
		p.next()
		right := p.sum()
		c := &comparison{op: op, left: x, right: right, text: p.text[start:p.consumed]}
		p.checkNull(c)
		return c
	}
	if !p.is("IN") && !p.is("NOT") {
		return x
	}
	negated := p.accept("NOT")
	p.require("IN")
	p.require("(")
	x = &membership{x, p.list(")")}
	if negated {
		x = &negation{x}
	}
	return x
}

func (p *parser) sum() expr {
	x := p.product()
	for p.is("+") || p.is("-") {
		x = p.binary(x, p.product)
	}
	return x
}

func (p *parser) product() expr {
	x := p.signed()
	for p.is("*") || p.is("/") || p.token.kind == tokenWord && (p.token.text == "div" || p.token.text == "mod") {
		x = p.binary(x, p.signed)
	}
	return x
}

// binary parses an arithmetic operator and its right operand.
func (p *parser) binary(left expr, operand func() expr) expr {
	name := p.next().text
	return &call{name: name, f: operators[name], args: []expr{left, operand()}}
}

func (p *parser) signed() expr {
	p.s.cost += nodeCost
	if !p.is("-") && !p.is("+") {
		return p.primary()
	}
	sign := p.next().text
	if p.token.kind == tokenInt || p.token.kind == tokenFloat {
		return p.number(sign)
	}
	defer p.nest()()
	return &call{name: sign, f: signs[sign], args: []expr{p.signed()}}
}

func (p *parser) number(sign string) *constant {
	t := p.next()
	if t.kind == tokenFloat {
		f, err := strconv.ParseFloat(sign+t.text, 64)
		if err != nil {
			p.failAt(t.start, "the number is too large")
		}
		return &constant{FloatValue(f)}
	}
	i, err := strconv.ParseInt(sign+t.text, 10, 64)
	if err != nil {
		p.failAt(t.start, "the integer does not fit in 64 bits")
	}
	return &constant{IntValue(i)}
}

func (p *parser) primary() expr {
	switch kind := p.token.kind; {
	case kind == tokenInt || kind == tokenFloat:
		return p.number("")
	case kind == tokenString || kind == tokenQuoted && p.inCondition && p.s.Dialect == 3:
		return &constant{StringValue(p.next().text)}
	case kind == tokenWord || kind == tokenQuoted:
		name := p.next()
		if kind == tokenWord && p.accept("(") {
			return p.call(name)
		}
		p.reads = append(p.reads, name)
		x := p.path(name)
		p.checkIndexes(x)
		return x
	case p.is("TRUE") || p.is("FALSE"):
		return &constant{BoolValue(p.next().text == "TRUE")}
	case p.accept("("):
		x := p.expression()
		p.require(")")
		return x
	case p.accept("["):
		return p.array()
	case p.accept("CASE"):
		return p.choice()
	}
	p.expected("an expression")
	return nil
}

// list parses expressions up to and including the closing symbol.
func (p *parser) list(closer string) (items []expr) {
	if p.accept(closer) {
		return nil
	}
	return p.listAfter(p.expression(), closer)
}

func (p *parser) listAfter(first expr, closer string) []expr {
	items := []expr{first}
	for p.accept(",") {
		items = append(items, p.expression())
	}
	p.require(closer)
	return items
}

func (p *parser) array() expr {
	if p.accept("]") {
		return &array{}
	}
	start := p.token.start
	first := p.expression()
	if !p.is("..") {
		return &array{p.listAfter(first, "]")}
	}
	from, to := p.bounds(first, start)
	if to < from && to != from-1 {
		p.failAt(start, "the range ends before it starts")
	}
	if to >= from && uint64(to-from) >= uint64(MaxRange-p.ranged) {
		p.failAt(start, "the ranges of a statement may have at most %d elements", MaxRange)
	}
	elements := make([]Value, to-from+1)
	for i := range elements {
		elements[i] = IntValue(from + int64(i))
	}
	p.ranged += len(elements)
	return &constant{ArrayValue(elements...)}
}

// bounds parses the rest of a range or a slice whose first expression begins at start.
func (p *parser) bounds(first expr, start int) (from, to int64) {
	p.require("..")
	a, _ := first.(*constant)
	b, _ := p.expression().(*constant)
	if a == nil || b == nil || a.Kind() != Int || b.Kind() != Int {
		p.failAt(start, "both ends of a range must be integer literals")
	}
	p.require("]")
	return a.Int(), b.Int()
}

func (p *parser) choice() expr {
	c := &choice{}
	if !p.is("WHEN") {
		c.subject = p.expression()
	}
	for p.require("WHEN"); ; {
		when := p.condition()
		p.require("THEN")
		c.branches = append(c.branches, branch{when, p.expression()})
		if !p.accept("WHEN") {
			break
		}
	}
	if p.accept("ELSE") {
		c.otherwise = p.expression()
	}
	p.require("END")
	return c
}

func (p *parser) call(name token) expr {
	f := functions[name.text]
	if f == nil {
		p.failAt(name.start, "unknown function %s", excerpt(name.text))
	}
	c := &call{name: name.text, f: f, args: p.list(")")}
	if n := len(c.args); n < f.least || n > f.most {
		p.failAt(name.start, "%s takes %s, not %d", name.text, f.describeArity(), n)
	}
	p.checkPosition(c, p.text[name.start:p.consumed])
	p.s.UsesJQ = p.s.UsesJQ || name.text == "jq"
	if name.text == "schema_decode" || name.text == "schema_check" {
		p.s.addSchemaUse(c.args)
	}
	if f.prepare != nil {
		var err error
		if c.prepared, err = f.prepare(c.args); err != nil {
			p.failAt(name.start, "%s: %v", name.text, err)
		}
	}
	return c
}

// path parses the steps that follow the first name of a path.
func (p *parser) path(root token) *path {
	x := &path{root: root.text}
	for p.is(".") || p.is("[") {
		p.s.cost += nodeCost
		if len(x.steps) == MaxDepth {
			p.failAt(p.token.start, "the path has more than %d steps", MaxDepth)
		}
		if p.next().text == "[" {
			x.steps = append(x.steps, p.index(x.root == payloadField))
			continue
		}
		if k := p.token.kind; k != tokenWord && k != tokenQuoted && k != tokenString {
			p.expected("the name of a field")
		}
		x.steps = append(x.steps, step{key: p.next().text})
	}
	x.text = p.text[root.start:p.consumed]
	return x
}

// index parses an index or a slice after its opening bracket.
func (p *parser) index(inPayload bool) step {
	start, negative, reads := p.token.start, p.is("-"), len(p.reads)
	x := p.expression()
	if p.is("..") {
		from, to := p.bounds(x, start)
		return step{slice: &[2]int64{from, to}}
	}
	p.require("]")
	if name, ok := x.(*path); ok && inPayload && name.root != payloadField {
		name.root, name.steps = payloadField, append([]step{{key: name.root}}, name.steps...)
		p.reads = p.reads[:reads]
	}
	return step{index: x, negative: negative}
}
