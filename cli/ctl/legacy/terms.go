package legacy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// plainAtom matches the Erlang atoms that need no quotes.
var plainAtom = regexp.MustCompile(`^[a-z][A-Za-z0-9_@]*$`)

// atom formats name as an Erlang atom.
func atom(name string) string {
	if plainAtom.MatchString(name) {
		return name
	}
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(sanitize(name)) + "'"
}

// formatShutdownCounts formats the number of disconnects for each reason as an Erlang list of pairs. Normal
// disconnects are omitted.
func formatShutdownCounts(reasons map[string]int64) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		if name != "normal" {
			pairs = append(pairs, fmt.Sprintf("{%s,%d}", atom(name), reasons[name]))
		}
	}
	return "[" + strings.Join(pairs, ",") + "]"
}

// width is the line length at which Erlang wraps terms.
const width = 80

// namedLists formats an Erlang list of {word, [atoms]} tuples that starts at the given 1-based column. A list that is
// too long is wrapped as Erlang wraps it: one tuple per line, with as many atoms on a line as fit.
func namedLists(column int, words []string, lists map[string][]string) string {
	tuples := make([]string, len(words))
	for i, w := range words {
		tuples[i] = "{" + w + ",[" + strings.Join(lists[w], ",") + "]}"
	}
	if whole := "[" + strings.Join(tuples, ",") + "]"; utf8.RuneCountInString(whole) < width-column {
		return whole
	}
	column++
	for i, w := range words {
		closing := 0 // number of closing brackets that follow
		if i == len(words)-1 {
			closing = 1
		}
		if utf8.RuneCountInString(tuples[i]) >= width-column-closing {
			inner := column + len(w) + 3
			tuples[i] = "{" + w + ",[" + fillLines(inner, closing+2, lists[w]) + "]}"
		}
	}
	return "[" + strings.Join(tuples, ",\n"+strings.Repeat(" ", column-1)) + "]"
}

// fillLines formats atoms from the given column, with as many on each line as fit.
func fillLines(column, closing int, atoms []string) string {
	var b strings.Builder
	at := column
	for i, a := range atoms {
		n, after := utf8.RuneCountInString(a), 1 // a comma
		if i == len(atoms)-1 {
			after = closing
		}
		switch {
		case i == 0:
			at += n
		case n+1+after < width-at:
			b.WriteByte(',')
			at += n + 1
		default:
			b.WriteString(",\n" + strings.Repeat(" ", column-1))
			at = column + n
		}
		b.WriteString(a)
	}
	return b.String()
}
