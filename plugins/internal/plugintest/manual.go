package plugintest

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// Samples holds the code blocks of a section of the manual.
type Samples struct {
	Typed    []string // the verbatim code blocks, except settings and shell sessions
	Settings []string // "key=value", as Start takes them
	session  []command
}

// command is a shell command, marked by "$ ", and its expected output. In the output, "..." matches any text.
type command struct{ typed, prints string }

var setting = regexp.MustCompile(`^([a-z_]+\.[a-zA-Z0-9_.]+) = (.*)\n$`)

// Manual reads the samples below a heading of docs/guides/auth-sql.md.
func Manual(t testing.TB, heading string) *Samples {
	t.Helper()
	return ManualPage(t, "auth-sql.md", heading)
}

// ManualPage reads the samples below a heading of a page in docs/guides. An empty heading selects the whole page.
func ManualPage(t testing.TB, name, heading string) *Samples {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(testkit.Root(), "docs", "guides", name))
	testkit.Must(t, err)
	section := string(page)
	if heading != "" {
		_, section, _ = strings.Cut(section, "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
	}
	s := &Samples{}
	within, below := false, false // whether the line continues a code block, or the output of a command
	for line := range strings.Lines(section) {
		text, isCode := strings.CutPrefix(line, "    ")
		typed, isCommand := strings.CutPrefix(text, "$ ")
		m := setting.FindStringSubmatch(text)
		switch {
		case !isCode:
			within, below = false, false
		case within:
			s.Typed[len(s.Typed)-1] += text
		case m != nil:
			s.Settings = append(s.Settings, m[1]+"="+m[2])
		case isCommand:
			s.session, below = append(s.session, command{typed: typed}), true
		case below:
			s.session[len(s.session)-1].prints += text
		default:
			s.Typed, within = append(s.Typed, text), true
		}
	}
	if len(s.Typed) == 0 {
		t.Fatalf("%s has no samples below %q", name, heading)
	}
	return s
}

// Try runs the script first and then the section's commands in a shell, and compares their output with the page. The
// mosquitto clients in that shell connect to b, which has the default access rules during the run.
func (s *Samples) Try(t testing.TB, b *Broker, first string) {
	t.Helper()
	testkit.Program(t, "mosquitto_pub")
	if len(s.session) == 0 {
		t.Fatal("the section has no commands with expected output")
	}
	_, port, err := net.SplitHostPort(b.Listen())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Engine.AddAuthorizer("internal", -1, acl.Default())()
	dir := t.TempDir()
	for _, client := range []string{"mosquitto_pub", "mosquitto_sub"} {
		if err := os.WriteFile(filepath.Join(dir, client), []byte("-h 127.0.0.1\n-p "+port+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const end = "\x01\n" // ends the output of a command
	script := first + "\nprintf '\\001\\n'\n"
	for _, c := range s.session {
		script += c.typed + "printf '\\001\\n'\n"
	}
	out := Shell(t, script, "XDG_CONFIG_HOME="+dir)
	got := strings.Split(out, end)
	if len(got) != len(s.session)+2 || got[0] != "" {
		t.Fatalf("got %q", out)
	}
	for i, c := range s.session {
		want := strings.ReplaceAll(regexp.QuoteMeta(c.prints), `\.\.\.`, ".*")
		if !regexp.MustCompile("^" + want + "$").MatchString(got[i+1]) {
			t.Errorf("$ %sgot:\n%swant:\n%s", c.typed, got[i+1], c.prints)
		}
	}
}

// Shell runs a bash script and returns its output.
func Shell(t testing.TB, script string, env ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), testkit.Program(t, "bash"), "-c", script)
	c.Env = append(append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin"), env...)
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return string(out)
}

// Listen opens a TCP listener for external clients and returns its address.
func (b *Broker) Listen() string {
	b.t.Helper()
	driver, err := transport.New(b.Engine, transport.Options{})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		if err := driver.Close(ctx); err != nil {
			b.t.Errorf("close the port: %v", err)
		}
	})
	l, err := driver.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
	if err == nil {
		err = l.Serve(b.listener)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return l.Addr().String()
}
