package sandbox

import (
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// A jump must close the variables whose scope it leaves, so that closures keep them. The compiler closes too few at a
// break and too many at a goto. So the rewriter puts a mark before each: an assignment to a global, of which it leaves
// no others, whose name is the first register to close. closeAtMarks makes the right instruction of it.

// frame is what the rewriter knows of the function that it is in.
type frame struct {
	base  int    // of its locals among all that are in scope
	loop  int    // registers that are in use outside the innermost loop
	gotos []jump // whose labels are not found yet
}

type jump struct {
	label string
	mark  *ast.IdentExpr
}

func (r *rewriter) registers() int { return len(r.locals) - r.base }

// mark gives what has to stand before s.
func (r *rewriter) mark(s ast.Stmt) []ast.Stmt {
	to, isGoto := s.(*ast.GotoStmt)
	if _, isBreak := s.(*ast.BreakStmt); !isBreak && !isGoto {
		return nil
	}
	mark := at(r.line, &ast.IdentExpr{Value: strconv.Itoa(r.loop)})
	if isGoto {
		r.gotos = append(r.gotos, jump{to.Label, mark})
	}
	return []ast.Stmt{r.set(mark, r.number(0))}
}

// resolve names the marks of the gotos from the first on, by the registers in use at the labels of a block.
func (r *rewriter) resolve(first int, labels map[string]int) {
	open := r.gotos[:first]
	for _, j := range r.gotos[first:] {
		if registers, ok := labels[j.label]; ok {
			j.mark.Value = strconv.Itoa(registers)
		} else {
			open = append(open, j)
		}
	}
	r.gotos = open
}

// enterLoop begins the scope of a loop that keeps some registers for itself.
func (r *rewriter) enterLoop(hidden int) (leave func()) {
	loop, locals := r.loop, len(r.locals)
	r.loop = r.registers()
	r.declare(make([]string, hidden))
	return func() { r.loop, r.locals = loop, r.locals[:locals] }
}

// landing puts an instruction without effect before statements that are jumped back to. Where they begin with a jump,
// as "if false then" does, the compiler would join the two and get the target wrong.
func (r *rewriter) landing(body []ast.Stmt) []ast.Stmt {
	nothing := at(r.line, &ast.DoBlockStmt{Stmts: []ast.Stmt{r.local([]string{"(unused)"})}})
	return append([]ast.Stmt{nothing}, body...)
}

// landingTest does the same for the condition of a while.
func (r *rewriter) landingTest(e ast.Expr) ast.Expr {
	switch e.(type) {
	case *ast.LogicalOpExpr, *ast.UnaryNotOpExpr:
		always := at(r.line, &ast.RelationalOpExpr{Operator: "==", Lhs: r.number(0), Rhs: r.number(0)})
		return at(r.line, &ast.LogicalOpExpr{Operator: "and", Lhs: always, Rhs: e})
	}
	return e
}

func closeAtMarks(p *lua.FunctionProto) {
	const opShift, aShift = 26, 18 // an instruction is 6 bits of operation, 8 of A and 18 of Bx
	for i, code := range p.Code {
		if int(code>>opShift) != lua.OP_SETGLOBAL {
			continue
		}
		first := lua.LVAsNumber(p.Constants[code&(1<<aShift-1)])
		p.Code[i] = uint32(lua.OP_CLOSE)<<opShift | uint32(first)<<aShift
		if int(p.Code[i+1]>>opShift) == lua.OP_CLOSE { // the compiler's own
			p.Code[i+1] = p.Code[i]
		}
	}
}
