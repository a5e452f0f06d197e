package placeholder

import "slices"

// scope follows the nesting of a query far enough to tell what a value is used for: as part of a pattern, as a format,
// or in a result column. It does not validate the query.
type scope []level

// level is the whole query, or what lies between parentheses, brackets, or CASE and END.
type level struct {
	opener   string // the word before the parenthesis, such as the name of a function
	argument int    // the number of commas so far
	clause   clause
	pattern  *pattern // the pattern operand that is being read, or nil
}

type clause int

const (
	noClause     clause = iota
	resultClause        // the columns of SELECT
	filterClause        // WHERE, ON and HAVING
	otherClause
)

// pattern is the right operand of LIKE or of a regular expression operator.
type pattern struct {
	regular bool
	// escape is the escape character of LIKE. It is "" if the ESCAPE clause is not a single character.
	escape         string
	explicitEscape bool
	// unclear says that MySQL's || has been read, which is OR or a concatenation depending on sql_mode.
	unclear bool
}

var (
	clauses = map[string]clause{
		"select": resultClause, "values": resultClause, "returning": resultClause, "set": resultClause,
		"where": filterClause, "on": filterClause, "having": filterClause,
		"from": otherClause, "join": otherClause, "group": otherClause, "order": otherClause, "limit": otherClause,
		"union": otherClause, "intersect": otherClause, "except": otherClause,
	}
	// endsOperand lists what ends the right operand of LIKE, besides a clause.
	endsOperand = []string{"and", "or", "xor", "&&", "when", "then", "else", "as", "is", "in", "between", ",", ";", "=", "<>", "!=", "<", ">", "<=", ">="}
	// keepsEscapes lists the openers that pass an escaped value on without damaging its escapes.
	keepsEscapes = []string{"", "like", "ilike", "any", "all", "some", "array", "binary", "cast", "convert", "concat", "concat_ws", "coalesce", "ifnull", "lower", "upper", "lcase", "ucase"}
	// regexpFunctions take a regular expression as their second argument.
	regexpFunctions = []string{
		"regexp_like", "regexp_instr", "regexp_substr", "regexp_replace", "regexp_count", "regexp_match", "regexp_matches", "regexp_split_to_array", "regexp_split_to_table",
	}
	// formatArguments gives, for a function, the position of the argument in which % begins a format specifier.
	formatArguments = [...]map[string]int{
		MySQL:      {"date_format": 1, "time_format": 1, "str_to_date": 1, "from_unixtime": 1},
		PostgreSQL: {"format": 0},
	}
)

func (s scope) top() *level { return &s[len(s)-1] }

// advance takes note of a token that is neither a string nor a placeholder. Missing neighbours are zero tokens.
func (s *scope) advance(d Dialect, previous, t, next token) {
	top := s.top()
	if previous.is(".") && t.kind == wordToken { // a column may have the name of a keyword
		return
	}
	switch c, isClause := clauses[t.value]; {
	case t.is("(", "["):
		opener := ""
		if previous.kind == wordToken {
			opener = previous.value
		}
		*s = append(*s, level{opener: opener})
	case t.is("case"):
		*s = append(*s, level{opener: "case"})
	case t.is(")", "]"), t.is("end") && top.opener == "case":
		if len(*s) > 1 {
			*s = (*s)[:len(*s)-1]
		}
	case t.is("like") && !previous.is("sounds"), d == PostgreSQL && t.is("ilike", "~~", "~~*", "!~~", "!~~*"):
		top.pattern = &pattern{escape: `\`}
	case d == MySQL && t.is("regexp", "rlike"), d == PostgreSQL && t.is("similar", "~", "~*", "!~", "!~*"):
		top.pattern = &pattern{regular: true}
	case t.is("escape") && top.pattern != nil:
		top.pattern.escape, top.pattern.explicitEscape = "", true
		if next.kind == stringToken && len(next.value) == 1 && !isWordChar(next.value[0]) && next.value != "%" {
			top.pattern.escape = next.value
		}
		top.pattern = nil
	case d == MySQL && t.is("||") && top.pattern != nil:
		top.pattern.unclear = true
	case isClause && t.kind == wordToken:
		top.pattern = nil
		if top.clause != noClause || c == resultClause && !previous.is("character") || len(*s) == 1 { // FROM is also part of TRIM
			top.clause = c
		}
	case t.is(endsOperand...):
		top.pattern = nil
		if t.is(",") {
			top.argument++
		}
	}
}

// pattern returns the pattern that a value at this point becomes part of, or nil. direct reports whether escapes in
// the value reach the pattern intact.
func (s scope) pattern() (p *pattern, direct bool) {
	direct = true
	for _, l := range slices.Backward(s) {
		switch {
		case l.pattern != nil:
			return l.pattern, direct && !l.pattern.unclear
		case l.argument == 1 && slices.Contains(regexpFunctions, l.opener):
			return &pattern{regular: true}, false
		case l.clause == filterClause: // a condition of a subquery only selects the pattern
			return nil, false
		}
		direct = direct && l.clause == noClause && slices.Contains(keepsEscapes, l.opener)
	}
	return nil, false
}

// clause returns the innermost clause.
func (s scope) clause() clause {
	for _, l := range slices.Backward(s) {
		if l.clause != noClause {
			return l.clause
		}
	}
	return noClause
}

// inFormat reports whether this point is the format argument of a function.
func (s scope) inFormat(d Dialect) bool {
	position, ok := formatArguments[d][s.top().opener]
	return ok && position == s.top().argument
}
