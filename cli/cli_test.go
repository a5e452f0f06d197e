package cli

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/node"
)

func run(args []string, stdout, stderr io.Writer) int {
	return Run("1.2.3", append([]string{"lacewing"}, args...), stdout, stderr)
}

func TestCommandLine(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "lacewing.conf")
	if err := os.WriteFile(file, []byte("# a comment\nmqtt.allow_anonymos = true\nlistener.tcp.external = nowhere:x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		args []string
		code int
		want []string // lines of standard error, each a part
	}{
		{"unknown command", []string{"strat"}, node.ExitUsage, []string{`unknown command "strat"; did you mean start?`}},
		{"unknown flag", []string{"--nosuch"}, node.ExitUsage, []string{"unknown flag: --nosuch"}},
		{"faults of a file", []string{"--config", file}, node.ExitConfig, []string{
			"lacewing.conf:2: mqtt.allow_anonymos: unknown key; did you mean mqtt.allow_anonymous", "lacewing.conf:3: listener.tcp.external: ",
		}},
		{"no file", []string{"--config", filepath.Join(dir, "nosuch.conf")}, node.ExitConfig, []string{"nosuch.conf: no such file or directory"}},
		{"--set without =", []string{"--set", "x"}, node.ExitConfig, []string{"--set x: expected key=value"}},
		{"ctl without a node", []string{"ctl", "--data-dir", dir, "status"}, node.ExitFault, []string{"no node is running in the data directory " + dir}},
		{"ctl unknown", []string{"ctl", "nosuch"}, node.ExitFault, []string{`unknown command "nosuch"`}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out, errs bytes.Buffer
			if got := run(c.args, &out, &errs); got != c.code {
				t.Errorf("exit code: got %d, want %d", got, c.code)
			}
			lines := strings.Split(strings.TrimSpace(errs.String()), "\n")
			if len(lines) != len(c.want) {
				t.Fatalf("got %d lines %q, want %d", len(lines), lines, len(c.want))
			}
			for i, want := range c.want {
				if !strings.HasPrefix(lines[i], "lacewing: ") || !strings.Contains(lines[i], want) {
					t.Errorf("line %d: got %q, want %q in it", i, lines[i], want)
				}
			}
		})
	}
	t.Run("version", func(t *testing.T) {
		for _, arg := range []string{"version", "--version", "-v"} {
			var out bytes.Buffer
			if code := run([]string{arg}, &out, io.Discard); code != 0 || !strings.HasPrefix(out.String(), "lacewing 1.2.3 (") {
				t.Errorf("%s: got %d %q", arg, code, out.String())
			}
		}
	})
	t.Run("short example", func(t *testing.T) {
		var short, full bytes.Buffer
		codes := run([]string{"config", "example", "--short"}, &short, io.Discard) + run([]string{"config", "example"}, &full, io.Discard)
		if codes != 0 || short.Len() == 0 || short.Len() > full.Len()/4 {
			t.Errorf("got %d bytes with --short and %d without", short.Len(), full.Len())
		}
	})
	t.Run("reference", func(t *testing.T) {
		committed, err := os.ReadFile("../docs/reference/config.md")
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if code := run([]string{"config", "reference"}, &out, io.Discard); code != 0 || out.String() != string(committed) {
			t.Errorf("docs/reference/config.md is not what lacewing config reference prints (exit code %d)", code)
		}
	})
}

func TestLinkNamedEMQXFindsItsFile(t *testing.T) {
	root := t.TempDir()
	t.Chdir(t.TempDir())
	program, want := filepath.Join(root, "bin", "emqx"), filepath.Join(root, "etc", "emqx.conf")
	for _, name := range []string{program, want} {
		if err := errors.Join(os.Mkdir(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	for dir, want := range map[string]string{"": want, "other": filepath.Join("other", "emqx.conf")} {
		t.Setenv("EMQX_ETC_DIR", dir)
		if got := findEMQXFile(program); got != want {
			t.Errorf("with EMQX_ETC_DIR=%s: got %q, want %q", dir, got, want)
		}
	}
}

func TestOnlyTheNameOfTheScriptSelectsIt(t *testing.T) {
	for line, want := range map[string]bool{
		"/opt/emqx/bin/emqx foreground": true, "/lacewing /opt/emqx/bin/emqx foreground": true, "/lacewing emqx ping": true,
		"lacewing --data-dir=/var/lib/emqx": false, "lacewing --data-dir /var/lib/emqx": false, "lacewing -c/etc/emqx": false,
	} {
		if _, got := emqxArguments(strings.Fields(line)); got != want {
			t.Errorf("%s: got %t, want %t", line, got, want)
		}
	}
}
