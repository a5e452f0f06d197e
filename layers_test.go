package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/lacewing-mqtt/lacewing"

// layers assigns each package to a layer; the longest matching prefix applies. A package may
// import packages of lower layers, and whatever exceptions allows.
var layers = []struct {
	path  string
	layer int
}{
	{"", 6}, // main, and any package that is not listed
	{"cli", 6},
	{"cli/ctl", 5}, {"cli/migrate", 5}, {"broker", 5}, {"broker/brokertest", 6},
	{"node", 4}, {"node/nodetest", 6},
	{"impl", 3}, {"dashboard", 3},
	{"impl/admin", 2},
	{"impl/accesslist", 1},
	{"impl/diagnosis", 2},
	{"impl/services", 2},
	{"plugins", 1}, {"cluster", 1},
	{"engine", 0}, {"raftstore", 0}, {"config", 0}, {"gen", 0}, {"openapi", 0},
	{"internal", -1}, {"impl/internal", -1},
	{"impl/internal/emqx", 3},
	{"conformance", 6}, {"examples", 6}, {"tools", 6},
}

// exceptions lists the allowed imports that do not go to a lower layer. "x/..." matches
// the packages below x.
var exceptions = map[string][]string{
	"cli/ctl":                     {"cli/ctl/apiclient", "cli/ctl/devcluster", "cli/ctl/manifest"},
	"cli/ctl/devcluster":          {"cli/ctl/apiclient"},
	"":                            {"cli"},
	"cli/ctl/apiclient":           {"cli/migrate/emq", "cli/migrate/mosquitto"}, // it finds a node that has started from their files
	"cli/ctl/manifest":            {"cli/ctl/apiclient"},
	"cli/ctl/legacy":              {"cli/ctl", "cli/ctl/apiclient"},
	"cli/migrate":                 {"cli/migrate/...", "cli/ctl", "cli/ctl/apiclient"},
	"cli/migrate/...":             {"cli/migrate/..."},
	"impl":                        {"impl/v2", "impl/v3", "impl/v4", "impl/v5", "impl/lacewing", "impl/control", "impl/internal/emqx"},
	"impl/v4":                     {"impl/internal/emqx"},
	"impl/v5":                     {"impl/internal/emqx"},
	"impl/diagnosis":              {"impl/admin", "impl/diagnosis/events", "impl/diagnosis/history", "impl/diagnosis/internal/..."},
	"impl/diagnosis/...":          {"impl/admin", "impl/diagnosis/internal/..."},
	"impl/diagnosis/explain":      {"impl/diagnosis/events"},
	"impl/admin/...":              {"impl/admin"},
	"impl/admin/clients":          {"impl/admin/access"},
	"impl/admin/connectors":       {"impl/admin/streams"},
	"impl/admin/imports":          {"impl/admin/access", "impl/admin/accounts"},
	"impl/services":               {"impl/admin", "impl/admin/...", "impl/diagnosis", "impl/diagnosis/..."},
	"impl/control":                {"impl/peer"},
	"plugins/...":                 {"plugins", "plugins/deadletter", "plugins/internal/..."},
	"plugins/rules":               {"plugins/rules/internal/..."},
	"plugins/rules/internal/sink": {"plugins/bridge"}, // an MQTT sink is a bridge without subscriptions
	"plugins/luahook":             {"plugins/luahook/internal/..."},
	"plugins/lwm2m":               {"plugins/lwm2m/internal/..."},
	"raftstore":                   {"raftstore/internal/..."},
	"cluster":                     {"cluster/registry", "cluster/replica"},
	"engine":                      {"engine/packet", "engine/topic", "engine/internal/..."},
	"engine/...":                  {"engine", "engine/packet", "engine/topic", "engine/internal/..."},
	"engine/transport/...":        {"engine/transport"},
	"engine/store/...":            {"engine/store"},
	"node":                        {"node/..."},
	"node/internal/...":           {"node/..."},
	"internal/audit":              {"internal/caller", "internal/lazyregexp"},
	"internal/clientattr":         {"internal/certname"},
	"internal/configured":         {"internal/atomicfile", "internal/longlock"},
	"internal/controlsocket":      {"internal/fileowner"},
	"internal/risk":               {"internal/shell"},
	"internal/rulesql":            {"internal/cborwire", "internal/membudget"},
	"internal/forwarded":          {"internal/ipaddr"},
	"internal/servertest":         {"internal/testkit"},
	"internal/userfile":           {"internal/textfile", "internal/lazyregexp"},
	"internal/certfile":           {"internal/textfile", "internal/lazyregexp"},
	"openapi/openapitest":         {"openapi"},
	"gen/...":                     {"openapi"},
	"conformance/...":             {"conformance/...", "conformance"},
	"conformance":                 {"conformance/..."},
	"tools/...":                   {"tools/...", "conformance/..."},
}

func isIn(path, pattern string) bool {
	if below, ok := strings.CutSuffix(pattern, "/..."); ok {
		return strings.HasPrefix(path, below+"/")
	}
	return path == pattern
}

// isWithin reports whether path is dir or a package below it.
func isWithin(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, dir+"/")
}

func layerOf(path string) int {
	best, layer := -1, 0
	for _, f := range layers {
		if (f.path == "" || isWithin(path, f.path)) && len(f.path) > best {
			best, layer = len(f.path), f.layer
		}
	}
	return layer
}

func allowed(from, to string) bool {
	if layerOf(to) < layerOf(from) {
		return true
	}
	for importer, targets := range exceptions {
		if isIn(from, importer) && slices.ContainsFunc(targets, func(t string) bool { return isIn(to, t) }) {
			return true
		}
	}
	return false
}

// forbidden lists further imports that are rejected, each with its reason.
var forbidden = []struct{ from, to, why string }{
	{"engine", module + "/config", "the engine is used as a library"},
	{"engine", module + "/raftstore", "the engine is used as a library"},
	{"raftstore", module + "/config", "the store takes plain options"},
	{"raftstore", module + "/engine", "the packages of the lowest layer are independent"},
	{"config", module + "/engine", "the packages of the lowest layer are independent"},
	{"cluster/replica", module + "/config", "replication takes plain options"},
	{"cluster/replica", module + "/raftstore", "journals are replicated independently of the metadata"},
	{"gen", module + "/impl", "generated code does not import hand-written packages"},
	{"impl/admin", "net/http", "the services do not depend on HTTP"},
	{"impl/diagnosis", "net/http", "the services do not depend on HTTP"},
	{"internal/alarm", "github.com/", "the engine imports it"},
	{"engine", "net/http", "the engine does not depend on HTTP"},
	{"engine", "github.com/", "the engine has no third-party dependencies"},
}

// adapters only translate between an API and the service layer, so they import no layer below it except gen and internal.
var adapters = regexp.MustCompile(`^impl/(v\d|lacewing|peer)$`)

// confined lists modules that only the named packages may import, so that an upgrade to
// the next major version stays local.
var confined = []struct {
	module string
	by     []string
}{
	{"github.com/labstack/echo", []string{"impl", "gen"}},
	{"go.etcd.io/raft", []string{"cluster/replica"}},
}

// sources calls visit for each Go file of the module.
func sources(visit func(path string) error) error {
	return filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			// Skip nested modules and directories that are not packages.
			if path == "." {
				return nil
			}
			if path == "bin" || d.Name() == "testdata" || d.Name() == "node_modules" || strings.HasPrefix(d.Name(), ".") {
				return filepath.SkipDir
			}
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(path, ".go") {
			return nil
		}
		return visit(path)
	})
}

// A direct call of synctest.Test has no watchdog, reports a skipped test as passed, and is slower under the race detector. See testkit.Bubble.
func TestBubblesGoThroughTestkit(t *testing.T) {
	call := regexp.MustCompile(`synctest\.Test\(`)
	var callers []string
	err := sources(func(path string) error {
		text, err := os.ReadFile(path)
		if call.Match(text) {
			callers = append(callers, filepath.ToSlash(path))
		}
		return err
	})
	if want := []string{"internal/testkit/bubble.go"}; err != nil || !slices.Equal(callers, want) {
		t.Errorf("synctest.Test is called in %q (%v), want %q alone: call testkit.Bubble", callers, err, want)
	}
}

// An alarm that is written as a literal would be missing from the reference and the console.
func TestAlarmsComeFromTheirDefinitions(t *testing.T) {
	literal := regexp.MustCompile(`\b(engine|alarm)\.Alarm\{`)
	local := regexp.MustCompile(`\bAlarm\{[^}]`)
	err := sources(func(path string) error {
		text, err := os.ReadFile(path)
		if !strings.HasSuffix(path, "_test.go") && (literal.Match(text) || filepath.Dir(path) == "engine" && local.Match(text)) {
			t.Errorf("%s has an Alarm literal: declare the alarm in internal/alarm, and call its New method", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestImportsGoDown checks the imports of all non-test files.
func TestImportsGoDown(t *testing.T) {
	files := 0
	err := sources(func(path string) error {
		if strings.HasSuffix(path, "_test.go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		files++
		from := filepath.ToSlash(filepath.Dir(path))
		if from == "." {
			from = ""
		}
		for _, spec := range f.Imports {
			name, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return err
			}
			to, ours := strings.CutPrefix(name, module+"/")
			if ours && !allowed(from, to) {
				t.Errorf("%s imports %s: a package may only import lower layers", path, to)
			}
			if ours && adapters.MatchString(from) && (layerOf(to) == 0 || layerOf(to) == 1) && !strings.HasPrefix(to, "gen/") {
				t.Errorf("%s imports %s: adapters only translate between an API and the service layer", path, to)
			}
			for _, k := range confined {
				if strings.HasPrefix(name, k.module+"/") && !slices.ContainsFunc(k.by, func(dir string) bool { return isWithin(from, dir) }) {
					t.Errorf("%s imports %s, which only %s may import", path, name, strings.Join(k.by, " and "))
				}
			}
			for _, rule := range forbidden {
				in := isWithin(from, rule.from)
				if rule.to == "github.com/" {
					if in && !ours && strings.Contains(strings.SplitN(name, "/", 2)[0], ".") {
						t.Errorf("%s imports %s: %s", path, name, rule.why)
					}
				} else if in && isWithin(name, rule.to) {
					t.Errorf("%s imports %s: %s", path, name, rule.why)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if files < 50 {
		t.Errorf("only %d files were checked", files)
	}
}

func TestLayerRules(t *testing.T) {
	for _, c := range []struct {
		from, to string
		want     bool
	}{
		{"", "node", true}, {"node", "impl", true}, {"impl", "impl/admin", true}, {"impl/v3", "impl/admin", true}, {"impl/admin", "plugins", true},
		{"plugins/retainer", "plugins", true}, {"plugins/retainer", "engine", true}, {"engine/transport", "engine", true}, {"engine/acl", "engine/topic", true},
		{"engine", "plugins", false}, {"plugins", "impl/admin", false}, {"impl/admin", "impl", false}, {"impl", "node", false},
		{"cli", "cli/ctl", true}, {"cli/ctl", "cli", false}, {"cluster/replica", "cluster", false}, {"internal/alarm", "engine/packet", false},
		{"plugins/retainer", "plugins/modules", false}, {"raftstore", "config", false}, {"node", "cli/ctl", false}, {"impl/v2", "impl/v3", false},
	} {
		if got := allowed(c.from, c.to); got != c.want {
			t.Errorf("%s imports %s: got %v, want %v", c.from, c.to, got, c.want)
		}
	}
}
