package sandbox

import (
	"fmt"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

const (
	maxNesting = 1000     // maximum depth of statements and expressions, because the compiler is recursive
	maxWritten = 511 * 50 // maximum number of values in a table constructor; the compiler drops any more
)

// rewriter replaces each operation that allocates memory or modifies a table with a call of an operator, which charges
// the budget and records the change. Globals become fields of _ENV, so a script cannot reach the operators by name.
type rewriter struct {
	frame
	locals []string // the locals in scope, one per register
	depth  int
	line   int // the line number for new nodes
}

// refusal is the panic value with which the rewriter rejects a script.
type refusal struct {
	line int
	why  string
}

func (r *rewriter) enter(n ast.PositionHolder) (leave func()) {
	outer := r.line
	if n.Line() > 0 {
		r.line = n.Line()
	}
	if r.depth++; r.depth > maxNesting {
		panic(refusal{r.line, "nested too deeply"})
	}
	return func() { r.depth, r.line = r.depth-1, outer }
}

// localName renames a variable called arg, so that it does not collide with the one that the compiler declares in each
// variadic function.
func localName(name string) string {
	if name == "arg" {
		return "(arg)"
	}
	return name
}

func (r *rewriter) declare(names []string) {
	for i, name := range names {
		names[i] = localName(name)
	}
	r.locals = append(r.locals, names...)
}

// block rewrites statements in a new scope that declares names.
func (r *rewriter) block(body []ast.Stmt, names ...string) []ast.Stmt {
	outer := len(r.locals)
	r.declare(names)
	body = r.statements(body)
	r.locals = r.locals[:outer]
	return body
}

func (r *rewriter) statements(body []ast.Stmt) (out []ast.Stmt) {
	labels, gotos, labelled := map[string]int{}, len(r.gotos), false
	for _, s := range body {
		leave := r.enter(s)
		if label, ok := s.(*ast.LabelStmt); ok {
			labels[label.Name], labelled = r.registers(), true
		} else if labelled {
			out, labelled = append(out, r.landing(nil)...), false
		}
		out = append(out, r.mark(s)...)
		// The parser distinguishes "local function f" from "local f = function" only by setting the last line.
		if f, ok := s.(*ast.LocalAssignStmt); ok && f.LastLine() != 0 {
			r.declare(f.Names)
			out = append(out, r.local(f.Names, at(r.line, &ast.FalseExpr{})))
			s = &ast.AssignStmt{Lhs: []ast.Expr{r.name(f.Names[0])}, Rhs: f.Exprs}
		}
		out = append(out, r.statement(s))
		leave()
	}
	r.resolve(gotos, labels)
	return out
}

func (r *rewriter) statement(s ast.Stmt) ast.Stmt {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return r.assign(r.list(s.Lhs), r.list(s.Rhs))
	case *ast.LocalAssignStmt:
		r.list(s.Exprs)
		r.declare(s.Names)
	case *ast.FuncCallStmt:
		s.Expr = r.expr(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = r.block(s.Stmts)
	case *ast.WhileStmt:
		defer r.enterLoop(0)()
		s.Condition, s.Stmts = r.landingTest(r.expr(s.Condition)), r.landing(r.block(s.Stmts))
	case *ast.RepeatStmt:
		defer r.enterLoop(0)()
		s.Stmts, s.Condition = r.landing(r.statements(s.Stmts)), r.expr(s.Condition)
	case *ast.IfStmt:
		s.Condition, s.Then, s.Else = r.expr(s.Condition), r.block(s.Then), r.block(s.Else)
	case *ast.NumberForStmt:
		defer r.enterLoop(3)()
		s.Init, s.Limit, s.Step = r.bound(s.Init), r.bound(s.Limit), r.bound(s.Step)
		s.Name, s.Stmts = localName(s.Name), r.landing(r.block(s.Stmts, s.Name))
	case *ast.GenericForStmt:
		defer r.enterLoop(3)()
		for len(s.Names) < 3 { // the compiler initializes only as many of the three control values as there are names
			s.Names = append(s.Names, "(unused)")
		}
		s.Exprs, s.Stmts = r.list(s.Exprs), r.landing(r.block(s.Stmts, s.Names...))
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			target = r.field(s.Name.Receiver, s.Name.Method)
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		return r.set(r.expr(target), r.expr(s.Func))
	case *ast.ReturnStmt:
		r.list(s.Exprs)
	}
	return s
}

// bound rewrites a bound of a numeric for loop, which may be a string.
func (r *rewriter) bound(e ast.Expr) ast.Expr {
	if e == nil {
		return nil
	}
	return at(r.line, &ast.ArithmeticOpExpr{Operator: "+", Lhs: r.expr(e), Rhs: r.number(0)})
}

// assign evaluates all values before it assigns any. The compiler would evaluate them directly into the variables,
// which breaks a, b = b, a.
func (r *rewriter) assign(targets, values []ast.Expr) ast.Stmt {
	if len(targets) == 1 && len(values) == 1 {
		_, isField := targets[0].(*ast.AttrGetExpr)
		if _, isSum := values[0].(*ast.ArithmeticOpExpr); isField || isSum {
			return r.set(targets[0], values[0])
		}
	}
	var body []ast.Stmt
	var names []string
	for i, target := range targets {
		names = append(names, fmt.Sprintf("(value %d)", i))
		if f, ok := target.(*ast.AttrGetExpr); ok {
			table, key := fmt.Sprintf("(table %d)", i), fmt.Sprintf("(key %d)", i)
			body = append(body, r.local([]string{table, key}, f.Object, f.Key))
			f.Object, f.Key = r.name(table), r.name(key)
		}
	}
	body = append(body, r.local(names, values...))
	for i, target := range slices.Backward(targets) {
		body = append(body, r.set(target, r.name(names[i])))
	}
	return at(r.line, &ast.DoBlockStmt{Stmts: body})
}

func (r *rewriter) set(target, value ast.Expr) ast.Stmt {
	if f, ok := target.(*ast.AttrGetExpr); ok {
		return at(r.line, &ast.FuncCallStmt{Expr: r.call(opSet, f.Object, f.Key, single(value))})
	}
	return at(r.line, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{value}})
}

func (r *rewriter) list(list []ast.Expr) []ast.Expr {
	for i, e := range list {
		list[i] = r.expr(e)
	}
	return list
}

func (r *rewriter) expr(e ast.Expr) ast.Expr {
	if e == nil {
		return nil
	}
	defer r.enter(e)()
	switch e := e.(type) {
	case *ast.IdentExpr:
		if !slices.Contains(r.locals, localName(e.Value)) {
			return r.field(r.name("_ENV"), e.Value)
		}
		e.Value = localName(e.Value)
	case *ast.NumberExpr: // the compiler would read 0010 as octal and reject 1e999
		n, ok := parseNumber(e.Value)
		if !ok {
			panic(refusal{r.line, fmt.Sprintf("malformed number near %.40q", e.Value)})
		}
		e.Value = strconv.FormatFloat(n, 'e', -1, 64)
	case *ast.AttrGetExpr:
		e.Object, e.Key = r.expr(e.Object), r.expr(e.Key)
	case *ast.FuncCallExpr:
		e.Func, e.Receiver, e.Args = r.expr(e.Func), r.expr(e.Receiver), r.list(e.Args)
	case *ast.LogicalOpExpr:
		e.Lhs, e.Rhs = r.expr(e.Lhs), r.expr(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs, e.Rhs = r.expr(e.Lhs), r.expr(e.Rhs)
	case *ast.ArithmeticOpExpr:
		e.Lhs, e.Rhs = r.expr(e.Lhs), r.expr(e.Rhs)
	case *ast.UnaryMinusOpExpr:
		e.Expr = r.expr(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = r.expr(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = r.expr(e.Expr)
	case *ast.StringConcatOpExpr:
		var parts []ast.Expr
		var last ast.Expr
		for more := true; more; e, more = last.(*ast.StringConcatOpExpr) {
			parts, last = append(parts, r.expr(e.Lhs)), e.Rhs
		}
		return r.call(opConcat, append(parts, single(r.expr(last)))...)
	case *ast.TableExpr:
		return r.table(e)
	case *ast.FunctionExpr:
		return r.call(opFunction, r.function(e))
	}
	return e
}

func (r *rewriter) function(f *ast.FunctionExpr) ast.Expr {
	outer := r.frame
	r.frame = frame{base: len(r.locals)}
	if f.ParList.HasVargs && lua.CompatVarArg {
		r.base-- // the compiler's implicit arg also occupies a register
	}
	f.Stmts = r.block(f.Stmts, f.ParList.Names...)
	r.frame = outer
	return f
}

// table rewrites a table constructor. The compiler builds pure lists and pure records, whose size is known. Other
// tables are built by opBuild from a flat list of keys and values.
func (r *rewriter) table(t *ast.TableExpr) ast.Expr {
	var rest []ast.Expr
	if n := len(t.Fields) - 1; n >= 0 && t.Fields[n].Key == nil && many(t.Fields[n].Value) {
		rest, t.Fields = []ast.Expr{r.expr(t.Fields[n].Value)}, t.Fields[:n]
	}
	var flat []*ast.Field
	listed, named := 0, 0
	for _, f := range t.Fields {
		f.Key, f.Value = r.expr(f.Key), single(r.expr(f.Value))
		key := f.Key
		switch key.(type) {
		case nil:
			listed++
			key = r.number(listed)
		case *ast.StringExpr:
			named++
		}
		flat = append(flat, &ast.Field{Value: key}, &ast.Field{Value: f.Value})
	}
	n := len(t.Fields)
	switch plain := rest == nil && max(listed, named) == n; {
	case listed > maxWritten || !plain && len(flat) > maxWritten:
		panic(refusal{r.line, "too many values in a table constructor"})
	case plain && n == 0:
		return r.call(opBuild)
	case plain:
		return r.call(opTable, t, r.number(tableSize+listed*slotSize+named*fieldSize))
	}
	t.Fields = flat
	return r.call(opBuild, append([]ast.Expr{t, r.number(n), r.number(listed)}, rest...)...)
}

// many reports whether e expands to multiple values at the end of a list.
func many(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// single truncates e to one value, as parentheses do.
func single(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
	return e
}

func (r *rewriter) call(operator string, args ...ast.Expr) ast.Expr {
	return at(r.line, &ast.FuncCallExpr{Func: r.name(operator), Args: args})
}

func (r *rewriter) local(names []string, values ...ast.Expr) ast.Stmt {
	return at(r.line, &ast.LocalAssignStmt{Names: names, Exprs: values})
}

func (r *rewriter) field(of ast.Expr, name string) ast.Expr {
	return at(r.line, &ast.AttrGetExpr{Object: of, Key: at(r.line, &ast.StringExpr{Value: name})})
}

func (r *rewriter) name(name string) ast.Expr { return at(r.line, &ast.IdentExpr{Value: name}) }

func (r *rewriter) number(n int) ast.Expr { return at(r.line, &ast.NumberExpr{Value: strconv.Itoa(n)}) }

func at[N ast.PositionHolder](line int, n N) N {
	n.SetLine(line)
	n.SetLastLine(line)
	return n
}
