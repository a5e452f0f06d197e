package legacy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// plainAtom is an atom of Erlang that is written without quotes.
var plainAtom = regexp.MustCompile(`^[a-z][A-Za-z0-9_@]*$`)

// quoted writes a name as an atom.
func quoted(name string) string {
	if plainAtom.MatchString(name) {
		return name
	}
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(bare(name)) + "'"
}

// ends writes how often connections have ended for each reason, as a list of pairs. What
// was in order is not among them.
func ends(reasons map[string]int64) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		if name != "normal" {
			pairs = append(pairs, fmt.Sprintf("{%s,%d}", quoted(name), reasons[name]))
		}
	}
	return "[" + strings.Join(pairs, ",") + "]"
}

// width is the length of a line that terms are fitted into.
const width = 80

// namedLists writes a list of tuples, each a word and a list of atoms, from a column on (the first is 1). What does not fit into a line is
// broken as Erlang does it: tuples each on a line, atoms as many as go on one.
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
		closing := 0 // brackets that follow
		if i == len(words)-1 {
			closing = 1
		}
		if utf8.RuneCountInString(tuples[i]) >= width-column-closing {
			inner := column + len(w) + 3
			tuples[i] = "{" + w + ",[" + filled(inner, closing+2, lists[w]) + "]}"
		}
	}
	return "[" + strings.Join(tuples, ",\n"+strings.Repeat(" ", column-1)) + "]"
}

// filled writes atoms from a column on, as many as fit on each line.
func filled(column, closing int, atoms []string) string {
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
