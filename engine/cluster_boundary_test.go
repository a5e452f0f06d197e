package engine

import (
	"go/ast"
	"go/types"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestClusterBoundary checks that the other files use exactly those private names of the clustered half that cluster.go lists.
func TestClusterBoundary(t *testing.T) {
	fset, files, pkg, info := loadEngine(t)
	clustered, listed := readClusterBoundary(t, files["cluster.go"])
	owners, used := ownersOfMembers(pkg), map[string]bool{}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		if clustered[file] {
			continue
		}
		ast.Inspect(files[file], func(n ast.Node) bool {
			id, _ := n.(*ast.Ident)
			o := info.Uses[id]
			if o == nil || o.Pkg() != pkg || !clustered[fset.Position(o.Pos()).Filename] {
				return true
			}
			name := owners[o] + o.Name()
			if o.Exported() && ast.IsExported(name) {
				return true
			}
			if used[name] = true; !listed[name] {
				t.Errorf("%s: %s belongs to the clustered half; use an operation that cluster.go lists", fset.Position(id.Pos()), name)
			}
			return true
		})
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if !used[name] {
			t.Errorf("only the clustered half uses %s: remove it from the list in cluster.go", name)
		}
	}
}

// readClusterBoundary returns the files and the names that the indented comment lines of cluster.go list.
func readClusterBoundary(t *testing.T, f *ast.File) (files, names map[string]bool) {
	files, names = map[string]bool{}, map[string]bool{}
	firstColumn := regexp.MustCompile(`(?m)^\t(.+?)(?:  |$)`)
	for _, line := range firstColumn.FindAllStringSubmatch(f.Comments[0].Text(), -1) {
		for word := range strings.FieldsSeq(strings.ReplaceAll(line[1], ",", "")) {
			if !strings.HasSuffix(word, ".go") {
				names[word] = true
				continue
			}
			matches, _ := filepath.Glob(word)
			if len(matches) == 0 {
				t.Errorf("cluster.go lists %s, which matches no file", word)
			}
			for _, name := range matches {
				files[name] = true
			}
		}
	}
	if len(files) == 0 || len(names) == 0 {
		t.Fatal("the first comment of cluster.go lists no files or no names")
	}
	return files, names
}

// ownersOfMembers maps each field and method to the name of its type, followed by a dot.
func ownersOfMembers(pkg *types.Package) map[types.Object]string {
	owners := map[types.Object]string{}
	for _, name := range pkg.Scope().Names() {
		o, isType := pkg.Scope().Lookup(name).(*types.TypeName)
		if !isType || o.IsAlias() {
			continue
		}
		named := o.Type().(*types.Named)
		for m := range named.Methods() {
			owners[m] = name + "."
		}
		if s, isStruct := named.Underlying().(*types.Struct); isStruct {
			for f := range s.Fields() {
				owners[f] = name + "."
			}
		}
	}
	return owners
}
