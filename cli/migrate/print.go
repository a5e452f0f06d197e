package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/cli/ctl"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// width is the column at which explanations are wrapped.
const width = 110

// page builds terminal output. It sanitizes every line, because the text comes from untrusted sources.
type page struct{ bytes.Buffer }

func (p *page) line(format string, args ...any) {
	p.WriteString(sanitize(fmt.Sprintf(format, args...)) + "\n")
}

// rows adds a table, with each row's explanation and to-do below its name.
func (p *page) rows(rows []inventory.Row) {
	const form = "%-13v %8v  %-7v  %v"
	p.line("")
	p.line(form, "KIND", "COUNT", "RESULT", "NAME")
	indent := fmt.Sprintf(form, "", "", "", " ")
	for _, r := range rows {
		result := string(r.Result)
		if r.Open {
			result = "open"
		} else if r.Missing {
			result = "missing"
		}
		p.line(form, r.Kind, r.Count, result, r.Name)
		p.wrap(indent, r.Why)
		if r.Todo != "" {
			p.wrap(indent, "to do: "+r.Todo)
		}
	}
	p.line("")
}

func (p *page) wrap(indent, text string) {
	line := indent
	for word := range strings.FieldsSeq(text) {
		if line != indent && len(line)+len(word) >= width {
			p.line("%s", line)
			line = indent
		}
		line += " " + word
	}
	if line != indent {
		p.line("%s", line)
	}
}

func (p *page) print(w io.Writer) error {
	_, err := p.WriteTo(w)
	return err
}

// printJSON prints v with all non-ASCII characters escaped, because the output may go to a terminal.
func printJSON(w io.Writer, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	var out []byte
	for _, unit := range utf16.Encode(bytes.Runes(text)) {
		if unit < 0x7f {
			out = append(out, byte(unit))
		} else {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	_, err = w.Write(append(out, '\n'))
	return err
}

// sanitize returns text on one line, without URL credentials and terminal control characters.
func sanitize(text string) string {
	return ctl.Visible(stripCredentials(strings.ReplaceAll(text, "\n", "; ")))
}

var (
	urlCredentials = lazyregexp.New(`://[^/\s]*@`)
	placeholder    = lazyregexp.New(`^://(USER|ADMIN):PASSWORD@$`)
)

// stripCredentials removes the username and password from every URL in text. It keeps the placeholders that to-do texts
// use.
func stripCredentials(text string) string {
	return urlCredentials().ReplaceAllStringFunc(text, func(found string) string {
		if placeholder().MatchString(found) {
			return found
		}
		return "://"
	})
}

// joinClauses joins two clauses with a semicolon. Either may be empty.
func joinClauses(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "; " + b
}
