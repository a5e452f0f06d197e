package gonames

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"flag"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "record the current names as the released ones")

const (
	module       = "github.com/lacewing-mqtt/lacewing"
	releasedFile = "../released/go-names.txt.gz"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readPatterns(t *testing.T) []string {
	text, err := os.ReadFile("frozen.txt")
	must(t, err)
	return strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(text), ""))
}

// loadPackages reads the compiler's export data for the packages that the patterns name. It is in the build cache once the broker
// has been built.
func loadPackages(t *testing.T, patterns []string) (packages []*types.Package) {
	cmd := exec.Command("go", "list", "-export", "-f", "{{.ImportPath}} {{.Export}}")
	for _, pattern := range patterns {
		dir, _, _ := strings.Cut(pattern, ".")
		cmd.Args = append(cmd.Args, "./"+dir)
	}
	cmd.Dir, cmd.Stderr = "../../..", t.Output()
	out, err := cmd.Output()
	must(t, err)
	files := map[string]string{}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
		p, err := from.Import(path)
		must(t, err)
		packages = append(packages, p)
	}
	return packages
}

// missing returns the released lines that the sorted list current lacks.
func missing(released, current []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		_, found := slices.BinarySearch(current, line)
		return found
	})
}

func TestReleasedNamesStay(t *testing.T) {
	patterns := readPatterns(t)
	current := List(module, loadPackages(t, patterns))
	frozen, err := Select(current, patterns)
	must(t, err)
	checkShownNames(t, frozen)
	if *update {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, err := io.WriteString(w, strings.Join(frozen, "\n")+"\n")
		must(t, err)
		must(t, w.Close())
		must(t, os.WriteFile(releasedFile, compressed.Bytes(), 0o644))
	}
	compressed, err := os.ReadFile(releasedFile)
	must(t, err)
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	must(t, err)
	text, err := io.ReadAll(r)
	must(t, err)
	for _, line := range missing(strings.Split(strings.TrimSpace(string(text)), "\n"), current) {
		t.Errorf("removed or changed: %s", line)
	}
}

// checkShownNames reports the names that the manual, the examples or the plugin template use, and that are not frozen.
func checkShownNames(t *testing.T, frozen []string) {
	dirs := map[string]string{"brokertest": "broker/brokertest", "packet": "engine/packet", "topic": "engine/topic", "v3": "gen/v3"}
	qualified := regexp.MustCompile(`\b(broker|brokertest|config|engine|node|packet|plugins|topic|v3)\.([A-Z]\w*)`)
	for _, pattern := range []string{"docs/guides/*.md", "examples/*/main.go", "plugins/plugintemplate/plugintemplate.go"} {
		files, _ := filepath.Glob("../../../" + pattern) // the pattern is valid
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			must(t, err)
			for _, m := range qualified.FindAllStringSubmatch(string(text), -1) {
				if name := cmp.Or(dirs[m[1]], m[1]) + "." + m[2]; withPrefix(frozen, name+" ") == nil {
					t.Errorf("%s uses %s, which frozen.txt lacks", file, name)
				}
			}
		}
	}
}

func TestSelect(t *testing.T) {
	lines := listSource(t, `
		type Engine struct{}
		func (*Engine) Publish(Message) {}
		func (*Engine) OpenLink(Link) {}
		type Link struct{ Peer string }
		type Message struct{ Topic string }
		func (Message) Size() int { return 0 }
	`, "")
	got, err := Select(lines, []string{"engine.Engine.Pub*"})
	must(t, err)
	want := []string{
		"engine.Engine is comparable", "engine.Engine type struct", "engine.Engine.Publish pointer method (engine.Message) ()",
		"engine.Message is comparable", "engine.Message type struct", "engine.Message.Topic field string",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if _, err := Select(lines, []string{"engine.Engine.Pub"}); err == nil {
		t.Error("got no error for a name that does not exist")
	}
}

// onePackage is an importer that has a single package.
type onePackage struct{ *types.Package }

func (p onePackage) Import(string) (*types.Package, error) { return p.Package, nil }

// listSource lists a package engine that may use an internal package message.
func listSource(t *testing.T, engine, message string) []string {
	var p *types.Package
	for _, source := range [][2]string{
		{"/engine/internal/message", "package message;" + message},
		{"/engine", `package engine; import "message";` + engine},
	} {
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, "", source[1], 0)
		must(t, err)
		config := types.Config{Importer: onePackage{p}, IgnoreFuncBodies: true} // this also allows an unused import
		p, err = config.Check(module+source[0], files, []*ast.File{f}, nil)
		must(t, err)
	}
	return List(module, []*types.Package{p})
}

func TestWhatCountsAsBreaking(t *testing.T) {
	const message = `
		type Message struct { Topic string; Next *Message; size int }
		func (m Message) Clone(deep bool) *Message { return nil }
	`
	const rest = `
		type Store interface { Put(*Message) error }
		func Publish(m *Message, tags ...string) error { return nil }
		const Limit = 1
	`
	released := listSource(t, message+rest, "")
	for _, c := range []struct {
		name, old, new string
		breaking       bool
	}{
		{"nothing changed", "", "", false},
		{"field added", "size int", "size int; QoS byte", false},
		{"private field renamed", "size", "length", false},
		{"parameter renamed", "deep", "all", false},
		{"function added", "const Limit", "func New() {}; const Limit", false},
		{"field removed", "Topic string;", "", true},
		{"field of another type", "Topic string", "Topic []string", true},
		{"no longer comparable", "size int", "size []int", true},
		{"method removed", "Clone", "clone", true},
		{"pointer receiver", "(m Message)", "(m *Message)", true},
		{"parameter of another type", "deep bool", "deep int", true},
		{"no longer variadic", "...string", "[]string", true},
		{"method added to an interface", "error }", "error; Close() }", true},
		{"constant removed", "Limit", "limit", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			message, rest := strings.Replace(message, c.old, c.new, 1), strings.Replace(rest, c.old, c.new, 1)
			for place, current := range map[string][]string{
				"in place":        listSource(t, message+rest, ""),
				"behind an alias": listSource(t, "type Message = message.Message"+rest, message),
			} {
				if got := missing(released, current); (len(got) > 0) != c.breaking {
					t.Errorf("%s: got %q, want breaking = %v", place, got, c.breaking)
				}
			}
		})
	}
}
