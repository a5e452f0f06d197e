package cli

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
)

// TestManual checks that the man page is valid roff and covers commands, subcommands and flags.
func TestManual(t *testing.T) {
	var out, stderr bytes.Buffer
	if code := run([]string{"manual"}, &out, &stderr); code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr.String())
	}
	for _, want := range []string{".TH LACEWING 1 ", `.B ctl clients kick <clientid>`, `\fB\-d, \-\-data\-dir\fR \fIDIR\fR`, ".B config reference", "/var/lib/lacewing"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the page does not have %q", want)
		}
	}
	known := regexp.MustCompile(`^\.(TH|SH|SS|TP|PP|RS|RE|B|I|BR)( |$)`)
	for line := range strings.Lines(out.String()) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, ".") && !known.MatchString(line) || strings.HasPrefix(line, "'") {
			t.Errorf("man would read this text as a roff request: %s", line)
		}
	}
}
