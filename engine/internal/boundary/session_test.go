// Package boundary checks which source files of the engine use the lock of a session. It is a package of its own, so that
// the engine's tests need not link Go's type checker.
package boundary

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sessionAccess is what a file does with a session.
type sessionAccess uint8

const (
	usesState         sessionAccess = 1 << iota // it uses what Session.mu guards, or a method that needs that lock
	takesLock                                   // it uses Session.mu
	changesDeliveries                           // it adds to or removes from a queue or a window
)

// insideSession lists the files inside the boundary of a session. All others use the handles of session_handles.go.
//
// The list may only shrink. Instead of adding to it, add an operation to a handle.
var insideSession = map[string]sessionAccess{
	"session.go":           usesState | takesLock | changesDeliveries,
	"session_handles.go":   usesState | takesLock,
	"session_acks.go":      usesState | takesLock | changesDeliveries,
	"session_append.go":    usesState,
	"session_cluster.go":   usesState | takesLock | changesDeliveries,
	"session_deliver.go":   usesState | takesLock | changesDeliveries,
	"session_kind.go":      usesState,
	"session_limits.go":    usesState | changesDeliveries,
	"session_space.go":     usesState | takesLock,
	"session_subscribe.go": usesState | takesLock,
	"session_open.go":      usesState | takesLock,
	"session_table.go":     usesState | takesLock,
	"session_take.go":      usesState | takesLock | changesDeliveries,
	"session_will.go":      usesState | takesLock,
	"session_will_held.go": usesState,

	// Persistence.
	"durable.go":         usesState | takesLock,
	"durable_restore.go": usesState | changesDeliveries,
	"durable_rewrite.go": usesState,

	// The pager.
	"pager.go":     usesState,
	"page_in.go":   usesState | takesLock | changesDeliveries,
	"page_loan.go": usesState | takesLock,
	"page_out.go":  usesState | takesLock | changesDeliveries,
	"page_tidy.go": usesState | takesLock,

	// What fills a queue as its consumer makes room: retained messages, the backlog of a share group, and a replay.
	"retain_feed.go":   usesState | takesLock,
	"share_balance.go": usesState | takesLock | changesDeliveries,
	"stream_reader.go": usesState | takesLock,
}

// deliveryChanges are the methods in package queue that add or remove deliveries or pages.
var deliveryChanges = map[string][]string{
	"Queue":  {"Push", "Pop", "PopOf", "TakeOf", "Evict", "Remove", "PushPage", "PushLoaded", "SkipEntries", "RemovePages", "Replace"},
	"Lane":   {"Lift"},
	"Window": {"Push", "PushNumbered", "Free"},
}

func TestSessionBoundary(t *testing.T) {
	fset, files, pkg, info := loadEngine(t)
	protected := protectedNames(t, files, pkg, info)
	found := map[string]sessionAccess{}
	for name, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			var access sessionAccess
			var what string
			switch n := n.(type) {
			case *ast.Ident:
				access, what = protected[info.Uses[n]], n.Name
			case *ast.CompositeLit:
				what = types.TypeString(info.TypeOf(n), types.RelativeTo(pkg))
				if what == "Session" && name != "session_kind.go" {
					t.Errorf("%s: a Session is created without newSession", fset.Position(n.Pos()))
				} else if what == "sessionView" || what == "sessionEdit" || what == "recordEdit" {
					access = usesState
				}
			}
			if access&^insideSession[name] != 0 {
				t.Errorf("%s: %s is inside the session's boundary; use Session.view, edit or update", fset.Position(n.Pos()), what)
			}
			found[name] |= access
			return true
		})
	}
	for _, name := range slices.Sorted(maps.Keys(insideSession)) {
		if unused := insideSession[name] &^ found[name]; unused != 0 {
			t.Errorf("%s no longer needs the access %03b: remove it from insideSession", name, unused)
		}
	}
}

// protectedNames returns the fields and functions that only the files inside the boundary may use.
func protectedNames(t *testing.T, files map[string]*ast.File, pkg *types.Package, info *types.Info) map[types.Object]sessionAccess {
	member := func(pkg *types.Package, typeName, name string) types.Object {
		o, _, _ := types.LookupFieldOrMethod(pkg.Scope().Lookup(typeName).Type(), true, pkg, name)
		if o == nil {
			t.Fatalf("%s.%s does not exist", typeName, name)
		}
		return o
	}
	fields := func(typeName string) []*types.Var {
		return slices.Collect(pkg.Scope().Lookup(typeName).Type().Underlying().(*types.Struct).Fields())
	}
	names := map[types.Object]sessionAccess{member(pkg, "arrival", "heldBack"): usesState, member(pkg, "sessionView", "session"): usesState}
	lock, nextLock := member(pkg, "Session", "mu"), member(pkg, "Session", "subMu")
	for _, f := range fields("Session") {
		if f.Pos() > lock.Pos() && f.Pos() < nextLock.Pos() {
			names[f] = usesState
		}
	}
	names[lock] = takesLock
	for _, f := range fields("persistedState") {
		if f.Name() != "number" { // that is immutable
			names[f] = usesState
		}
	}
	needsLock := regexp.MustCompile(`\bs\.mu(\s+and\s+\S+)?\s+(is|are)\s+held`)
	for name, f := range files {
		for _, d := range f.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && insideSession[name] != 0 && needsLock.MatchString(d.Doc.Text()) {
				names[info.Defs[d.Name]] = usesState
			}
		}
	}
	queuePackage := types.Unalias(pkg.Scope().Lookup("slot").Type()).(*types.Named).Obj().Pkg()
	for typeName, methods := range deliveryChanges {
		for _, name := range methods {
			names[member(queuePackage, typeName, name)] = changesDeliveries
		}
	}
	return names
}

// loadEngine parses the engine without its tests, and resolves its names.
func loadEngine(t *testing.T) (*token.FileSet, map[string]*ast.File, *types.Package, *types.Info) {
	dir, err := build.ImportDir("../..", 0)
	if err != nil {
		t.Fatal(err)
	}
	fset, files := token.NewFileSet(), map[string]*ast.File{}
	for _, name := range dir.GoFiles {
		if files[name], err = parser.ParseFile(fset, filepath.Join(dir.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
			t.Fatal(err)
		}
	}
	list, err := exec.Command("go", append([]string{"list", "-export", "-f", "{{.ImportPath}}={{.Export}}"}, dir.Imports...)...).Output()
	if err != nil {
		t.Fatalf("list the imports: %v", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(list)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "=")
		exports[path] = file
	}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}, Types: map[ast.Expr]types.TypeAndValue{}}
	pkg, err := config.Check("engine", fset, slices.Collect(maps.Values(files)), info)
	if err != nil {
		t.Fatal(err)
	}
	return fset, files, pkg, info
}
