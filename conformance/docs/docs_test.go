// Package docs checks the manual against the product: its links, commands, keys, metrics and examples.
package docs

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// TestMain runs the tests in the root of the repository, because the manual's paths start there.
func TestMain(m *testing.M) {
	if err := os.Chdir(testkit.Root()); err != nil {
		panic(err)
	}
	m.Run()
}

// recordRoot tells Go's test cache where relative paths start. The cache does not see what TestMain does, so it would watch files
// below this package, and keep a result after a page has changed.
func recordRoot(t *testing.T) {
	t.Helper()
	testkit.Must(t, os.Chdir(testkit.Root()))
}

// page holds the headings, links and code of a Markdown file.
type page struct {
	file    string
	anchors map[string]bool // the link targets of its headings
	links   []string
	lines   []string // the lines of code blocks
	spans   []string // inline code
}

var (
	linkMark    = regexp.MustCompile(`\]\(([^()\s]+)\)`)
	spanMark    = regexp.MustCompile("`([^`]+)`")
	fencedBlock = regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$")
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	codeLine    = regexp.MustCompile(`^(    |\t)`)
	dottedKey   = regexp.MustCompile(`^[a-z][a-z0-9_]*(\.[A-Za-z0-9_$*]+)+$`)
	setKey      = regexp.MustCompile(`^([a-z][a-z0-9_]*(?:\.[A-Za-z0-9_$]+)*) *= *\S`)
	variable    = regexp.MustCompile(`LACEWING_[A-Z0-9]+(?:__[A-Z0-9_]+)`)
	metric      = regexp.MustCompile(`\b(?:emqx|lacewing)_[a-z][a-z_]*[a-z]\b`)
	named       = regexp.MustCompile(`lacewing ctl ([a-z][a-z-]*(?: [a-z][a-z-]*)?)`)
	target      = regexp.MustCompile(`\bmake ([a-z-]+)`)
)

func readPage(t *testing.T, file string) page {
	t.Helper()
	p := page{file: file, anchors: map[string]bool{}}
	fenced := false
	for line := range strings.Lines(readText(t, file)) {
		line = strings.TrimRight(line, "\r\n")
		switch {
		case strings.HasPrefix(line, "```"):
			fenced = !fenced
		case fenced || codeLine.MatchString(line):
			p.lines = append(p.lines, strings.TrimSpace(line))
		default:
			if title := strings.TrimLeft(line, "#"); title != line {
				p.anchors[strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), ""), " ", "-")] = true
			}
			for _, m := range spanMark.FindAllStringSubmatch(line, -1) {
				p.spans = append(p.spans, m[1])
			}
			for _, m := range linkMark.FindAllStringSubmatch(spanMark.ReplaceAllString(line, "x"), -1) {
				p.links = append(p.links, m[1])
			}
		}
	}
	return p
}

// manualPages returns the pages that users read, except for the generated configuration reference.
func manualPages(t *testing.T) []page {
	t.Helper()
	recordRoot(t)
	files, err := filepath.Glob("docs/*/*.md")
	if err != nil || len(files) < 2 {
		t.Fatalf("docs: %d pages, %v", len(files), err)
	}
	var pages []page
	for _, file := range append(files, "docs/README.md", "docs/contributing.md", "README.md", "CHANGELOG.md", "SECURITY.md") {
		if filepath.ToSlash(file) != "docs/reference/config.md" {
			pages = append(pages, readPage(t, file))
		}
	}
	return pages
}

// walk calls f for each file in the repository that has the given extension.
func walk(t *testing.T, ext string, f func(file string)) {
	t.Helper()
	recordRoot(t)
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (name == "bin" || d.Name() == "node_modules" || d.Name() == "testdata" || d.Name() != "." && strings.HasPrefix(d.Name(), ".")):
			return filepath.SkipDir
		case !d.IsDir() && filepath.Ext(name) == ext:
			f(name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestLinks checks the links in all Markdown files, and that the table of contents lists every page of the manual.
func TestLinks(t *testing.T) {
	pages := map[string]page{}
	walk(t, ".md", func(file string) { pages[file] = readPage(t, file) })
	for _, p := range pages {
		for _, link := range p.links {
			if strings.Contains(link, ":") {
				continue // an external URL
			}
			file, title, _ := strings.Cut(link, "#")
			to := p.file
			if file != "" {
				to = filepath.Join(filepath.Dir(p.file), file)
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: the link to %s is broken", p.file, link)
			} else if title != "" && !pages[to].anchors[title] {
				t.Errorf("%s: %s has no heading #%s", p.file, to, title)
			}
		}
	}
	index := readPage(t, "docs/README.md")
	for _, p := range manualPages(t) {
		if name, ok := strings.CutPrefix(filepath.ToSlash(p.file), "docs/"); ok && name != "README.md" && !slices.ContainsFunc(index.links, func(link string) bool { return strings.HasPrefix(link, name) }) {
			t.Errorf("docs/README.md does not list %s", name)
		}
	}
}

// splitCommand returns the words of the first command in a shell line, and the rest of the line. "..." ends a command.
func splitCommand(line string) (out []string, rest string) {
	var word strings.Builder
	in, quote := false, rune(0)
	end := func() {
		if in {
			out = append(out, word.String())
		}
		word.Reset()
		in = false
	}
	for i, r := range line {
		switch {
		case quote != 0:
			if r == quote {
				quote = 0
			} else {
				word.WriteRune(r)
			}
		case r == '\'' || r == '"':
			in, quote = true, r
		case r == ' ':
			end()
		case strings.ContainsRune("|&;()<>", r), r == '#' && !in, strings.HasPrefix(line[i:], "..."):
			end()
			return out, line[i+1:]
		default:
			in = true
			word.WriteRune(r)
		}
	}
	end()
	return out, ""
}

// commands returns the arguments of each lacewing command in the page.
func (p page) commands() (out [][]string) {
	for _, line := range slices.Concat(p.lines, p.spans) {
		line = strings.ReplaceAll(strings.TrimPrefix(line, "$ "), " 2>", " >") // the 2 is no argument
		if strings.HasPrefix(line, "ctl ") {
			line = "lacewing " + line
		}
		for line != "" {
			if strings.HasPrefix(line, "#") {
				break
			}
			var one []string
			one, line = splitCommand(line)
			for len(one) > 0 && strings.Contains(one[0], "=") { // environment variables
				one = one[1:]
			}
			switch {
			case len(one) > 1 && filepath.Base(one[0]) == "lacewing":
				out = append(out, one[1:])
			case len(one) > 3 && slices.Equal(one[:3], []string{"go", "run", "."}):
				out = append(out, one[3:])
			}
		}
	}
	return out
}

// clientCommands returns a root command with the subcommands that are importable.
func clientCommands() *cobra.Command {
	root := &cobra.Command{Use: "lacewing"}
	root.AddCommand(ctl.Command(), migrate.Command())
	return root
}

// parseMainCommand checks a command of package cli by asking the binary for its help. The words before the first flag
// must be the name of the command that the help describes, and a file if the command takes one.
func parseMainCommand(t *testing.T, args []string) error {
	if args[0] == "help" {
		args = args[1:]
	}
	help, err := exec.Command(testkit.Lacewing(t), slices.Concat(args, []string{"--help"})...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, help)
	}
	if i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
		args = args[:i]
	}
	if n := len(args) - 1; n > 0 && strings.Contains(string(help), "Usage:\n  lacewing "+strings.Join(args[:n], " ")+" [file]") {
		return nil
	}
	if usage := strings.TrimSpace("lacewing " + strings.Join(args, " ")); !strings.Contains(string(help), "Usage:\n  "+usage) {
		return fmt.Errorf("unknown command %q", usage)
	}
	return nil
}

// parseCommand checks a command line without running it.
func parseCommand(t *testing.T, args []string) error {
	if args[0] != "ctl" && args[0] != "migrate" {
		return parseMainCommand(t, args)
	}
	root := clientCommands()
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	if given := cmd.Flags().Args(); len(given) > 0 || !cmd.HasSubCommands() {
		return cmd.ValidateArgs(given)
	}
	return nil
}

// isCommandName reports whether args consist of a command's name and nothing else.
func isCommandName(args []string) bool {
	_, rest, err := clientCommands().Find(args)
	return err == nil && len(rest) == 0
}

// TestManualCommands checks that the commands and make targets in the manual exist.
func TestManualCommands(t *testing.T) {
	makefile := readText(t, "Makefile") + readText(t, "tools/soak.mk") + readText(t, "tools/bench.mk")
	seen := 0
	for _, p := range manualPages(t) {
		for _, args := range p.commands() {
			seen++
			if isCommandName(args) && slices.Contains(p.spans, "lacewing "+strings.Join(args, " ")) {
				continue // a sentence may name a command without its arguments
			}
			if err := parseCommand(t, args); err != nil {
				t.Errorf("%s: lacewing %s: %v", p.file, strings.Join(args, " "), err)
			}
		}
		for _, text := range slices.Concat(p.lines, p.spans) {
			for _, m := range target.FindAllStringSubmatch(text, -1) {
				if !regexp.MustCompile(`(?m)^` + m[1] + `:`).MatchString(makefile) {
					t.Errorf("%s: there is no make %s", p.file, m[1])
				}
			}
		}
	}
	if seen < 50 {
		t.Errorf("found only %d commands; the search is probably broken", seen)
	}
	for _, wrong := range []string{"ctl nosuch", "ctl clients kick", "ctl status --nosuch", "ctl banned add username", "strat", "config nosuch", "--nosuch"} {
		if parseCommand(t, strings.Fields(wrong)) == nil {
			t.Errorf("the invalid command lacewing %s was accepted", wrong)
		}
	}
}

// TestNamedCommands checks that the ctl commands that the program's messages recommend exist.
func TestNamedCommands(t *testing.T) {
	root := ctl.Command()
	seen := 0
	walk(t, ".go", func(file string) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.HasSuffix(file, "_test.go") || strings.HasPrefix(strings.TrimSpace(line), "//") {
				continue
			}
			for _, m := range named.FindAllStringSubmatch(line, -1) {
				if word, _, _ := strings.Cut(m[1], " "); word == "and" || word == "or" {
					continue // the sentence is about ctl itself
				}
				seen++
				if c, rest, err := root.Find(strings.Fields(m[1])); err != nil || c == root || c.HasSubCommands() && len(rest) > 0 && c.ValidateArgs(rest) != nil {
					t.Errorf("%s: there is no lacewing ctl %s", file, m[1])
				}
			}
		}
	})
	if seen < 10 {
		t.Errorf("found only %d commands; the search is probably broken", seen)
	}
}

// TestManualKeys checks that the configuration keys in the manual exist.
func TestManualKeys(t *testing.T) {
	table := node.Table()
	first := map[string]bool{}
	for _, k := range table.Keys() {
		head, _, _ := strings.Cut(k.Name, ".")
		first[head] = true
	}
	known := func(name string) bool {
		if head, all := strings.CutSuffix(name, "*"); all {
			return slices.ContainsFunc(table.Keys(), func(k config.Key) bool { return strings.HasPrefix(k.Name, head) })
		}
		_, _, ok := table.Lookup(name)
		secret, _, _ := table.Lookup(strings.TrimSuffix(name, "_file")) // a variable can name the file of a secret
		return ok || secret.Type == config.SecretT
	}
	seen := 0
	check := func(p page, name string) {
		head, _, dotted := strings.Cut(name, ".")
		if ext := filepath.Ext(name); !dotted || !first[head] || ext == ".go" || ext == ".md" || ext == ".com" {
			return
		}
		if name == "management.default_application.*" { // an EMQX 4 key that migrate imports as an API key
			return
		}
		seen++
		if !known(name) {
			t.Errorf("%s: there is no key %s", p.file, name)
		}
	}
	for _, p := range manualPages(t) {
		for _, text := range slices.Concat(p.lines, p.spans) {
			if m := setKey.FindStringSubmatch(text); m != nil {
				check(p, m[1])
			}
			for _, v := range variable.FindAllString(text, -1) {
				check(p, strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(v, "LACEWING_")), "__", "."))
			}
		}
		for _, text := range p.spans {
			if dottedKey.MatchString(text) {
				check(p, text)
			}
		}
		for _, args := range p.commands() {
			for _, arg := range args {
				name, _, _ := strings.Cut(arg, "=")
				if dottedKey.MatchString(name) {
					check(p, name)
				}
			}
		}
	}
	if seen < 50 {
		t.Errorf("found only %d keys; the search is probably broken", seen)
	}
	if known("mqtt.allow_anonymos") || known("mqqt.*") {
		t.Error("an unknown key was accepted")
	}
}

// startNodeWithAllMetrics starts a node and returns its URL. Some metrics exist only with a bridge, a rule, a tenant, a UDP
// listener, a certificate, an external authenticator or an active alarm.
func startNodeWithAllMetrics(t *testing.T) string {
	settings := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"), "plugins.loaded": "dashboard,retainer,delayed_publish,coap,auth_http,lua_hook",
		"lua_hook.on_error":                "continue",
		"lua_hook.dir":                     filepath.Dir(testkit.WriteFile(t, filepath.Join(t.TempDir(), "idle.lua"), []byte(`function on_message_acked() end function register_hook() return "on_message_acked" end`))),
		"schema_registry.schemas.any.type": "json", "schema_registry.schemas.any.source": "{}", "schema_validation.idle.topics": "idle", "schema_validation.idle.schema": "any",
		"auth.http.auth_req": "http://" + testkit.Address(t), "auth.http.acl_req": "http://" + testkit.Address(t),
		"bridge.idle.start_type": "manual", "rule.idle.sql": "SELECT 1 FROM 'idle'", "stream.idle.filters": "idle", "coap.port": "127.0.0.1:0", "sites.report_topic": "idle/+",
		"listener.ssl.external": "127.0.0.1:0", "os_mon.procmem_high_watermark": "0%", "os_mon.mem_check_interval": "1s",
	})
	p := testkit.Start(t, exec.Command(testkit.Lacewing(t), testkit.SetFlags(settings)...))
	address, err := p.Match(&p.Stdout, `listener="http dashboard" address=(\S+)`)
	testkit.Must(t, err)
	base := "http://admin:public@" + address
	resp, err := http.Post(base+"/api/lacewing/v1/tenants", "application/json", strings.NewReader(`{"name": "idle"}`))
	testkit.Must(t, err)
	resp.Body.Close()
	resp, err = http.Post(base+"/api/lacewing/v1/publish", "application/json", strings.NewReader(`{"topic": "idle", "payload": "not JSON"}`))
	testkit.Must(t, err)
	resp.Body.Close()
	testkit.Eventually(t, "the validation's alarm", func() bool { return strings.Contains(get(t, base+"/metrics"), "lacewing_alarm_alerts") })
	testkit.Eventually(t, "the memory alarm", func() bool { return strings.Contains(get(t, base+"/metrics"), "process_memory_high_watermark") })
	return base
}

// TestManualNames checks that the files and metrics in the manual exist.
func TestManualNames(t *testing.T) {
	base := startNodeWithAllMetrics(t)
	shown := get(t, base+"/metrics") + get(t, base+"/api/v3/nodes/emqx@127.0.0.1/plugins") // plugin names look like metric names
	for _, p := range manualPages(t) {
		if filepath.Base(p.file) == "emq.md" { // it names EMQ's files and metrics
			continue
		}
		for _, text := range p.spans {
			for _, name := range metric.FindAllString(text, -1) {
				if suffix, ofPeer := strings.CutPrefix(name, "lacewing_peer_"); ofPeer && strings.Contains(readText(t, "node/metrics_subjects.go"), `add("`+suffix) {
					continue // a single node has no peers
				}
				// These are a command, a plugin and a path of EMQX, a placeholder and a table of sinks, and the Python SDK.
				if !slices.Contains([]string{"emqx_ctl", "emqx_auth_mnesia", "emqx_prometheus", "lacewing_id", "lacewing_sink_positions", "lacewing_sdk"}, name) && !strings.Contains(shown, name) {
					t.Errorf("%s: there is no metric or plugin %s", p.file, name)
				}
			}
			dir, _, in := strings.Cut(text, "/")
			if slices.Contains([]string{"bin", "data", "dist", "etc", "log"}, dir) {
				continue // not source: these appear in the tree when someone builds or runs the broker
			}
			if _, err := os.Stat(dir); dir == "" || dir == "." || !in || err != nil || strings.Contains(text, " ") {
				continue
			}
			if files, err := filepath.Glob(text); err != nil || len(files) == 0 {
				t.Errorf("%s: there is no %s", p.file, text)
			}
		}
	}
}

// TestManualPlugin checks that the plugin in the manual is the tested one from examples.
func TestManualPlugin(t *testing.T) {
	_, code, _ := strings.Cut(readText(t, "docs/guides/writing-a-plugin.md"), "```go\n")
	code, _, _ = strings.Cut(code, "```\n")
	if code != readText(t, "examples/plugin/main.go") {
		t.Error("the code of docs/guides/writing-a-plugin.md is not examples/plugin/main.go")
	}
}

// TestManualBackend checks that the files in the guide are the tested ones from examples.
func TestManualBackend(t *testing.T) {
	var blocks, files []string
	for _, block := range fencedBlock.FindAllStringSubmatch(readText(t, "docs/guides/backend.md"), -1) {
		blocks = append(blocks, block[2])
	}
	for _, name := range []string{"setup.yaml", "charger.mts", "backend.mts"} {
		files = append(files, readText(t, "examples/backend/"+name))
	}
	if strings.Join(blocks, "\n") != strings.Join(files, "\n") {
		t.Error("the code of docs/guides/backend.md is not that of examples/backend")
	}
	if !strings.Contains(readText(t, "docs/guides/testing.md"), "```bash\n"+readText(t, "examples/backend/ci.sh")+"```") {
		t.Error("docs/guides/testing.md does not show examples/backend/ci.sh")
	}
}

// TestReadmeExcerpts checks that the README's YAML and Go are taken, in order, from the files that their comments name.
// "..." stands for omitted text.
func TestReadmeExcerpts(t *testing.T) {
	fileComment := regexp.MustCompile(`^(?:#|//) ([\w./-]+)`)
	files := 0
	for _, block := range fencedBlock.FindAllStringSubmatch(readText(t, "README.md"), -1) {
		if block[1] != "yaml" && block[1] != "go" {
			continue
		}
		var file, rest string
		for line := range strings.Lines(block[2]) {
			if m := fileComment.FindStringSubmatch(line); m != nil {
				file, rest = m[1], readText(t, m[1])
				files++
				continue
			}
			for part := range strings.SplitSeq(line, "...") {
				var found bool
				if _, rest, found = strings.Cut(rest, strings.TrimSpace(part)); !found {
					t.Fatalf("README.md: %s does not continue with %q", file, part)
				}
			}
		}
	}
	if files == 0 {
		t.Error("found no excerpts; the search is probably broken")
	}
}

// TestPagesInMessages checks that the pages that errors, log lines, comments and the console refer to exist.
func TestPagesInMessages(t *testing.T) {
	check := func(source, path string) {
		if _, err := os.Stat(path); err != nil {
			t.Errorf("%s refers to %s, which does not exist", source, path)
		}
	}
	reference := regexp.MustCompile(`\bdocs/[\w./-]+\.md`)
	for _, ext := range []string{".go", ".conf", ".yaml", ".vue", ".ts"} {
		walk(t, ext, func(file string) {
			for _, path := range reference.FindAllString(readText(t, file), -1) {
				check(file, path)
			}
		})
	}
}

// TestManualFunctions checks that each method in the walks of docs/contributing.md is declared in a file that the same
// step or paragraph names.
func TestManualFunctions(t *testing.T) {
	_, walks, _ := strings.Cut(readText(t, "docs/contributing.md"), "\n## Paths through the code\n")
	walks, _, _ = strings.Cut(walks, "\n## ")
	method := regexp.MustCompile("`([A-Za-z]+)\\.([A-Za-z]+)`")
	seen := 0
	for _, step := range regexp.MustCompile(`\n(\d+\. |\n)`).Split(walks, -1) {
		var source strings.Builder
		for _, m := range spanMark.FindAllStringSubmatch(step, -1) {
			if filepath.Ext(m[1]) == ".go" {
				source.WriteString(readText(t, m[1]))
			}
		}
		for _, m := range method.FindAllStringSubmatch(step, -1) {
			seen++
			if !strings.Contains(source.String(), m[1]+") "+m[2]+"(") {
				t.Errorf("docs/contributing.md: %s is not declared in the files of its step", m[0])
			}
		}
	}
	if seen < 30 {
		t.Errorf("found only %d methods; the search is probably broken", seen)
	}
}

// get returns the body of a successful response.
func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	testkit.Must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
	return string(body)
}

func readText(t *testing.T, file string) string {
	t.Helper()
	recordRoot(t)
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
