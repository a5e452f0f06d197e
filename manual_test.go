package main

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
)

// The manual page is one that man understands, and has every kind of command.
func TestManual(t *testing.T) {
	var out, complaints bytes.Buffer
	if code := run([]string{"manual"}, &out, &complaints); code != 0 {
		t.Fatalf("exit code %d: %s", code, complaints.String())
	}
	for _, want := range []string{".TH LACEWING 1 ", `.B ctl clients kick <clientid>`, `\fB\-d, \-\-data\-dir\fR \fIDIR\fR`, ".B config reference", "/var/lib/lacewing"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the page does not have %q", want)
		}
	}
	known := regexp.MustCompile(`^\.(TH|SH|SS|TP|PP|RS|RE|B|I|BR)( |$)`)
	for line := range strings.Lines(out.String()) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, ".") && !known.MatchString(line) || strings.HasPrefix(line, "'") {
			t.Errorf("text is taken for a request: %s", line)
		}
	}
}
