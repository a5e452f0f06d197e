// Package gonames lists the exported names of Go packages with their types, one per line. frozen.txt selects those that
// users may rely on. The test fails if such a line of the last release is missing, so they cannot be removed or changed.
package gonames

import (
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// List returns the sorted lines that describe the packages. Paths are shown without the prefix module.
//
// A type of an internal package is described under the name of its public alias. Moving a type there and leaving an
// alias therefore changes no line.
func List(module string, packages []*types.Package) []string {
	l := lister{module: module, aliases: map[*types.TypeName]*types.TypeName{}}
	var exported []types.Object
	for _, p := range packages {
		for _, name := range p.Scope().Names() {
			if o := p.Scope().Lookup(name); o.Exported() {
				exported = append(exported, o)
			}
		}
	}
	for _, o := range exported {
		alias, isType := o.(*types.TypeName)
		if target, isNamed := types.Unalias(o.Type()).(*types.Named); isType && isNamed && isHidden(target.Obj()) && l.aliases[target.Obj()] == nil {
			l.aliases[target.Obj()] = alias
		}
	}
	for _, o := range exported {
		switch name := l.nameOf(o); o := o.(type) {
		case *types.Const:
			l.add(name, "const", o.Type())
		case *types.Var:
			l.add(name, "var", o.Type())
		case *types.Func:
			l.add(name, "func", o.Type())
		case *types.TypeName:
			l.addType(name, o)
		}
	}
	slices.Sort(l.lines)
	return slices.Compact(l.lines)
}

type lister struct {
	module  string
	aliases map[*types.TypeName]*types.TypeName // the public alias of each hidden type that has one
	lines   []string
}

// isHidden reports whether other modules cannot name a type.
func isHidden(t *types.TypeName) bool {
	return t.Pkg() != nil && (!t.Exported() || strings.Contains(t.Pkg().Path()+"/", "/internal/"))
}

// isGenerated reports whether a name follows from an OpenAPI document. A compatible change of the document can add a
// method to such an interface, or a slice to such a struct.
func isGenerated(name string) bool { return strings.HasPrefix(name, "gen/") }

func (l *lister) nameOf(o types.Object) string {
	if o.Pkg() == nil {
		return o.Name()
	}
	return strings.TrimPrefix(o.Pkg().Path(), l.module+"/") + "." + o.Name()
}

func (l *lister) add(name, kind string, t types.Type) {
	line := name + " " + kind + " " + l.format(name, t) // which may add lines
	l.lines = append(l.lines, line)
}

func (l *lister) addType(name string, o *types.TypeName) {
	named, isNamed := types.Unalias(o.Type()).(*types.Named)
	if !isNamed || named.Obj() != o && l.aliases[named.Obj()] != o {
		l.add(name, "alias", o.Type())
		return
	}
	for p := range named.TypeParams().TypeParams() {
		l.add(fmt.Sprintf("%s[T%d]", name, p.Index()), "constraint", p.Constraint())
	}
	l.add(name, "type", named.Underlying())
	if types.Comparable(named) && !isGenerated(name) {
		l.lines = append(l.lines, name+" is comparable")
	}
	for kind, receiver := range map[string]types.Type{"method": named, "pointer method": types.NewPointer(named)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			if m.Obj().Exported() {
				l.add(name+"."+m.Obj().Name(), kind, m.Type())
			}
		}
	}
}

// format returns a type without the names of parameters. The fields of a struct get their own lines, below name.
func (l *lister) format(name string, t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.Named:
		o := t.Obj()
		if alias := l.aliases[o]; alias != nil {
			o = alias
		} else if isHidden(o) {
			return "hidden"
		}
		text := l.nameOf(o)
		for argument := range t.TypeArgs().Types() {
			text += "[" + l.format(name, argument) + "]"
		}
		return text
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Pointer:
		return "*" + l.format(name, t.Elem())
	case *types.Slice:
		return "[]" + l.format(name, t.Elem())
	case *types.Array:
		return "[...]" + l.format(name, t.Elem()) // like the value of a constant, a length may change: engine.Metrics grows
	case *types.Map:
		return "map[" + l.format(name, t.Key()) + "]" + l.format(name, t.Elem())
	case *types.Chan:
		return map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + l.format(name, t.Elem())
	case *types.Signature:
		return l.formatSignature(name, t)
	case *types.Struct:
		l.addFields(name, "field", t)
		return "struct"
	case *types.Interface:
		return l.formatInterface(name, t)
	default:
		return t.String()
	}
}

func (l *lister) formatSignature(name string, s *types.Signature) string {
	list := func(t *types.Tuple) string {
		var all []string
		for v := range t.Variables() {
			all = append(all, l.format(name, v.Type()))
		}
		return strings.Join(all, ", ")
	}
	var text string
	for p := range s.TypeParams().TypeParams() {
		text += "[" + l.format(name, p.Constraint()) + "]"
	}
	text += "(" + list(s.Params())
	if s.Variadic() {
		text += "..."
	}
	return text + ") (" + list(s.Results()) + ")"
}

// formatInterface names all methods, because a new one breaks the interface's implementations.
func (l *lister) formatInterface(name string, t *types.Interface) string {
	if !t.IsMethodSet() {
		return t.String()
	}
	if isGenerated(name) && t.NumMethods() > 0 {
		return "interface"
	}
	var methods []string
	for m := range t.Methods() {
		if !m.Exported() {
			return "interface" // no other package can implement it
		}
		methods = append(methods, m.Name()+l.format(name, m.Type()))
	}
	return "interface{" + strings.Join(methods, "; ") + "}"
}

// addFields adds the exported fields of a struct. Promoted fields differ, because a literal cannot set them.
func (l *lister) addFields(name, kind string, s *types.Struct) {
	for f := range s.Fields() {
		if f.Exported() {
			l.add(name+"."+f.Name(), kind, f.Type())
		} else if embedded, isStruct := f.Type().Underlying().(*types.Struct); isStruct && f.Embedded() {
			l.addFields(name, "promoted field", embedded)
		}
	}
}
