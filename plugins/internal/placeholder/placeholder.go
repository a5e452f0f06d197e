// Package placeholder fills a client's values into the queries, commands and requests of a configuration: %u or
// ${username} for its username, %c or ${clientid} for its client ID, and so on. A template is parsed once, before any
// value is known, so a value cannot change its structure. Anything that looks like a placeholder and cannot be filled
// in is an error and never stays literal text.
package placeholder

import (
	"fmt"
	"slices"
	"strings"
)

// Text is a template with placeholders anywhere in it.
type Text struct{ parts []part }

type part struct {
	text string
	name bool // text is the canonical name of a placeholder
}

// Compile parses a template. known lists the canonical names of the placeholders that are available. An error quotes
// only the placeholder, because the template may be a secret.
func Compile(text string, known []string) (Text, error) { return compile(text, known, scanShort) }

// shortScanner reads a percent sign at the start of text. Its meaning depends on where the text stands.
type shortScanner func(text string, known []string) (p part, n int, err error)

func compile(text string, known []string, percent shortScanner) (Text, error) {
	var t Text
	done := 0
	for i := 0; i < len(text); {
		p, n, err := scan(text[i:], known, percent)
		if err != nil {
			return Text{}, err
		}
		if n == 0 {
			i++
			continue
		}
		t.add(part{text: text[done:i]})
		t.add(p)
		i += n
		done = i
	}
	t.add(part{text: text[done:]})
	return t, nil
}

// add appends a part, and joins adjacent literal text.
func (t *Text) add(p part) {
	switch last := len(t.parts) - 1; {
	case p.text == "":
	case !p.name && last >= 0 && !t.parts[last].name:
		t.parts[last].text += p.text
	default:
		t.parts = append(t.parts, p)
	}
}

// Fill returns the text for one client. escape, unless nil, is applied to each value. ok is false if the client lacks
// one of the values.
func (t Text) Fill(v Values, escape func(string) string) (filled string, ok bool) {
	var b strings.Builder
	for _, p := range t.parts {
		text := p.text
		if p.name {
			if text, ok = v(p.text); !ok {
				return "", false
			}
			if escape != nil {
				text = escape(text)
			}
		}
		b.WriteString(text)
	}
	return b.String(), true
}

// FillMissing is Fill with missing in place of each value that the client lacks.
func (t Text) FillMissing(v Values, escape func(string) string, missing string) string {
	filled, _ := t.Fill(func(name string) (string, bool) {
		if value, ok := v(name); ok {
			return value, true
		}
		return missing, true
	}, escape)
	return filled
}

// Uses reports whether the template has the placeholder with that canonical name, in any spelling.
func (t Text) Uses(name string) bool { return slices.Contains(t.parts, part{name, true}) }

// IsLiteral reports whether the template has no placeholder.
func (t Text) IsLiteral() bool {
	return !slices.ContainsFunc(t.parts, func(p part) bool { return p.name })
}

// escapeAdvice ends the errors about a percent sign.
const escapeAdvice = "write ${%} for a literal percent sign"

// scan reads the placeholder or escape at the start of text, and returns its length: 0 if there is none.
func scan(text string, known []string, percent shortScanner) (p part, n int, err error) {
	switch {
	case strings.HasPrefix(text, "${"):
		return scanBraces(text, known)
	case len(text) > 1 && text[0] == '%':
		return percent(text, known)
	}
	return part{}, 0, nil
}

// scanBraces reads ${name}, %{attribute} or an escape.
func scanBraces(text string, known []string) (p part, n int, err error) {
	inner, _, closed := strings.Cut(text[2:], "}")
	if !closed {
		return p, 0, fmt.Errorf("placeholder %s is not closed by }; write ${%c} for a literal %[2]c", text[:2], text[0])
	}
	written := text[:len(inner)+3]
	name, found := longNames[inner]
	kind := name
	switch attr, isAttr := strings.CutPrefix(inner, "client_attrs."); {
	case written == "${%}" || written == "${$}":
		return part{text: inner}, len(written), nil
	case text[0] == '%':
		name, kind, found = written, attribute, inner != ""
	case isAttr:
		name, kind, found = attribute+attr+"}", attribute, attr != ""
	}
	switch {
	case !found:
		return p, 0, fmt.Errorf("unknown placeholder %.40s; use one such as ${username} or ${clientid}, or write ${%c} for a literal %[2]c", written, text[0])
	case !slices.Contains(known, kind):
		return p, 0, fmt.Errorf("placeholder %.40s is not available in this setting", written)
	}
	return part{name, true}, len(written), nil
}

// shortName returns the canonical name and the length of the short placeholder that text may start with.
func shortName(text string) (name string, n int, found bool) {
	n = 2
	if strings.HasPrefix(text, "%cn") || strings.HasPrefix(text, "%dn") {
		n = 3
	}
	name, found = shortNames[text[1:n]]
	return name, n, found
}

// scanShort is the shortScanner for ordinary text.
func scanShort(text string, known []string) (p part, n int, err error) {
	if text[1] == '{' {
		return scanBraces(text, known)
	}
	if !isLetter(text[1]) {
		return p, 0, nil
	}
	name, n, found := shortName(text)
	available := found && slices.Contains(known, name)
	encoded := len(text) > 2 && isHex(text[1]) && isHex(text[2])
	switch {
	case encoded && !available:
		return p, 0, nil
	case !found:
		return p, 0, fmt.Errorf("unknown placeholder %s; %s", text[:n], escapeAdvice)
	case !available:
		return p, 0, fmt.Errorf("placeholder %s is not available in this setting; %s", text[:n], escapeAdvice)
	case encoded || len(text) > n && isLetter(text[n]):
		return p, 0, fmt.Errorf("%s is ambiguous: write %s for the placeholder, or ${%%} for a literal percent sign", text[:n+1], longSpelling(name))
	}
	return part{name, true}, n, nil
}

// longSpelling returns a spelling of a placeholder that other text can follow.
func longSpelling(name string) string {
	for long, canonical := range longNames {
		if canonical == name {
			return "${" + long + "}"
		}
	}
	if inner, ok := strings.CutPrefix(name, attribute); ok {
		return "${client_attrs." + inner
	}
	return "${proto_name}" // %r alone has no long name
}

func isLetter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isHex(c byte) bool { return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'f' }
