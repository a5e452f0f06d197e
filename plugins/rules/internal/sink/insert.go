package sink

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// now() is the start of the transaction in PostgreSQL, and of the statement in MySQL, so the rows of a batch share their time. This
// file finds what fills the columns of an INSERT, and whether such a time is part of a unique key.

// These match the text of an expression, in a statement or in the catalog.
var (
	sharedTime = lazyregexp.New(`(?i)\b((now|transaction_timestamp|statement_timestamp|curtime)\s*\(|unix_timestamp\s*\(\s*\)|` +
		`(current_timestamp|current_time|localtimestamp|localtime|utc_timestamp|utc_time)\b)|'now'`)
	// coarseTime matches a time that is rounded so far that separate transactions share it too, as in an hourly total.
	coarseTime = lazyregexp.New(`(?i)date_trunc\s*\(\s*'(minute|hour|day|week|month|quarter|year)|::\s*date\b|\bdate\s*\(|\bdate_format\s*\([^']*'([^%']|%[YymcdeHki])*'`)
	// uniqueValue matches a value that differs in each row.
	uniqueValue = lazyregexp.New(`(?i)\b(nextval|gen_random_uuid|uuid_generate_v[14]|uuidv[47]|uuid|uuid_short)\s*\(|\$\{` + idPlaceholder + `\}`)
)

func isSharedTime(expression string) bool {
	return sharedTime().MatchString(expression) && !coarseTime().MatchString(expression)
}

func (in insert) timestampAdvice() string {
	expression := "to_timestamp(${timestamp} / 1000.0)"
	if in.isMySQL {
		expression = "TIMESTAMPADD(MICROSECOND, ${timestamp} * 1000, '1970-01-01 00:00:00')"
	}
	return "to store the time of the message, select timestamp in the rule, and write " + expression
}

// insert is the INSERT or REPLACE of a statement, as far as its text shows it.
type insert struct {
	isMySQL bool
	table   string     // as written; "" if the statement has no INSERT
	columns []string   // nil if the statement does not list them
	values  []tokens   // the expression for each column; nil if they cannot be told apart, as in SELECT * FROM (...)
	rows    [][]tokens // the expressions of each row, as far as their columns are known; unlike values, they may name columns of a subquery
	source  string     // the text that yields the rows, including any WITH clause

	handlesConflicts bool
	conflictTarget   []string // the names in the conflict target, which may be that of a constraint; nil for any key
}

// tokens is a part of a statement, without its white space and comments.
type tokens []placeholder.SQLPiece

// find returns the position of the first of the words outside parentheses, or of the parenthesis that encloses t, or else len(t).
func (t tokens) find(words ...string) int {
	depth := 0
	for i, p := range t {
		switch {
		case depth == 0 && (p.Word == ")" || slices.Contains(words, p.Word)):
			return i
		case p.Word == "(", p.Word == "[":
			depth++
		case p.Word == ")", p.Word == "]":
			depth--
		}
	}
	return len(t)
}

func (t tokens) startsWith(words ...string) bool {
	return len(t) >= len(words) && slices.EqualFunc(t[:len(words)], words, func(p placeholder.SQLPiece, word string) bool { return p.Word == word })
}

// cutList returns the content of the parentheses with which t begins, and what follows them. inside is nil if there are none.
func (t tokens) cutList() (inside, rest tokens) {
	if !t.startsWith("(") {
		return nil, t
	}
	end := 1 + t[1:].find()
	return t[1:end], t[min(end+1, len(t)):]
}

// items returns the parts between the commas of a list.
func (t tokens) items() (items []tokens) {
	for len(t) > 0 {
		end := t.find(",")
		items, t = append(items, t[:end]), t[min(end+1, len(t)):]
	}
	return items
}

func (t tokens) String() string {
	texts := make([]string, len(t))
	for i, p := range t {
		texts[i] = p.Text
	}
	return strings.Join(texts, " ")
}

// identifier returns a name as the catalog has it, or for MySQL in lower case.
func identifier(text string) string {
	if quoted, ok := strings.CutPrefix(text, "`"); ok {
		return strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(quoted, "`"), "``", "`"))
	}
	if quoted, ok := strings.CutPrefix(text, `"`); ok {
		return strings.ReplaceAll(strings.TrimSuffix(quoted, `"`), `""`, `"`)
	}
	return strings.ToLower(text)
}

func (s *statement) tokens() tokens {
	return slices.DeleteFunc(slices.Clone(s.pieces), func(p placeholder.SQLPiece) bool {
		isComment := strings.HasPrefix(p.Text, "--") || strings.HasPrefix(p.Text, "/*") || p.Word == "" && strings.HasPrefix(p.Text, "#")
		return isComment || strings.TrimSpace(p.Text) == ""
	})
}

// parseInsert reads the first INSERT of a statement.
func (s *statement) parseInsert() (in insert) {
	all := s.tokens()
	in.isMySQL = s.dialect == placeholder.MySQL
	start := slices.IndexFunc(all, func(p placeholder.SQLPiece) bool { return p.Word == "insert" })
	var rest tokens
	switch {
	case in.isMySQL && (all.startsWith("insert") || all.startsWith("replace")):
		start, in.handlesConflicts = 0, all.startsWith("replace")
		for rest = all[1:]; len(rest) > 0 && slices.Contains(mysqlModifiers, rest[0].Word); rest = rest[1:] {
			in.handlesConflicts = in.handlesConflicts || rest[0].Word == "ignore"
		}
	case !in.isMySQL && start >= 0 && all[start:].startsWith("insert", "into"):
		rest = all[start+2:]
	default:
		return in
	}
	rest = rest[:rest.find("returning")]
	afterTable := []string{"(", "overriding", "values", "select", "with", "default"}
	if in.isMySQL {
		afterTable = append(afterTable, "value", "set", "partition")
	}
	in.table = rest[:min(rest.find(afterTable...), rest.find("as"))].String()
	if rest = rest[rest.find(afterTable...):]; rest.startsWith("partition") {
		_, rest = rest[1:].cutList()
	}
	list, rest := rest.cutList()
	for _, name := range list.items() {
		in.columns = append(in.columns, identifier(name.String()))
	}
	source := rest
	for i := range rest {
		if rest[i:].startsWith("on", "duplicate", "key") {
			source, in.handlesConflicts = rest[:i], true
			break
		}
		if rest[i:].startsWith("on", "conflict") {
			source, in.handlesConflicts = rest[:i], true
			target, after := rest[i+2:].cutList()
			if after.startsWith("on", "constraint") {
				target = after[2:min(3, len(after))]
			}
			for _, p := range target {
				in.conflictTarget = append(in.conflictTarget, identifier(p.Text))
			}
			break
		}
	}
	in.source = all[:start].String() + " " + source.String()
	source = source[source.find("values", "value", "set", "select", "with"):]
	in.rows = source.listRows()
	switch {
	case start > 0: // the values may come from the WITH clause
	case source.startsWith("values"), source.startsWith("value"):
		if row, more := source[1:].cutList(); len(more) == 0 || more.startsWith("as") {
			in.values = row.items()
		}
	case source.startsWith("set"):
		for _, assignment := range source[1:].items() {
			if len(assignment) > 2 {
				in.columns, in.values = append(in.columns, identifier(assignment[0].Text)), append(in.values, assignment[2:])
			}
		}
		in.rows = [][]tokens{in.values}
	case source.startsWith("select") && source.find("from", "union") == len(source):
		in.values = source[1:source.find("where")].items()
	}
	return in
}

// listRows returns the expressions of each row after VALUES, or of each SELECT of a union. A list ends before a *, whose width is unknown.
func (t tokens) listRows() (rows [][]tokens) {
	if t.startsWith("values") || t.startsWith("value") {
		for _, item := range t[1:].items() {
			row, _ := item[item.find("("):].cutList()
			rows = append(rows, row.items())
		}
		return rows
	}
	for t = t[t.find("select"):]; t.startsWith("select"); t = t[t.find("select"):] {
		if t = t[1:]; t.startsWith("distinct") || t.startsWith("all") {
			t = t[1:]
		}
		if t.startsWith("*", "from", "(") {
			subquery, _ := t[2:].cutList()
			rows = append(rows, subquery.listRows()...)
			continue
		}
		row := t[:t.find("from", "where", "union", "order", "limit")].items()
		if i := slices.IndexFunc(row, func(x tokens) bool { return len(x) > 0 && x[len(x)-1].Word == "*" }); i >= 0 {
			row = row[:i]
		}
		rows = append(rows, row)
	}
	return rows
}

// expression returns what fills a column, whose position in the table counts from 0. It is "" if the column gets its default.
func (in insert) expression(column string, position int) string {
	if in.columns != nil {
		position = slices.Index(in.columns, column)
	}
	switch {
	case position < 0:
	case in.values == nil:
		return in.source
	case position < len(in.values) && !strings.EqualFold(in.values[position].String(), "default"):
		return in.values[position].String()
	}
	return ""
}

// warning names a shared time that the text of the statement shows, unless it is only an additional one, or is outside the key of an
// upsert.
func (in insert) warning() string {
	inKey := slices.ContainsFunc(in.conflictTarget, func(name string) bool { return isSharedTime(in.expression(name, -1)) })
	isOnlyTime := in.conflictTarget == nil && isSharedTime(in.source) && !strings.Contains(in.source, "timestamp}")
	if !inKey && !isOnlyTime {
		return ""
	}
	return "sql stores now() or a synonym, which is when a batch of rows is written, and is the same for all its rows; " + in.timestampAdvice()
}

// mayConflictOnDefault reports whether the key on which the statement conflicts may have a column that it leaves to its default.
func (in insert) mayConflictOnDefault() bool {
	isOmitted := func(name string) bool { return name != "," && !slices.Contains(in.columns, name) }
	return in.handlesConflicts && in.columns != nil && !strings.Contains(in.source, "timestamp}") &&
		(in.conflictTarget == nil || slices.ContainsFunc(in.conflictTarget, isOmitted))
}

// keyColumn is a column of a unique key, as the catalog describes it.
type keyColumn struct {
	key, name string
	position  int    // in the table, from 0
	byDefault string // the expression of its default, which is serialDefault for a column that counts up
	isTime    bool   // it has a date or time type
}

const serialDefault = "nextval()"

// findTimeInKey looks for a unique key that has a shared time, and no column that keeps the rows apart.
func (in insert) findTimeInKey(columns []keyColumn) (found risk) {
	var timed []keyColumn
	isUnique := map[string]bool{} // by key
	for _, c := range columns {
		given := in.expression(c.name, c.position)
		if c.byDefault == serialDefault && strings.EqualFold(given, "null") { // MySQL then takes the next number
			given = ""
		}
		expression := cmp.Or(given, c.byDefault)
		isGuess := given != "" && in.values == nil // the expression is the whole source
		if isSharedTime(expression) && (!isGuess || c.isTime) {
			timed = append(timed, c)
		}
		isUnique[c.key] = isUnique[c.key] || !isGuess && uniqueValue().MatchString(expression)
	}
	for _, c := range timed {
		if isUnique[c.key] || found.conflicts {
			continue
		}
		isTarget := in.conflictTarget == nil || slices.Contains(in.conflictTarget, c.name) || slices.Contains(in.conflictTarget, c.key)
		found = risk{timeInKey: true, conflicts: in.handlesConflicts && isTarget, warning: fmt.Sprintf(
			"now() or a synonym fills the column %s of the key %s, so rows need separate transactions to stay apart, which is slow; %s", c.name, c.key, in.timestampAdvice())}
	}
	return found
}
