package sink

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// In PostgreSQL, now() is the start of the transaction, so all rows of a batch get the same time. This file finds the columns that
// such a time fills, and whether they are part of a unique key.

// These match the text of an expression, in a statement or in the catalog.
var (
	sharedTime = lazyregexp.New(`(?i)\b((now|transaction_timestamp|statement_timestamp)\s*\(|(current_timestamp|current_time|localtimestamp|localtime)\b)|'now'`)
	// coarseTime matches a time that is rounded so far that separate transactions share it too, as in an hourly total.
	coarseTime = lazyregexp.New(`(?i)date_trunc\s*\(\s*'(minute|hour|day|week|month|quarter|year)|::\s*date\b`)
	// uniqueValue matches a value that differs in each row.
	uniqueValue = lazyregexp.New(`(?i)\b(nextval|gen_random_uuid|uuid_generate_v[14]|uuidv[47])\s*\(|\$\{` + idPlaceholder + `\}`)
)

func isSharedTime(expression string) bool {
	return sharedTime().MatchString(expression) && !coarseTime().MatchString(expression)
}

const timestampAdvice = "to store the time of the message, select timestamp in the rule, and write to_timestamp(${timestamp} / 1000.0)"

// insert is the INSERT of a PostgreSQL statement, as far as its text shows it.
type insert struct {
	table   string   // as written; "" if the statement has no INSERT
	columns []string // nil if the statement does not list them
	values  []string // the expression for each column; nil if they cannot be told apart, as in SELECT * FROM (...)
	source  string   // the text that yields the rows, including any WITH clause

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

// items returns the texts between the commas of a list.
func (t tokens) items() (items []string) {
	for len(t) > 0 {
		end := t.find(",")
		items, t = append(items, t[:end].String()), t[min(end+1, len(t)):]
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

// identifier returns a name as the catalog has it.
func identifier(text string) string {
	if quoted, ok := strings.CutPrefix(text, `"`); ok {
		return strings.ReplaceAll(strings.TrimSuffix(quoted, `"`), `""`, `"`)
	}
	return strings.ToLower(text)
}

// parseInsert reads the first INSERT of a PostgreSQL statement.
func (s *statement) parseInsert() (in insert) {
	all := tokens(slices.DeleteFunc(slices.Clone(s.pieces), func(p placeholder.SQLPiece) bool {
		return strings.TrimSpace(p.Text) == "" || strings.HasPrefix(p.Text, "--") || strings.HasPrefix(p.Text, "/*")
	}))
	start := slices.IndexFunc(all, func(p placeholder.SQLPiece) bool { return p.Word == "insert" })
	if s.dialect != placeholder.PostgreSQL || start < 0 || !all[start:].startsWith("insert", "into") {
		return in
	}
	rest := all[start+2:]
	rest = rest[:rest.find("returning")]
	in.table = rest[:rest.find("(", "as", "overriding", "values", "select", "with", "default")].String()
	list, rest := rest[rest.find("(", "overriding", "values", "select", "with", "default"):].cutList()
	for _, name := range list.items() {
		in.columns = append(in.columns, identifier(name))
	}
	source := rest
	for i := range rest {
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
	switch source = source[source.find("values", "select", "with"):]; {
	case start > 0: // the values may come from the WITH clause
	case source.startsWith("values"):
		if row, more := source[1:].cutList(); len(more) == 0 {
			in.values = row.items()
		}
	case source.startsWith("select") && source.find("from", "union") == len(source):
		in.values = source[1:source.find("where")].items()
	}
	return in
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
	case position < len(in.values) && !strings.EqualFold(in.values[position], "default"):
		return in.values[position]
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
	return "sql stores now() or a synonym, which is when a batch of rows is written, and is the same for all its rows; " + timestampAdvice
}

// mayConflictOnDefault reports whether the key on which the statement conflicts may have a column that it leaves to its default.
func (in insert) mayConflictOnDefault() bool {
	isOmitted := func(name string) bool { return name != "," && !slices.Contains(in.columns, name) }
	return in.handlesConflicts && in.columns != nil && !strings.Contains(in.source, "timestamp}") &&
		(in.conflictTarget == nil || slices.ContainsFunc(in.conflictTarget, isOmitted))
}

// pgKeyColumns returns a row for each column of each unique key of the table $1: the name of the key, and the name, the position, the
// default and the type category of the column. An identity column has the default nextval().
const pgKeyColumns = `SELECT k.relname, a.attname,
	(SELECT count(*) FROM pg_attribute b WHERE b.attrelid = a.attrelid AND b.attnum > 0 AND b.attnum < a.attnum AND NOT b.attisdropped),
	CASE WHEN a.attidentity <> '' THEN 'nextval()' ELSE coalesce(pg_get_expr(d.adbin, d.adrelid), t.typdefault, '') END, t.typcategory
FROM pg_index i JOIN pg_class k ON k.oid = i.indexrelid
	JOIN pg_attribute a ON a.attrelid = i.indrelid AND (a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])
		OR i.indexprs IS NOT NULL AND a.attnum IN (SELECT refobjsubid FROM pg_depend WHERE objid = i.indexrelid AND refobjid = i.indrelid AND refobjsubid > 0))
	JOIN pg_type t ON t.oid = a.atttypid
	LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE i.indrelid = to_regclass($1) AND (i.indisunique OR i.indisexclusion) ORDER BY 1, 3`

// inspect looks for a unique key that has the time of the transaction, and no column that keeps the rows apart.
func (db *postgreSQL) inspect(ctx context.Context) (found risk) {
	in := db.parseInsert()
	if in.table == "" {
		return found
	}
	type timedColumn struct{ key, name string }
	var timed []timedColumn
	isUnique := map[string]bool{} // by key
	for _, row := range db.conn.ExecParams(ctx, pgKeyColumns, texts(in.table), nil, nil, nil).Read().Rows {
		key, column := string(row[0]), string(row[1])
		position, _ := strconv.Atoi(string(row[2])) // it is a count
		given := in.expression(column, position)
		expression := cmp.Or(given, string(row[3]))
		isGuess := given != "" && in.values == nil // the expression is the whole source
		if isSharedTime(expression) && (!isGuess || string(row[4]) == "D") {
			timed = append(timed, timedColumn{key, column})
		}
		isUnique[key] = isUnique[key] || !isGuess && uniqueValue().MatchString(expression)
	}
	for _, c := range timed {
		if isUnique[c.key] || found.conflicts {
			continue
		}
		isTarget := in.conflictTarget == nil || slices.Contains(in.conflictTarget, c.name) || slices.Contains(in.conflictTarget, c.key)
		found = risk{timeInKey: true, conflicts: in.handlesConflicts && isTarget, warning: fmt.Sprintf(
			"now() or a synonym fills the column %s of the key %s, so rows need separate transactions to stay apart, which is slow; %s", c.name, c.key, timestampAdvice)}
	}
	return found
}
