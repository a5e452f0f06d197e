package ctl

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

// printer writes a table, or with --json an array of the rows' values.
type printer struct {
	out      io.Writer
	notes    io.Writer // standard error
	empty    string    // the note for a table without rows
	json     bool
	terminal bool
	first    bool // no JSON row has been written yet
	head     []string
	tab      *tabwriter.Writer
	buffer   *bufio.Writer // behind tab, which writes each cell and its padding separately
}

// printer returns a printer for aligned lines without a heading.
func (s *session) printer(cmd *cobra.Command) *printer { return s.table(cmd, "") }

// table returns a printer for a table with the column headings head. If the table has no rows, the printer writes
// the note empty to standard error, so that scripts still read no output.
func (s *session) table(cmd *cobra.Command, empty string, head ...string) *printer {
	return &printer{
		out: cmd.OutOrStdout(), notes: cmd.ErrOrStderr(), json: s.json, terminal: s.terminal,
		empty: empty, head: head, first: true,
	}
}

// row adds a row. With --json, value is printed instead of the cells.
func (p *printer) row(value any, cells ...any) error {
	if p.json {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		lead := ",\n  "
		if p.first {
			lead = "[\n  "
		}
		p.first = false
		_, err = fmt.Fprint(p.out, lead, string(text))
		return err
	}
	if p.tab == nil {
		p.buffer = bufio.NewWriter(p.out)
		p.tab = tabwriter.NewWriter(p.buffer, 0, 8, 2, ' ', 0)
		if len(p.head) > 0 {
			fmt.Fprintln(p.tab, strings.Join(p.head, "\t")) // Flush reports errors
		}
	}
	text := make([]string, len(cells))
	for i, c := range cells {
		text[i] = p.cell(fmt.Sprint(c))
	}
	_, err := fmt.Fprintln(p.tab, strings.Join(text, "\t"))
	return cmp.Or(err, p.buffer.Flush()) // a row with one cell appears at once
}

// end finishes the table.
func (p *printer) end() error {
	switch {
	case p.json && p.first:
		_, err := fmt.Fprintln(p.out, "[]")
		return err
	case p.json:
		_, err := fmt.Fprintln(p.out, "\n]")
		return err
	case p.tab != nil:
		return cmp.Or(p.tab.Flush(), p.buffer.Flush())
	case p.empty != "":
		_, err := fmt.Fprintln(p.notes, p.empty)
		return err
	}
	return nil
}

// maxCell is the maximum width of a table cell on a terminal, in characters.
const maxCell = 60

// cell sanitizes the text of a cell. It truncates long text only in a table on a terminal.
func (p *printer) cell(text string) string {
	if len(p.head) > 0 && strings.TrimFunc(text, func(r rune) bool { return unicode.Is(unicode.Zs, r) }) != text {
		text = strconv.Quote(text) // the padding would hide a space at either end
	}
	if !p.terminal {
		return clean(text)
	}
	text = Visible(text)
	if len(p.head) > 0 && utf8.RuneCountInString(text) > maxCell {
		text = string([]rune(text)[:maxCell-1]) + "…"
	}
	return text
}

// optional returns a pointer to a flag's value, or nil if the flag is empty.
func optional[T ~string](flag string) *T {
	if flag == "" {
		return nil
	}
	v := T(flag)
	return &v
}

// orDash formats *p, or returns a dash if p is nil or *p is empty.
func orDash[T any](p *T) string {
	if p != nil {
		if text := fmt.Sprint(*p); text != "" {
			return text
		}
	}
	return "-"
}

// count formats n with a noun that has a regular plural.
func count[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// clean replaces control characters, so that text from MQTT clients cannot send escape sequences to the terminal or
// reverse the rest of a line. Output also reaches a terminal through a pipe.
func clean(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r < ' ' || r >= 0x7f && r < 0xa0:
			b.WriteRune('\uFFFD')
		case r >= '\u202A' && unicode.Is(unicode.Bidi_Control, r): // not the marks, which are part of ordinary text
			fmt.Fprintf(&b, "<U+%04X>", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// copyVisible copies lines of untrusted text to a terminal.
func copyVisible(out io.Writer, in io.Reader) error {
	for lines := bufio.NewReader(in); ; {
		line, err := lines.ReadString('\n')
		text := strings.TrimRight(line, "\r\n")
		if _, err := io.WriteString(out, Visible(text)+line[len(text):]); err != nil {
			return err
		}
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// Visible makes untrusted text safe to show on a terminal. It replaces control characters, and shows invisible and
// direction-changing characters as their code points.
func Visible(s string) string {
	var b strings.Builder
	for _, r := range clean(s) {
		if unicode.In(r, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point) || r == '\u2800' {
			fmt.Fprintf(&b, "<U+%04X>", r)
			continue
		}
		b.WriteRune(r)
	}
	return b.String()
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}

// show prints the result of a request: with --json the response itself, and otherwise with text. If the request has
// failed, it only returns err.
func (s *session) show(cmd *cobra.Command, raw json.RawMessage, err error, text func() error) error {
	switch {
	case err != nil:
		return err
	case s.json:
		return printJSON(cmd.OutOrStdout(), raw)
	}
	return text()
}

// printJSON writes a response as indented JSON.
func printJSON(out io.Writer, raw json.RawMessage) error {
	var b bytes.Buffer
	if err := json.Indent(&b, raw, "", "  "); err != nil {
		return fmt.Errorf("invalid response from the node: %w", err)
	}
	_, err := fmt.Fprintln(out, b.String())
	return err
}

// report prints one line about the command's result. With --json, it prints only "ok".
func (s *session) report(cmd *cobra.Command, format string, args ...any) error {
	if s.json {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), `"ok"`)
		return err
	}
	text := fmt.Sprintf(format, args...)
	if s.terminal {
		text = Visible(text)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), clean(text))
	return err
}

// orZero returns *p, or the zero value if p is nil.
func orZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
