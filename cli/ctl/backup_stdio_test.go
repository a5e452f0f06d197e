package ctl

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestBackupThroughStandardStreams(t *testing.T) {
	pipe := func(n *node.Node, input string, args ...string) (stdout, stderr string, err error) {
		var out, errs bytes.Buffer
		c := Command()
		c.SetArgs(append([]string{"--data-dir", dataDir(n)}, args...))
		c.SetIn(strings.NewReader(input))
		c.SetOut(&out)
		c.SetErr(&errs)
		c.SilenceErrors, c.SilenceUsage = true, true
		err = c.ExecuteContext(t.Context())
		return out.String(), errs.String(), err
	}
	from := start(t)
	_, err := ctl(t.Context(), from, "banned", "add", "username", "pump1")
	testkit.Must(t, err)
	for _, args := range [][]string{{"backup", "-"}, {"backup", "--full", "-"}, {"backup", "--full", "--json", "/dev/stdout"}} {
		file, report, err := pipe(from, "", args...)
		if err != nil || !strings.Contains(report, "to standard output") && !strings.Contains(report, `"sessions"`) {
			t.Fatalf("%v: got %q, %v; want a report on standard error", args, report, err)
		}
		to := start(t)
		led(t, to)
		if _, _, err := pipe(to, file[:len(file)-1], "restore", "-"); err == nil {
			t.Errorf("%v: a truncated backup was restored", args)
		}
		if out, _, err := pipe(to, file, "restore", "-"); err != nil || !strings.Contains(out, "from standard input") {
			t.Fatalf("%v: the restore printed %q, %v", args, out, err)
		}
		if out, err := ctl(t.Context(), to, "banned", "list"); !strings.Contains(out, "pump1") {
			t.Errorf("%v: got the bans %q, %v after the restore", args, out, err)
		}
	}
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	testkit.Must(t, err)
	defer null.Close()
	testkit.Must(t, run(t.Context(), null, []string{"--data-dir", dataDir(from), "backup", "-"})) // a device, but not a terminal
	if _, _, err := pipe(from, gzipMagic+"\x08", "restore", "-"); err == nil || !strings.Contains(err.Error(), "gunzip") {
		t.Errorf("got %v for compressed input, want advice", err)
	}
	if _, _, err := pipe(from, "", "restore", "-"); err == nil || !strings.Contains(err.Error(), "with -i") {
		t.Errorf("got %v for empty input, want advice", err)
	}
}

func TestNoBackupIsRequestedForAnUnusablePath(t *testing.T) {
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	for _, name := range []string{t.TempDir(), filepath.Join(t.TempDir(), "missing", "file")} {
		_, err := saveBackup(cmd, name, func(context.Context) (io.ReadCloser, error) { return nil, io.EOF }, nil)
		if err == nil || !strings.Contains(err.Error(), "cannot write") {
			t.Errorf("%s: got %v, want an error about the file", name, err)
		}
	}
}
