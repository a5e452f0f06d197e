package userfile

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// maxTitleLines is how many lines with text may precede the header.
const maxTitleLines = 20

// header is the line that names the columns.
type header struct {
	columns
	headings  []string
	delimiter rune
	padded    bool // the cells have spaces around them, as in a file that was typed or aligned
	line      int
	rest      string // the text after the header
}

// findHeader looks for the first line that names the required columns with any of the usual delimiters.
func (f *File) findHeader(text string) (h header, found bool) {
	h.rest = text
	delimiters, maxTitles := ",;\t|", maxTitleLines
	if f.isForEMQX() {
		delimiters, maxTitles = ",", 0
	}
	for titles := 0; h.rest != "" && titles <= maxTitles; {
		var line string
		line, h.rest, _ = strings.Cut(h.rest, "\n")
		h.line++
		if strings.Trim(line, " \t,;|\"") == "" {
			continue
		}
		if titles++; len(line) > maxRow {
			continue
		}
		for _, h.delimiter = range delimiters {
			r := csv.NewReader(strings.NewReader(line))
			r.Comma, r.LazyQuotes = h.delimiter, true
			h.headings, _ = r.Read() // a line that cannot be read is not the header
			h.padded = slices.ContainsFunc(h.headings, func(s string) bool { return s != strings.TrimSpace(s) })
			for i := range h.headings {
				h.headings[i] = strings.TrimSpace(h.headings[i])
			}
			var repeated string
			h.columns, repeated = f.findColumns(h.headings)
			if !h.usable() {
				continue
			}
			if repeated != "" {
				f.Fail(h.line, "the column %.40q appears twice", repeated)
				return h, false
			}
			return h, true
		}
	}
	if strings.Contains(text, ":$6$") || strings.Contains(text, ":$7$") || strings.Contains(text, ":$argon2id$") {
		f.Fail(1, "the file has no header line, and looks like a password file of mosquitto; import it with lacewing migrate run FILE")
		return h, false
	}
	example := string(f.kind) + ",password"
	if f.isForEMQX() {
		example = "user_id," + f.options.EMQXField
	}
	f.Fail(1, "the file has no header line with the columns %s, such as: %s", f.requiredFields(), example)
	return h, false
}

// scientific matches what a spreadsheet makes of a long number, such as an IMEI.
var scientific = lazyregexp.New(`^\d([.,]\d+)?E\+\d\d$`)

func (f *File) readCSV(text string) {
	h, found := f.findHeader(text)
	if !found {
		return
	}
	f.warnUnused(h.columns, "column", h.headings)
	row := &rowLimiter{Reader: strings.NewReader(h.rest)}
	r := csv.NewReader(row)
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = h.delimiter, -1, true
	r.TrimLeadingSpace = h.padded && h.delimiter != '\t'
	lines := lineFinder{text: h.rest}
	for f.ErrorCount < MaxUsers {
		row.read = 0
		start := r.InputOffset()
		cells, err := r.Read()
		if row.read > maxRow {
			line := h.line + 1 + strings.Count(h.rest[:start], "\n")
			f.Fail(line, "the row is longer than %d KB; check that its quotes are closed, and that each user has a line", maxRow>>10)
			return
		} else if bad, ok := errors.AsType[*csv.ParseError](err); ok {
			f.Fail(h.line+bad.StartLine, `a quote is misplaced or missing; enclose the value in quotes, and write a quote in it as ""`)
			continue
		} else if err != nil { // the end of the text
			return
		}
		quoted := func(field int) bool {
			if i := h.columns[field]; i >= 0 && i < len(cells) {
				line, column := r.FieldPos(i)
				return strings.HasPrefix(h.rest[min(lines.start(line)+column-1, len(h.rest)):], `"`)
			}
			return false
		}
		line, _ := r.FieldPos(0)
		if !f.addRow(&h, h.line+line, cells, quoted) {
			return
		}
	}
}

// rowLimiter ends the text when more than maxRow bytes have been read for one row. Empty lines do not count.
type rowLimiter struct {
	*strings.Reader
	read int
}

// Read implements [io.Reader].
func (r *rowLimiter) Read(p []byte) (int, error) {
	if r.read > maxRow {
		return 0, io.EOF
	}
	n, err := r.Reader.Read(p)
	r.read += n - bytes.Count(p[:n], []byte("\n"))
	return n, err
}

// addRow is add for the cells of a CSV row. quoted reports whether the cell of a field was enclosed in quotes.
func (f *File) addRow(h *header, line int, cells []string, quoted func(field int) bool) bool {
	filled := func(s string) bool { return strings.TrimSpace(s) != "" }
	u := h.user(line, cells)
	if !slices.ContainsFunc(cells, filled) || len(cells) == 1 && strings.HasPrefix(cells[0], "#") {
		return true // an empty row or a comment
	}
	if f.kind.isHeader(cells) { // of a second file that was appended
		if !slices.EqualFunc(cells, h.headings, func(a, b string) bool { return normalLabel(a) == normalLabel(b) }) {
			f.Fail(line, "the line looks like the header of another file with other columns; import each file by itself")
		}
		return true
	}
	if name := strings.TrimSpace(u.Name); name != u.Name && (name == "" || !quoted(fieldName)) {
		u.Name = name
	}
	password := strings.TrimSpace(u.Password)
	spaced := password != u.Password && !quoted(fieldPassword)
	if spaced && (h.padded || password == "") {
		u.Password, spaced = password, false
	}
	if h.padded && !quoted(fieldSalt) {
		u.Salt = strings.TrimSpace(u.Salt)
	}
	if i := h.columns[fieldSuperuser]; i >= 0 && i < len(cells) {
		cells[i] = strings.TrimSpace(cells[i])
	}
	u.Name = unguard(u.Name)
	switch {
	case len(cells) > len(h.headings) && slices.ContainsFunc(cells[len(h.headings):], filled):
		f.Fail(line, "the line has more columns than the header; enclose a value that contains %q in quotes", h.delimiter)
	case (u.Name == "NULL" || u.Name == `\N`) && !quoted(fieldName):
		f.Fail(line, "the %s is a marker for a missing value; remove the line, or enclose the name in quotes", f.kind)
	case spaced:
		f.Fail(line, "the password begins or ends with a space; remove the space, or enclose the password in quotes")
	case strings.ContainsFunc(u.Name, unicode.IsControl) || strings.Contains(u.Password, "\n"):
		f.Fail(line, "a value contains a line break or a control character; check the quotes, or use JSON")
	case scientific().MatchString(u.Name) || scientific().MatchString(u.Password):
		f.Fail(line, "a spreadsheet has shortened a long number to the form 1.23E+14; format the column as text and enter the value again")
	default:
		return f.add(u, h.columns, cells)
	}
	return true
}

// isHeader reports whether the cells of a row name the required columns.
func (k Kind) isHeader(cells []string) bool {
	if !slices.ContainsFunc(cells, passwordHeading().MatchString) { // much faster than what follows
		return false
	}
	c, _ := k.findColumns(cells)
	return c.usable()
}

var passwordHeading = lazyregexp.New(`(?i)^\W*(pass|pwd|hash)`)

// lineFinder finds the offsets of lines. It is fast when the lines are requested in about ascending order.
type lineFinder struct {
	text         string
	line, offset int // line counts from 0
}

// start returns the offset of a line, which counts from 1.
func (l *lineFinder) start(line int) int {
	for ; l.line < line-1; l.line++ {
		l.offset += strings.IndexByte(l.text[l.offset:], '\n') + 1
	}
	for ; l.line > line-1; l.line-- {
		l.offset = strings.LastIndexByte(l.text[:l.offset-1], '\n') + 1
	}
	return l.offset
}

// needsGuard reports whether a spreadsheet could run the cell as a formula. It looks past apostrophes, so that a name
// that already begins with one survives guard and unguard.
func needsGuard(cell string) bool {
	cell = strings.TrimLeft(cell, "'")
	return strings.IndexAny(cell, "\t\r\n") == 0 || strings.IndexAny(strings.TrimSpace(cell), "=+-@＝＋－＠") == 0
}

// guard prefixes a possible formula with an apostrophe, which makes a spreadsheet treat it as text.
func guard(cell string) string {
	if needsGuard(cell) {
		return "'" + cell
	}
	return cell
}

func unguard(cell string) string {
	if rest, ok := strings.CutPrefix(cell, "'"); ok && needsGuard(rest) {
		return rest
	}
	return cell
}

// QuoteCell returns text as a quoted CSV cell that a spreadsheet does not run as a formula.
func QuoteCell(text string) string { return `"` + strings.ReplaceAll(guard(text), `"`, `""`) + `"` }

// WriteCSV writes names and their password hashes. The file begins with a byte order mark, without which Excel does not
// recognize UTF-8. Every cell is quoted, so that no delimiter in a name can start a new cell.
func WriteCSV(w io.Writer, kind Kind, users iter.Seq[User]) error {
	out := bufio.NewWriter(w) // Flush reports the first error
	heading, flag := "", map[bool]string{}
	for u := range users {
		if u.Superuser { // most installations have none, and need no such column
			heading, flag = ",is_superuser", map[bool]string{false: ",false", true: ",true"}
			break
		}
	}
	out.WriteString("\ufeff" + string(kind) + ",password_hash" + heading + "\r\n")
	for u := range users {
		if _, err := out.WriteString(QuoteCell(u.Name) + "," + QuoteCell(u.Hash) + flag[u.Superuser] + "\r\n"); err != nil {
			break
		}
	}
	return out.Flush()
}
