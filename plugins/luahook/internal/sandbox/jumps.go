package sandbox

import (
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// A jump must close the upvalues whose scope it leaves. gopher-lua's compiler closes too few at a break and too many at
// a goto. The rewriter therefore inserts a mark before each jump: an assignment to a global whose name is the number of
// the first register to close. Rewritten code has no other assignments to globals. closeAtMarks then replaces each mark
// with the correct instruction.

// frame is the rewriter's state for the current function.
type frame struct {
	base  int    // index of the function's first local among all locals in scope
	loop  int    // number of registers in use outside the innermost loop
	gotos []jump // gotos whose labels have not been seen yet
}

type jump struct {
	label string
	mark  *ast.IdentExpr
}

func (r *rewriter) registers() int { return len(r.locals) - r.base }

// mark returns the mark to insert before s, if s is a jump.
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

// resolve completes the marks of r.gotos[first:] that jump to one of a block's labels. labels maps each label to the
// number of registers in use there.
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

// enterLoop opens the scope of a loop that reserves hidden registers for itself.
func (r *rewriter) enterLoop(hidden int) (leave func()) {
	loop, locals := r.loop, len(r.locals)
	r.loop = r.registers()
	r.declare(make([]string, hidden))
	return func() { r.loop, r.locals = loop, r.locals[:locals] }
}

// landing inserts a no-op before statements that are the target of a backward jump. If they begin with a jump, as "if
// false then" does, the compiler would merge the two jumps and compute the wrong target.
func (r *rewriter) landing(body []ast.Stmt) []ast.Stmt {
	nothing := at(r.line, &ast.DoBlockStmt{Stmts: []ast.Stmt{r.local([]string{"(unused)"})}})
	return append([]ast.Stmt{nothing}, body...)
}

// landingTest does the same for the condition of a while loop.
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
		if int(p.Code[i+1]>>opShift) == lua.OP_CLOSE { // the compiler's own CLOSE instruction
			p.Code[i+1] = p.Code[i]
		}
	}
}
