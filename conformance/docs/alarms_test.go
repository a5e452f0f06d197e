package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// raisedAlarms returns the name of every alarm in the source. The name is the part of an ID before its first dot, which
// is also the label of the metric lacewing_alarms.
func raisedAlarms(t *testing.T) (names []string) {
	packages, positions := map[string]source{}, token.NewFileSet()
	walk(t, ".go", func(file string) {
		top, _, _ := strings.Cut(filepath.ToSlash(file), "/")
		if strings.HasSuffix(file, "_test.go") || !slices.Contains([]string{"cluster", "engine", "impl", "node", "plugins"}, top) {
			return
		}
		f, err := parser.ParseFile(positions, file, nil, parser.SkipObjectResolution)
		testkit.Must(t, err)
		packages[filepath.Dir(file)] = slices.AppendSeq(packages[filepath.Dir(file)], ast.Preorder(f))
	})
	for dir, s := range packages {
		for _, literal := range nodes[*ast.CompositeLit](s) {
			if literal.Type == nil {
				continue
			}
			if kind := types.ExprString(literal.Type); kind != "engine.Alarm" && (kind != "Alarm" || dir != "engine") {
				continue
			}
			for _, id := range fieldValues(slices.Collect(ast.Preorder(literal)), "ID") {
				found := s.prefixes(id, 0)
				if len(found) == 0 {
					t.Errorf("%s: cannot tell the alarm's name: begin its ID with a string constant", positions.Position(id.Pos()))
				}
				for _, prefix := range found {
					name, _, _ := strings.Cut(prefix, ".")
					names = append(names, name)
				}
			}
		}
	}
	return names
}

// source holds all syntax nodes of a package.
type source []ast.Node

func nodes[T ast.Node](s source) (found []T) {
	for _, n := range s {
		if n, ok := n.(T); ok {
			found = append(found, n)
		}
	}
	return found
}

// fieldValues returns the values that struct literals give to the fields with a name.
func fieldValues(s source, name string) (values []ast.Expr) {
	for _, field := range nodes[*ast.KeyValueExpr](s) {
		if types.ExprString(field.Key) == name {
			values = append(values, field.Value)
		}
	}
	return values
}

// firstColumn returns the first value of each row in the tables of anonymous structs whose first field has a name.
func (s source) firstColumn(name string) (values []ast.Expr) {
	for _, table := range nodes[*ast.CompositeLit](s) {
		if table.Type != nil && strings.HasPrefix(types.ExprString(table.Type), "[]struct{"+name+",") {
			for _, row := range table.Elts {
				values = append(values, row.(*ast.CompositeLit).Elts[0])
			}
		}
	}
	return values
}

func calledName(call *ast.CallExpr) string {
	name := types.ExprString(call.Fun)
	return name[strings.LastIndexByte(name, '.')+1:]
}

// prefixes returns the string literals with which an expression can begin. It follows names within the package.
func (s source) prefixes(e ast.Expr, depth int) (found []string) {
	if depth > 10 { // the names form a cycle
		return nil
	}
	var origins []ast.Expr
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil && text != "" {
			return []string{text}
		}
	case *ast.BinaryExpr:
		if found = s.prefixes(e.X, depth+1); len(found) == 0 { // a variable part, as in kind + "_conflict"
			for _, rest := range s.prefixes(e.Y, depth+1) {
				found = append(found, "KIND"+rest)
			}
		}
	case *ast.SelectorExpr:
		origins = append(fieldValues(s, e.Sel.Name), s.firstColumn(e.Sel.Name)...)
	case *ast.Ident:
		origins = s.definitions(e)
	case *ast.CallExpr:
		for _, f := range nodes[*ast.FuncDecl](s) {
			if f.Name.Name == calledName(e) {
				for _, r := range nodes[*ast.ReturnStmt](slices.Collect(ast.Preorder(f))) {
					origins = append(origins, r.Results...)
				}
			}
		}
	}
	for _, origin := range origins {
		found = append(found, s.prefixes(origin, depth+1)...)
	}
	return found
}

// definitions returns the expressions that a constant, a local variable or a parameter gets its value from.
func (s source) definitions(name *ast.Ident) (values []ast.Expr) {
	isName := func(i *ast.Ident) bool { return i.Name == name.Name }
	for _, spec := range nodes[*ast.ValueSpec](s) {
		if i := slices.IndexFunc(spec.Names, isName); i >= 0 && i < len(spec.Values) {
			values = append(values, spec.Values[i])
		}
	}
	for _, f := range nodes[*ast.FuncDecl](s) {
		if name.Pos() < f.Pos() || name.Pos() >= f.End() {
			continue
		}
		for _, a := range nodes[*ast.AssignStmt](slices.Collect(ast.Preorder(f))) {
			for i, left := range a.Lhs {
				if types.ExprString(left) == name.Name && len(a.Lhs) == len(a.Rhs) {
					values = append(values, a.Rhs[i])
				}
			}
		}
		var parameters []*ast.Ident
		for _, field := range f.Type.Params.List {
			parameters = append(parameters, field.Names...)
		}
		for _, call := range nodes[*ast.CallExpr](s) {
			if i := slices.IndexFunc(parameters, isName); i >= 0 && calledName(call) == f.Name.Name && len(call.Args) == len(parameters) {
				values = append(values, call.Args[i])
			}
		}
	}
	return values
}
