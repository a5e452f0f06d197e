package placeholder

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Dialect selects the syntax of a database.
type Dialect int

// The dialects. MySQL includes MariaDB.
const (
	MySQL Dialect = iota
	PostgreSQL
)

type tokenKind int

const (
	blankToken       tokenKind = iota // white space and comments
	wordToken                         // a keyword, name or number
	symbolToken                       // an operator or punctuation
	stringToken                       // a string literal
	opaqueToken                       // quoted text that cannot become a parameter
	placeholderToken                  // ${name} or %{name} outside quotes
)

type token struct {
	kind tokenKind
	raw  string
	// value is a word in lower case, a symbol, or the decoded content of quoted text.
	value string
	// what names an opaque token in errors.
	what string
}

func (t token) is(values ...string) bool {
	for _, v := range values {
		if t.value == v && (t.kind == wordToken || t.kind == symbolToken) {
			return true
		}
	}
	return false
}

// tokenize splits a query. The raw texts of the tokens add up to the query.
func (d Dialect) tokenize(text string) (tokens []token, err error) {
	for text != "" {
		t, err := d.nextToken(text)
		if err != nil {
			return nil, err
		}
		tokens, text = append(tokens, t), text[len(t.raw):]
	}
	return tokens, nil
}

var dollarTag = regexp.MustCompile(`^\$([A-Za-z_[:^ascii:]][\w[:^ascii:]]*)?\$`)

const operatorChars = "+-*/<>=~!@^&|:"

func (d Dialect) nextToken(text string) (token, error) {
	if t, ok, err := d.comment(text); ok {
		return t, err
	}
	switch c := text[0]; {
	case c <= ' ':
		return token{kind: blankToken, raw: text[:1]}, nil
	case strings.HasPrefix(text, "${"), strings.HasPrefix(text, attribute):
		end := strings.IndexByte(text, '}')
		if end < 0 {
			end = len(text) - 1 // scanBraces reports it
		}
		return token{kind: placeholderToken, raw: text[:end+1]}, nil
	case c == '\'', c == '"' && d == MySQL:
		return d.stringLiteral(text, 0)
	case c == '"', c == '`' && d == MySQL:
		n, err := quotedLength(text, false)
		if err != nil {
			return token{}, err
		}
		return token{kind: opaqueToken, raw: text[:n], value: text[1 : n-1], what: "a quoted identifier"}, nil
	case c == '$' && d == PostgreSQL && dollarTag.MatchString(text):
		tag := dollarTag.FindString(text)
		body, _, closed := strings.Cut(text[len(tag):], tag)
		if !closed {
			return token{}, fmt.Errorf("the string that begins with %.20s is not closed", tag)
		}
		return token{kind: stringToken, raw: text[:len(body)+2*len(tag)], value: body}, nil
	case isWordChar(c):
		return d.word(text)
	}
	n := 1
	for strings.IndexByte(operatorChars, text[0]) >= 0 && n < len(text) && strings.IndexByte(operatorChars, text[n]) >= 0 {
		if _, isComment, _ := d.comment(text[n:]); isComment {
			break
		}
		n++
	}
	return token{kind: symbolToken, raw: text[:n], value: text[:n]}, nil
}

func isWordChar(c byte) bool { return isLetter(c) || isDigit(c) || c == '_' || c == '$' || c >= 0x80 }

// word reads a word, or a string literal with a prefix such as E or N.
func (d Dialect) word(text string) (token, error) {
	n := 1
	for n < len(text) && isWordChar(text[n]) && !strings.HasPrefix(text[n:], "${") {
		n++
	}
	word := strings.ToLower(text[:n])
	switch rest := text[n:]; {
	case d == PostgreSQL && word == "u" && strings.HasPrefix(rest, "&'"):
		return d.stringLiteral(text, n+1)
	case !strings.HasPrefix(rest, "'"):
	case word == "n", word == "x", word == "b", d == PostgreSQL && word == "e", d == MySQL && word[0] == '_':
		return d.stringLiteral(text, n)
	}
	return token{kind: wordToken, raw: text[:n], value: word}, nil
}

// comment reads a comment, if text starts with one.
func (d Dialect) comment(text string) (t token, ok bool, err error) {
	dashes := strings.HasPrefix(text, "--") && (d == PostgreSQL || len(text) == 2 || text[2] <= ' ')
	if dashes || d == MySQL && text[0] == '#' {
		end := "\n"
		if d == PostgreSQL {
			end = "\n\r"
		}
		if n := strings.IndexAny(text, end); n >= 0 {
			text = text[:n]
		}
		return token{kind: blankToken, raw: text}, true, nil
	}
	if !strings.HasPrefix(text, "/*") {
		return t, false, nil
	}
	for i, depth := 2, 1; i < len(text); i++ {
		switch {
		case d == PostgreSQL && strings.HasPrefix(text[i:], "/*"):
			i, depth = i+1, depth+1
		case strings.HasPrefix(text[i:], "*/"):
			if i, depth = i+1, depth-1; depth > 0 {
				continue
			}
			t = token{kind: blankToken, raw: text[:i+1]}
			if d == MySQL && (strings.HasPrefix(text, "/*!") || strings.HasPrefix(text, "/*M!")) {
				t.kind, t.value, t.what = opaqueToken, t.raw, "a version-dependent comment"
			}
			return t, true, nil
		}
	}
	return t, true, errors.New("a comment that begins with /* is not closed")
}

// quotedLength returns the length of the quoted text at the start of text, with its quotes.
func quotedLength(text string, backslashes bool) (int, error) {
	quote := text[0]
	for i := 1; i < len(text); i++ {
		switch {
		case text[i] == '\\' && backslashes, text[i] == quote && i+1 < len(text) && text[i+1] == quote:
			i++
		case text[i] == quote:
			return i + 1, nil
		}
	}
	return 0, fmt.Errorf("a quotation mark (%c) is not closed", quote)
}

// mysqlEscapes are the backslash sequences that do not stand for their second character.
var mysqlEscapes = map[byte]string{'0': "\x00", 'b': "\b", 'n': "\n", 'r': "\r", 't': "\t", 'Z': "\x1a", '%': `\%`, '_': `\_`}

// stringLiteral reads a string whose opening quote is at text[start].
func (d Dialect) stringLiteral(text string, start int) (token, error) {
	prefix := strings.ToLower(text[:start])
	backslashes := d == MySQL || prefix == "e"
	n, err := quotedLength(text[start:], backslashes)
	if err != nil {
		return token{}, err
	}
	t := token{kind: stringToken, raw: text[:start+n]}
	if prefix != "" && prefix != "e" && prefix != "n" {
		t.kind, t.what = opaqueToken, "a string with a prefix"
	}
	var value strings.Builder
	for i, body := 0, text[start+1:start+n-1]; i < len(body); i++ {
		switch {
		case body[i] == text[start]:
			i++
		case body[i] != '\\' || !backslashes:
		case d == MySQL && mysqlEscapes[body[i+1]] != "":
			i++
			value.WriteString(mysqlEscapes[body[i]])
			continue
		default:
			if i++; d == PostgreSQL && (isLetter(body[i]) || isDigit(body[i])) {
				t.kind, t.what = opaqueToken, "a string with escape sequences"
			}
		}
		value.WriteByte(body[i])
	}
	t.value = value.String()
	return t, nil
}
