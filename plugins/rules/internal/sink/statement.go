package sink

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const (
	// rowsPerStatement is the number of rows that one INSERT takes. More would cost more to parse than they save.
	rowsPerStatement = 50
	maxParameters    = 1000 // of one row; both protocols allow 65,535 in a statement
)

// statement is the SQL of a sink, with parameters in place of its placeholders.
type statement struct {
	dialect    placeholder.Dialect
	pieces     []placeholder.SQLPiece
	parameters []template
	words      []string // the keywords, names and symbols
	// The pieces from tupleStart up to tupleEnd are the list after VALUES, if it can be repeated for several rows. Otherwise
	// both are 0.
	tupleStart, tupleEnd int
}

func parseStatement(text string, d placeholder.Dialect) (*statement, error) {
	pieces, err := d.Split(strings.TrimRight(text, "; \t\r\n"))
	if err != nil {
		return nil, fmt.Errorf("sql: %w", err)
	}
	s := &statement{dialect: d, pieces: pieces}
	var words []string
	for _, p := range pieces {
		switch t := parseTemplate(p.Parameter); {
		case p.Parameter == p.Text && !t.hasPlaceholders():
			return nil, fmt.Errorf("sql: %.40s is not a placeholder such as ${payload.temp}", p.Text)
		case p.Parameter != "":
			s.parameters = append(s.parameters, t)
		case p.Word == ";":
			return nil, errors.New("sql must be a single statement")
		case p.Word == "?" && d == placeholder.MySQL, strings.HasPrefix(p.Word, "$") && d == placeholder.PostgreSQL:
			return nil, fmt.Errorf("sql: use a placeholder such as ${temp} in place of %s", p.Text)
		case p.Word != "":
			words = append(words, p.Word)
		}
	}
	// Other statements could end the transaction, or commit implicitly.
	if len(words) == 0 || !slices.Contains([]string{"insert", "replace", "update", "delete", "merge", "with", "select", "call"}, words[0]) {
		return nil, errors.New("sql must begin with INSERT, REPLACE, UPDATE, DELETE, MERGE, WITH, SELECT or CALL")
	}
	if len(s.parameters) > maxParameters {
		return nil, fmt.Errorf("sql has more than %d placeholders", maxParameters)
	}
	s.words = words
	// In PostgreSQL, one statement cannot update a row twice, and a subquery would not see the earlier rows.
	if words[0] == "insert" && !slices.Contains(words, "select") && (d == placeholder.MySQL || !slices.Contains(words, "update")) {
		s.findTuple()
	}
	return s, nil
}

// findTuple finds the only parenthesized list after VALUES, if it has all the parameters.
func (s *statement) findTuple() {
	isParameter := func(p placeholder.SQLPiece) bool { return p.Parameter != "" }
	nextWord := func(from int) (int, string) {
		for i := from; i < len(s.pieces); i++ {
			if w := s.pieces[i].Word; w != "" {
				return i, w
			}
		}
		return len(s.pieces), ""
	}
	values := slices.IndexFunc(s.pieces, func(p placeholder.SQLPiece) bool { return p.Word == "values" })
	start, word := nextWord(values + 1)
	if values < 0 || word != "(" || slices.ContainsFunc(s.pieces[:start], isParameter) {
		return
	}
	for i, depth := start, 0; i < len(s.pieces); i++ {
		switch s.pieces[i].Word {
		case "(":
			depth++
		case ")":
			if depth--; depth > 0 {
				continue
			}
			if _, word := nextWord(i + 1); slices.Contains([]string{"", "on", "as"}, word) && !slices.ContainsFunc(s.pieces[i:], isParameter) {
				s.tupleStart, s.tupleEnd = start, i+1
			}
			return
		}
	}
}

// mysqlModifiers can come between the first word of a statement and its table.
var mysqlModifiers = []string{"low_priority", "high_priority", "delayed", "quick", "ignore", "into", "from"}

// targetName returns the parts of the name of the table that a MySQL statement changes or of the procedure that it calls, or nil.
func (s *statement) targetName() (name []string) {
	pieces := slices.DeleteFunc(slices.Clone(s.pieces), func(p placeholder.SQLPiece) bool { return p.Word == "" && !strings.HasPrefix(p.Text, "`") })
	if !slices.Contains([]string{"insert", "replace", "update", "delete", "call"}, pieces[0].Word) {
		return nil
	}
	for pieces = pieces[1:]; len(pieces) > 0 && slices.Contains(mysqlModifiers, pieces[0].Word); {
		pieces = pieces[1:]
	}
	for i := 0; i < len(pieces) && (i == 0 || pieces[i-1].Word == "."); i += 2 {
		name = append(name, strings.ReplaceAll(strings.Trim(pieces[i].Text, "`"), "``", "`"))
	}
	return name
}

// mayEndTransaction reports whether the statement calls a MySQL procedure, which can commit or roll back. PostgreSQL forbids that
// inside a transaction.
func (s *statement) mayEndTransaction() bool {
	return s.dialect == placeholder.MySQL && s.words[0] == "call"
}

// maxRows returns the number of rows that one statement can take.
func (s *statement) maxRows() int {
	if s.tupleEnd == 0 {
		return 1
	}
	return rowsPerStatement
}

// text returns the statement for a number of rows up to maxRows.
func (s *statement) text(rows int) string {
	var b []byte
	n := 0
	write := func(pieces []placeholder.SQLPiece) {
		for _, p := range pieces {
			switch {
			case p.Parameter == "":
				b = append(b, p.Text...)
			case s.dialect == placeholder.MySQL:
				b = append(b, '?')
			default:
				n++
				b = strconv.AppendInt(append(b, '$'), int64(n), 10)
			}
		}
	}
	write(s.pieces[:s.tupleEnd])
	for range rows - 1 {
		b = append(b, ',')
		write(s.pieces[s.tupleStart:s.tupleEnd])
	}
	write(s.pieces[s.tupleEnd:])
	return string(b)
}

// argument returns the value of a parameter. It is neither an array nor an object.
func argument(t template, r *queuedRow) rulesql.Value {
	p, sole := t.sole()
	if !sole {
		if missing, _ := findMissing(t, r); missing != "" {
			return rulesql.Value{}
		}
		return rulesql.StringValue(string(t.append(nil, r, nil)))
	}
	v := r.value(p)
	if v.Kind() == rulesql.Array || v.Kind() == rulesql.Object {
		return rulesql.StringValue(r.Format(v))
	}
	return v
}

// findMissing returns the name of a placeholder in a quoted string that has no value, or "". hasOthers reports whether another value of
// the row is in that string. In a string that is JSON, null is a value.
func findMissing(t template, r *queuedRow) (name string, hasOthers bool) {
	for _, p := range t {
		if p.Name == "" || p.Name == idPlaceholder {
			continue
		}
		if v := r.value(p); !isMissing(v) || v.Kind() == rulesql.Null && beginsLikeJSON(t[0].Literal) {
			hasOthers = true
		} else {
			name = p.Name
		}
	}
	return name, hasOthers
}

// checkParameter returns an unfit if a value would be altered or lost.
func checkParameter(t template, r *queuedRow, needText bool) error {
	if len(t) > 1 {
		if missing, hasOthers := findMissing(t, r); missing != "" && hasOthers {
			return unfitf("${%s} has no value, and NULL in place of its quoted string would lose the other values in it: "+
				"select a default with coalesce, or with CASE WHEN is_null_var(...) if it can be null", missing)
		}
	}
	return t.check(r, needText)
}

// checkRows sets the fault of each row whose values would be altered, and returns one of these faults. needText reports
// whether a parameter can hold only text.
func (s *statement) checkRows(rows []*queuedRow, needText func(parameter int) bool) (fault error) {
	for _, r := range rows {
		for i, t := range s.parameters {
			if err := checkParameter(t, r, needText(i)); err != nil {
				r.fault, fault = err, err
				break
			}
		}
	}
	return fault
}

// appendScalar appends a value that is not missing as text. Unlike the function str, it writes a whole float without a point.
func appendScalar(dst []byte, v rulesql.Value) []byte {
	switch v.Kind() {
	case rulesql.Bool:
		return strconv.AppendBool(dst, v.Bool())
	case rulesql.Int:
		return strconv.AppendInt(dst, v.Int(), 10)
	case rulesql.Float:
		if text := v.ExactText(); text != "" {
			return append(dst, text...)
		}
		return strconv.AppendFloat(dst, v.Float(), 'f', -1, 64)
	}
	return append(dst, v.Str()...)
}

// appendJSONArgument appends v, which is the argument for t, as the text of a JSON column. A string stays a string, unless it stands for JSON.
func appendJSONArgument(dst []byte, v rulesql.Value, t template, r *queuedRow) []byte {
	if p, sole := t.sole(); sole {
		if original := r.value(p); original.Kind() == rulesql.String && !r.holdsJSON(p, original) {
			return rulesql.Row{Value: original}.AppendJSON(dst)
		}
	}
	return appendScalar(dst, v)
}

func (s *statement) preview(r *queuedRow) (string, error) {
	b := []byte(s.text(1))
	for i, t := range s.parameters {
		b = fmt.Appendf(b, "\n-- parameter %d: ", i+1)
		if v := argument(t, r); isMissing(v) {
			b = append(b, "NULL"...)
		} else {
			b = rulesql.Row{Value: v}.AppendJSON(b)
		}
	}
	return string(b), nil
}
