package rulesql

import "strings"

// Template is text with placeholders such as ${a.b}, which refer to the values of a row. It is immutable.
type Template struct {
	parts []Part
}

// Part is either literal text or a placeholder of a [Template].
type Part struct {
	Literal string
	// Name is the path of a placeholder, such as "a.b", or "." for the whole row. It is empty for literal text.
	Name string
	keys []string
}

// ParseTemplate parses text. Anything that is not a well-formed placeholder is literal text, and ${$} is a dollar sign.
func ParseTemplate(text string) *Template {
	t := &Template{}
	var literal strings.Builder
	endLiteral := func() {
		if literal.Len() > 0 {
			t.parts = append(t.parts, Part{Literal: literal.String()})
			literal.Reset()
		}
	}
	for {
		before, rest, found := strings.Cut(text, "${")
		literal.WriteString(before)
		if !found {
			endLiteral()
			return t
		}
		n := 0
		for n < len(rest) && (isWordByte(rest[n]) || rest[n] == '.') {
			n++
		}
		switch {
		case strings.HasPrefix(rest, "$}"):
			literal.WriteByte('$')
			text = rest[2:]
		case n == 0 || !strings.HasPrefix(rest[n:], "}"):
			literal.WriteString("${")
			text = rest
		default:
			endLiteral()
			p := Part{Name: ".", keys: strings.FieldsFunc(rest[:n], func(r rune) bool { return r == '.' })}
			if len(p.keys) > 0 {
				p.Name = strings.Join(p.keys, ".")
			}
			t.parts, text = append(t.parts, p), rest[n+1:]
		}
	}
}

// Parts returns the literal texts and placeholders in order. The caller must not change them.
func (t *Template) Parts() []Part { return t.parts }

// Append appends the text for a row. Values are formatted as by the function str, and are not escaped.
func (t *Template) Append(dst []byte, r Row) []byte {
	for i := range t.parts {
		if p := &t.parts[i]; p.Name == "" {
			dst = append(dst, p.Literal...)
		} else {
			dst = appendText(dst, p.Value(r), r.UndefinedAsText)
		}
	}
	return dst
}

// Check returns an error if Append would have to write binary data as JSON.
func (t *Template) Check(r Row) error {
	for _, p := range t.parts {
		if err := p.Check(p.Value(r), false); err != nil {
			return err
		}
	}
	return nil
}

// Check is [Value.CheckText] for v, the value of the placeholder. A string may be binary data unless needText is set.
func (p Part) Check(v Value, needText bool) error {
	if v.Kind() == String && !needText {
		return nil
	}
	if _, found := v.findBinary(); !found {
		return nil
	}
	if p.Name == "." {
		return v.CheckText("the row")
	}
	return v.CheckText("${" + p.Name + "}")
}

// Render is like Append, but returns a string that does not refer to the row.
func (t *Template) Render(r Row) string {
	if len(t.parts) == 1 && t.parts[0].Name == "" {
		return t.parts[0].Literal
	}
	return string(t.Append(nil, r))
}

// Value returns the value of a placeholder in a row, or the text of a literal part. An object has a binary payload and binary
// Correlation Data in Base64.
func (p Part) Value(r Row) Value {
	if p.Name == "" {
		return StringValue(p.Literal)
	}
	v := r.Value
	for _, key := range p.keys {
		v = v.enter().Member(key)
	}
	v, _ = v.encodeBinaryFields()
	return v
}

// enter returns the value in which a path continues: v itself, or the content of a string that is JSON.
func (v Value) enter() Value {
	if v.Kind() != String {
		return v
	}
	decoded, ok := v.asJSON()
	switch {
	case !ok:
		return Value{}
	case v.IsInvented():
		return decoded.asInvented()
	}
	return decoded
}
