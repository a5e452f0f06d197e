package ctl

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestStreamExportToTerminal(t *testing.T) {
	const csv = "topic,client\r\na\x1b[2J,b\u202e\r\nlast"
	for terminal, want := range map[bool]string{false: csv, true: "topic,client\r\na\uFFFD[2J,b<U+202E>\r\nlast"} {
		var out strings.Builder
		cmd := &cobra.Command{}
		cmd.SetOut(&out)
		download := &exportProgress{body: io.NopCloser(strings.NewReader(csv)), csv: true, progress: newProgress(cmd)}
		if err := (&session{terminal: terminal}).saveExport(cmd, "-", download); err != nil || out.String() != want {
			t.Errorf("terminal = %v: got %q and %v, want %q", terminal, out.String(), err, want)
		}
	}
}

func TestTableShowsSpacesAroundAName(t *testing.T) {
	for name, want := range map[string]string{"ann": "ann", "ann lee": "ann lee", "ann ": `"ann "`, "\u00a0ann": `"\u00a0ann"`} {
		for _, terminal := range []bool{false, true} {
			if got := (&printer{head: []string{"USER"}, terminal: terminal}).cell(name); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	}
}
