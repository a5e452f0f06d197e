package boundary

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// handles lists, by owner, the types that count as that owner. Each stands for it during one operation, or is a part of it.
var handles = map[string][]string{
	"Session":        {"sessionView", "sessionEdit", "recordEdit", "subject", "plan", "pageLoad", "qos2Packet", "restorer", "reader"},
	"filterNode":     {"router", "shareGroup"},
	"router":         {"filterNames", "routeNode"},
	"pager":          {"Backlog", "pageWriter"},
	"sharedMessages": {"pageLoad"},
	"streamTable":    {"Streams", "locator"},
}

const (
	pathOfMessage = "a delivery changes the session's window and the connection's output in one step, on the path of each message"
	notGeneric    = "as methods of a generic type, they would be compiled again in each package that imports the engine"
	allAtOnce     = "a hold has to wait for each of these locks while it keeps the earlier ones"
)

// exceptions lists the functions that use the state of another owner, as "Owner function", each with its reason.
//
// The list may only shrink. Instead of adding to it, add an operation to the owner.
var exceptions = map[string]string{
	"Conn Session.deliver":         pathOfMessage,
	"Conn Session.begin":           pathOfMessage,
	"Conn Session.resend":          pathOfMessage,
	"Conn Session.noteDelivered":   pathOfMessage,
	"delayed Engine.HoldForBackup": allAtOnce,
	"stream Engine.HoldForBackup":  allAtOnce,
	"chain addToChain":             notGeneric,
	"chain setChainOrder":          notGeneric,
	"chain chainSortKey":           notGeneric,
	"Session copyTogether":         "it locks several sessions, which have no order",
	"Session Engine.newSession":    "it is the constructor",
}

// TestLockOwners checks that only the methods of a type take its locks, or use the fields that they guard. A lock guards the
// fields that follow it, up to the next blank line. Atomic values need no lock, so they are not guarded.
func TestLockOwners(t *testing.T) {
	fset, files, _, info := loadEngine(t)
	owners := map[types.Object]string{}
	for _, f := range files {
		for node := range ast.Preorder(f) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				for _, field := range guardedFields(fset, info, spec) {
					owners[field] = spec.Name.Name
				}
			}
		}
	}

	unused := maps.Clone(exceptions)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		for _, d := range files[name].Decls {
			receiver, function := nameOf(info, d)
			for node := range ast.Preorder(d) {
				selector, ok := node.(*ast.SelectorExpr)
				if !ok {
					continue
				}
				field, ok := info.Uses[selector.Sel].(*types.Var)
				if !ok {
					continue
				}
				owner := owners[field.Origin()]
				if owner == "" || owner == receiver || slices.Contains(handles[owner], receiver) {
					continue
				}
				if key := owner + " " + function; exceptions[key] != "" {
					delete(unused, key)
					continue
				}
				t.Errorf("%s: %s uses %s.%s; add an operation to its owner", fset.Position(selector.Pos()), function, owner, field.Name())
			}
		}
	}
	for key := range unused {
		t.Errorf("the exception %q is no longer needed: remove it", key)
	}
}

// guardedFields returns the locks of a struct type, and the fields that they guard.
func guardedFields(fset *token.FileSet, info *types.Info, spec *ast.TypeSpec) (guarded []types.Object) {
	definition, ok := spec.Type.(*ast.StructType)
	if !ok {
		return nil
	}
	isGuarded, lastLine := false, 0
	for _, field := range definition.Fields.List {
		begin := field.Pos()
		if field.Doc != nil {
			begin = field.Doc.Pos()
		}
		followsBlankLine := fset.Position(begin).Line > lastLine+1
		lastLine = fset.Position(field.End()).Line

		fieldType := info.TypeOf(field.Type).String()
		isLock := strings.HasPrefix(fieldType, "sync.") && strings.HasSuffix(fieldType, "Mutex")
		isGuarded = isLock || isGuarded && !followsBlankLine
		if isGuarded && !strings.HasPrefix(fieldType, "sync/atomic.") {
			for _, name := range field.Names {
				guarded = append(guarded, info.Defs[name])
			}
		}
	}
	return guarded
}

// nameOf returns the receiver's type of a declaration, which is "" unless it is a method, and its name in the form Type.method.
func nameOf(info *types.Info, d ast.Decl) (receiver, name string) {
	f, ok := d.(*ast.FuncDecl)
	if !ok {
		return "", "a declaration"
	}
	if f.Recv == nil {
		return "", f.Name.Name
	}
	typ := info.TypeOf(f.Recv.List[0].Type)
	if pointer, ok := typ.(*types.Pointer); ok {
		typ = pointer.Elem()
	}
	receiver = types.Unalias(typ).(*types.Named).Obj().Name()
	return receiver, receiver + "." + f.Name.Name
}
