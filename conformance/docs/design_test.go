package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// sourceIndex has the names that occur in the Go code of the repository, outside comments.
type sourceIndex struct {
	files       []string
	identifiers map[string]bool
	packages    map[string]bool
	members     map[string]map[string]bool // by the name of a type: its fields and methods
	literals    strings.Builder            // all strings
}

func indexSource(t *testing.T) *sourceIndex {
	x := &sourceIndex{identifiers: map[string]bool{}, packages: map[string]bool{}, members: map[string]map[string]bool{}}
	walk(t, ".go", func(name string) {
		x.files = append(x.files, "/"+filepath.ToSlash(name))
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		testkit.Must(t, err)
		ast.Inspect(file, x.add)
	})
	return x
}

func (x *sourceIndex) add(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.File:
		x.packages[n.Name.Name] = true
	case *ast.Ident:
		x.identifiers[n.Name] = true
	case *ast.BasicLit:
		if n.Kind == token.STRING && len(n.Value) < 500 {
			x.literals.WriteString(n.Value)
		}
	case *ast.FuncDecl:
		if n.Recv != nil {
			x.declare(typeName(n.Recv.List[0].Type), n.Name.Name)
		}
	case *ast.TypeSpec:
		ast.Inspect(n.Type, func(node ast.Node) bool {
			if field, ok := node.(*ast.Field); ok {
				for _, name := range field.Names {
					x.declare(n.Name.Name, name.Name)
				}
				if field.Names == nil {
					x.declare(n.Name.Name, embeds)
				}
			}
			return true
		})
	}
	return true
}

// embeds is among the members of a type that has further ones from an embedded type.
const embeds = "(embedded)"

func (x *sourceIndex) declare(owner, member string) {
	if x.members[owner] == nil {
		x.members[owner] = map[string]bool{}
	}
	x.members[owner][member] = true
}

// typeName returns the name of a receiver's type.
func typeName(receiver ast.Expr) (name string) {
	ast.Inspect(receiver, func(node ast.Node) bool {
		if id, ok := node.(*ast.Ident); ok && name == "" {
			name = id.Name
		}
		return name == ""
	})
	return name
}

var (
	goFile    = regexp.MustCompile(`^[\w/*]+\.go$`)
	goName    = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9]*(\.[A-Za-z][A-Za-z0-9]*)*$`)
	mixedCase = regexp.MustCompile(`[a-z][A-Z]|[A-Z][a-z]*\.[A-Za-z]|[a-z]\.[A-Z][a-z]`)
)

// lacks reports whether the text of a code span looks like a Go file or a Go name, and does not exist.
func (x *sourceIndex) lacks(span string) bool {
	if goFile.MatchString(span) {
		return !slices.ContainsFunc(x.files, func(file string) bool {
			parts := strings.Split(file, "/")
			tail := parts[max(0, len(parts)-1-strings.Count(span, "/")):]
			matches, _ := filepath.Match(span, strings.Join(tail, "/")) // goFile admits only valid patterns
			return matches
		})
	}
	if !goName.MatchString(span) || !mixedCase.MatchString(span) {
		return false
	}
	parts := strings.Split(span, ".")
	isMissing := slices.ContainsFunc(parts, func(part string) bool { return !x.identifiers[part] })
	if members := x.members[parts[0]]; len(parts) == 2 && members != nil && !members[embeds] && !members[parts[1]] {
		isMissing = isMissing || !x.packages[parts[0]]
	}
	return isMissing && !strings.Contains(x.literals.String(), span) // such as a header or a field of JSON
}

// foreignNames belong to Kubernetes and to libraries.
var foreignNames = []string{"preStop", "OrderedReady", "echo.Binder", "SetMx", "NoSync", "pipelineDecode", "CheckQuorum"}

// TestDesignNames checks that the Go files, tests and other Go names in the design pages and contributing.md exist.
func TestDesignNames(t *testing.T) {
	x := indexSource(t)
	pages := 0
	walk(t, ".md", func(file string) {
		dir, _, isNested := strings.Cut(filepath.ToSlash(file), "/")
		isForUsers := !isNested || slices.Contains([]string{"docs", "packaging", "dashboard"}, dir) || strings.Contains(file, "sdk")
		if isForUsers && filepath.Base(file) != "contributing.md" {
			return
		}
		pages++
		for _, span := range readPage(t, file).spans {
			if x.lacks(span) && !slices.Contains(foreignNames, span) {
				t.Errorf("%s: there is no %s", file, span)
			}
		}
	})
	if pages < 40 {
		t.Errorf("found only %d pages; the search is probably broken", pages)
	}
	for _, gone := range []string{"Test" + "ThatIsGone", "gone_*" + "_test.go", "node/" + "conn_takeover.go", "replyWait" + ".open"} {
		if !x.lacks(gone) {
			t.Errorf("the unknown name %s was accepted", gone)
		}
	}
}
