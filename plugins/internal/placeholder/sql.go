package placeholder

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Query is an SQL query whose values are bound parameters.
type Query struct {
	// Text is the query with a parameter in place of each bare placeholder and of each string literal that contains
	// one. It is "" for an empty query.
	Text string
	// NeedsBackslashEscapes says that the parameters are wrong under MySQL's mode NO_BACKSLASH_ESCAPES.
	NeedsBackslashEscapes bool

	params []param
}

type param struct {
	template Text
	pattern  *pattern // of LIKE; nil outside one
	lookup   bool     // it is the right operand of = in a condition, and the query has no NOT
	inResult bool     // it may end up in a result column
}

// SQL compiles a query. It rejects a query in which a placeholder cannot become a parameter, and one in which a
// percent sign could be either a placeholder or a wildcard.
func SQL(text string, known []string, d Dialect) (Query, error) {
	tokens, err := d.tokenize(strings.Trim(text, "; \t\r\n"))
	if err != nil {
		return Query{}, err
	}
	c := compiler{dialect: d, known: known, scope: scope{{}}}
	for i := 0; i < len(tokens); i++ {
		if tokens[i].kind == blankToken {
			c.out.WriteString(tokens[i].raw)
			continue
		}
		t := tokens[i]
		if t.is("%") && i+1 < len(tokens) && tokens[i+1].kind == wordToken && isLetter(tokens[i+1].raw[0]) {
			if bare, err := c.isBarePlaceholder("%" + tokens[i+1].raw); err != nil {
				return Query{}, err
			} else if bare {
				i++
				t = token{kind: placeholderToken, raw: "%" + tokens[i].raw}
			}
		}
		if err := c.add(t, firstNonBlank(tokens[i+1:])); err != nil {
			return Query{}, err
		}
		c.previous = t
	}
	return c.finish()
}

func firstNonBlank(tokens []token) token {
	if i := slices.IndexFunc(tokens, func(t token) bool { return t.kind != blankToken }); i >= 0 {
		return tokens[i]
	}
	return token{}
}

type compiler struct {
	dialect  Dialect
	known    []string
	scope    scope
	previous token // the last one that is not blank
	negates  bool  // the query has a NOT that may invert a comparison
	out      strings.Builder
	query    Query
}

// isBarePlaceholder tells a short placeholder without quotes from the remainder operator before a name.
func (c *compiler) isBarePlaceholder(text string) (bool, error) {
	if c.previous.kind == symbolToken && !c.previous.is(")", "]") || c.previous.is("like", "ilike", "select", "where", "and", "or") {
		return true, nil // no operand precedes it
	}
	if p, n, _ := scanShort(text, c.known); n == len(text) {
		return false, fmt.Errorf("%s without quotes is ambiguous: write %s for the placeholder, or a space after the operator %%", text, longSpelling(p.text))
	}
	return false, nil
}

var unescaper = strings.NewReplacer("${%}", "%", "${$}", "$")

func (c *compiler) add(t, next token) error {
	switch {
	case c.previous.raw == "" && (t.raw[0] == '"' || t.raw[0] == '\''):
		return errors.New("the query begins with a quotation mark; remove the quotes around it")
	case t.kind == stringToken:
		return c.addString(t)
	case t.kind == placeholderToken:
		template, err := Compile(t.raw, c.known)
		switch {
		case err != nil:
			return err
		case template.IsLiteral():
			c.out.WriteString(unescaper.Replace(t.raw))
			return nil
		case len(template.parts) > 1:
			return fmt.Errorf("%.40s needs single quotes around it", t.raw)
		}
		return c.bind(template, t)
	case t.kind == opaqueToken:
		if template, err := compile(t.value, c.known, scanAvailable); err != nil {
			return err
		} else if !template.IsLiteral() {
			return fmt.Errorf("%.40s is %s, in which a placeholder cannot be filled in; use plain single quotes", t.raw, t.what)
		}
		c.out.WriteString(unescaper.Replace(t.raw))
		return nil
	case c.dialect == MySQL && t.is("?"), c.dialect == PostgreSQL && len(t.raw) > 1 && t.raw[0] == '$' && isDigit(t.raw[1]):
		return fmt.Errorf("parameter %.10s has no value; write a placeholder such as ${username}", t.raw)
	case t.is("not") && !c.previous.is("is"), t.is("!"):
		c.negates = true
	}
	c.scope.advance(c.dialect, c.previous, t, next)
	c.out.WriteString(t.raw)
	return nil
}

func (c *compiler) addString(t token) error {
	percent := scanShort
	if c.scope.inFormat(c.dialect) {
		percent = scanNothing
	} else if p, _ := c.scope.pattern(); p != nil && !isWholePattern(t.value, c.known) {
		percent = scanInPattern
	}
	template, err := compile(t.value, c.known, percent)
	switch {
	case err != nil:
		return err
	case template.IsLiteral():
		c.out.WriteString(unescaper.Replace(t.raw))
		return nil
	}
	return c.bind(template, t)
}

// bind writes a parameter in place of a token.
func (c *compiler) bind(template Text, t token) error {
	p, direct := c.scope.pattern()
	switch {
	case p != nil && p.regular:
		return fmt.Errorf("%.40s is part of a regular expression, in which a value could act as a wildcard; use = or LIKE", t.raw)
	case p != nil && !direct:
		return fmt.Errorf("%.40s is part of a LIKE pattern in a way that could turn a value into a wildcard; write the pattern as one string, such as '${username}/%%'", t.raw)
	}
	clause := c.scope.clause()
	c.query.params = append(c.query.params, param{template, p, c.previous.is("=") && clause == filterClause, clause == resultClause})
	if text := c.out.String(); text != "" && isWordChar(text[len(text)-1]) {
		c.out.WriteByte(' ')
	}
	if c.dialect == MySQL {
		c.query.NeedsBackslashEscapes = c.query.NeedsBackslashEscapes || strings.Contains(t.raw, `\`)
		c.out.WriteString("? ") // the space separates it from a keyword that follows a quote directly
		return nil
	}
	c.out.WriteString("$" + strconv.Itoa(len(c.query.params)))
	if opener := c.scope.top().opener; opener == "concat" || opener == "concat_ws" || opener == "format" {
		c.out.WriteString("::text") // these functions take any type, so the server cannot infer one
	}
	c.out.WriteByte(' ')
	return nil
}

// finish checks what depends on the text after a parameter.
func (c *compiler) finish() (Query, error) {
	for i := range c.query.params {
		p := &c.query.params[i]
		p.lookup = p.lookup && !c.negates
		if p.pattern == nil {
			continue
		}
		if p.pattern.escape == "" {
			return Query{}, errors.New("a LIKE pattern with a placeholder needs an ESCAPE clause of one punctuation character, or none")
		}
		for j, part := range p.template.parts[1:] {
			before := p.template.parts[j].text
			if part.name && (len(before)-len(strings.TrimRight(before, p.pattern.escape)))%2 == 1 && !p.template.parts[j].name {
				return Query{}, fmt.Errorf("the escape character %s of a LIKE pattern precedes a placeholder; double it", p.pattern.escape)
			}
		}
		if c.dialect == MySQL && !p.pattern.explicitEscape {
			c.query.NeedsBackslashEscapes = true
		}
	}
	c.query.Text = c.out.String()
	return c.query, nil
}

// wholePatterns are the short placeholders that EMQ has in queries. In LIKE '%u' they are not read as a wildcard.
var wholePatterns = []string{"%u", "%c", "%a", "%C", "%d", "%cn", "%dn"}

func isWholePattern(text string, known []string) bool {
	return slices.Contains(wholePatterns, text) || attributeLength(text) == len(text) && slices.Contains(known, attribute)
}

// attributeLength returns the length of the %{name} at the start of text, or -1. JSON in a pattern has no such name.
func attributeLength(text string) int {
	inner, _, closed := strings.Cut(strings.TrimPrefix(text, attribute), "}")
	if !strings.HasPrefix(text, attribute) || !closed || inner == "" || strings.ContainsAny(inner, `%"' ,`) {
		return -1
	}
	return len(inner) + 3
}

// scanInPattern is the shortScanner for patterns, in which % is a wildcard. It rejects what may be meant as a
// placeholder. Before a word, as in '%admin%', that is only %u and %c, the two that are commonly joined with other text.
func scanInPattern(text string, known []string) (p part, n int, err error) {
	name, n, found := shortName(text)
	if length := attributeLength(text); length > 0 {
		name, n = text[:length], length
	} else if !found || !slices.Contains(known, name) || len(text) > n && isLetter(text[n]) && text[1] != 'u' && text[1] != 'c' {
		return p, 0, nil
	}
	return p, 0, fmt.Errorf("%s in a pattern is ambiguous: write %s for the placeholder, or ${%%}%s for the wildcard", text[:n], longSpelling(name), text[1:n])
}

// scanAvailable is the shortScanner for quoted text that is usually no template: it finds only clear placeholders.
func scanAvailable(text string, known []string) (p part, n int, err error) {
	if p, n, err = scanShort(text, known); err != nil {
		return part{}, 0, nil
	}
	return p, n, nil
}

// scanNothing is the shortScanner for formats, such as that of DATE_FORMAT.
func scanNothing(string, []string) (part, int, error) { return part{}, 0, nil }

// Args returns the values of the parameters for one client.
//
// A value that the client lacks is [Undefined], because NULL would make a condition such as '%C' <> 'lost' discard
// the row. The exception is a username or an attribute in a plain lookup: NULL matches no row there, whatever the
// column's type is.
func (q Query) Args(v Values) []any {
	args := make([]any, len(q.params))
	for i, p := range q.params {
		if _, ok := p.template.Fill(v, nil); !ok && p.lookup && !p.template.Uses("%C") && !p.template.Uses("%d") {
			continue
		}
		var escape func(string) string
		if p.pattern != nil {
			e := p.pattern.escape
			escape = strings.NewReplacer(e, e+e, "%", e+"%", "_", e+"_").Replace
		}
		args[i] = p.template.FillMissing(v, escape, Undefined)
	}
	return args
}

// Uses reports whether the query has the placeholder with that canonical name.
func (q Query) Uses(name string) bool {
	return slices.ContainsFunc(q.params, func(p param) bool { return p.template.Uses(name) })
}

// IsSingleLookup reports whether the query has one parameter, which a condition compares with =.
func (q Query) IsSingleLookup() bool { return len(q.params) == 1 && q.params[0].lookup }

// ResultNames returns the canonical names of the placeholders whose values may end up in a result column.
func (q Query) ResultNames() (names []string) {
	for _, p := range q.params {
		for _, part := range p.template.parts {
			if p.inResult && part.name && !slices.Contains(names, part.text) {
				names = append(names, part.text)
			}
		}
	}
	return names
}
