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

type writeCounter struct {
	strings.Builder
	writes int
}

func (w *writeCounter) Write(b []byte) (int, error) {
	w.writes++
	return w.Builder.Write(b)
}

func TestTableIsWrittenInBlocks(t *testing.T) {
	var out writeCounter
	p := &printer{out: &out}
	if err := p.row(nil, "title"); err != nil || out.String() != "title\n" {
		t.Fatalf("after a row with one cell: got %q and %v, want the row at once", out.String(), err)
	}
	for range 100 {
		if err := p.row(nil, "a", "b"); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.end(); err != nil {
		t.Fatal(err)
	}
	if want := "title\n" + strings.Repeat("a  b\n", 100); out.String() != want || out.writes != 2 {
		t.Errorf("got %q in %d writes, want %q in 2", out.String(), out.writes, want)
	}
}
