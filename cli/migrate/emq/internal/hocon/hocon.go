// Package hocon parses the dialect of HOCON in which EMQX 5 is configured. The dialect differs from the HOCON
// specification in its indented strings, which begin with """~, and in keys that address an element of an array.
package hocon

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Object is a parsed object. A value is an Object, a []any, a string or nil. Numbers and booleans stay text.
type Object = map[string]any

// Limits for one call to Parse.
const (
	maxDepth    = 100
	maxIncludes = 1000
	maxCopied   = 16 << 20 // bytes that substitutions may copy
)

// Include returns the text of an included file. required is set if EMQX does not start without that file.
type Include func(name string, required bool) (text string, err error)

// Parse merges text into root, as a later layer of the configuration. include may be nil. A substitution can refer only
// to a value that precedes it. Errors give a line and never quote a value, which may be a secret.
func Parse(root Object, text string, include Include) error {
	p := &parser{root: root, include: include}
	return p.file(root, text, 0)
}

// Set merges the value of an environment variable into root. As in EMQX, text that is not valid HOCON is the value itself.
func Set(root Object, path []string, text string) error {
	var value any = text
	if word, isCut := CutComment(text); isCut {
		value = word
	} else if trimmed := strings.TrimSpace(text); trimmed == "null" || strings.IndexAny(trimmed, `"[{`) == 0 {
		if parsed := (Object{}); Parse(parsed, "v="+text, nil) == nil {
			value = parsed["v"]
		}
	}
	return setValue(root, path, value)
}

// CutComment reports whether [Set] takes a # in text for the beginning of a comment, and returns the word before it.
func CutComment(text string) (word string, isCut bool) {
	word, _, hasComment := strings.Cut(text, "#")
	return word, hasComment && word != "" && strings.Trim(strings.ToLower(word), wordCharacters) == ""
}

// SetSecret is like [Set] for a value that is always text. Unless it is quoted or null, all of the text is the value.
func SetSecret(root Object, path []string, text string) error {
	if trimmed := strings.TrimSpace(text); trimmed == "null" || strings.HasPrefix(trimmed, `"`) {
		return Set(root, path, text)
	}
	return setValue(root, path, text)
}

func setValue(root Object, path []string, value any) error {
	for _, name := range slices.Backward(path) {
		value = Object{name: value}
	}
	_, err := merge(root, value)
	return err
}

// wordCharacters may appear in text without quotes.
const wordCharacters = "abcdefghijklmnopqrstuvwxyz0123456789_-."

// merge returns old with the fields of v, or v if either is not a container. A field can address an element of an array, or add one.
func merge(old, v any) (any, error) {
	fields, isObject := v.(Object)
	if !isObject || !isContainer(old) {
		return v, nil
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if list, isList := old.([]any); isList && name == strconv.Itoa(len(list)+1) {
			old = append(list, nil)
		}
		merged, err := merge(child(old, name), fields[name])
		if err != nil || !setChild(old, name, merged) {
			return nil, errNoElement
		}
	}
	return old, nil
}

type parser struct {
	root             Object
	include          Include
	includes, copied int
}

func (p *parser) file(into Object, text string, depth int) error {
	s := &scanner{rest: strings.TrimPrefix(text, "\ufeff"), line: 1}
	s.advance()
	s.advance()
	end := kindEnd
	if s.token.kind == '{' {
		end = '}'
		s.advance()
	}
	err := p.fields(s, into, end, depth)
	if err == nil && s.token.kind != kindEnd {
		err = errors.New("text follows the closing brace")
	}
	if s.err != nil {
		return fmt.Errorf("line %d: %w", s.line, s.err)
	} else if err != nil {
		return fmt.Errorf("line %d: %w", s.token.line, err)
	}
	return nil
}

var errTooDeep = fmt.Errorf("objects, arrays and includes are nested more than %d levels deep", maxDepth)

// fields parses the fields of an object up to and including the token end.
func (p *parser) fields(s *scanner, into Object, end kind, depth int) (err error) {
	for err == nil {
		switch t := s.token; {
		case depth > maxDepth:
			return errTooDeep
		case t.kind == end:
			s.advance()
			return nil
		case t.kind == kindEnd:
			return errors.New("a closing brace is missing")
		case t.kind == ',':
			s.advance()
		case s.atKey():
			err = p.field(s, into, depth)
		case t.kind == kindWord && t.text == "include":
			err = p.includeFile(s, into, depth)
		default:
			return errors.New("expected a key followed by =, : or {")
		}
	}
	return err
}

func (p *parser) includeFile(s *scanner, into Object, depth int) error {
	s.advance()
	required := s.token.kind == kindWord && s.token.text == "required("
	if required {
		s.advance()
	}
	name := s.token
	if name.kind != kindString && name.kind != kindWord || required && s.next.text != ")" {
		return errors.New("expected a file name after include")
	}
	if p.includes++; p.include == nil || p.includes > maxIncludes {
		return errors.New("include is not possible here, or is used too often")
	}
	text, err := p.include(name.text, required)
	if err == nil {
		err = p.file(into, text, depth+1)
	}
	if err != nil {
		return fmt.Errorf("include %.100q: %w", name.text, err)
	}
	s.advance()
	if required {
		s.advance()
	}
	return nil
}

func (p *parser) field(s *scanner, into Object, depth int) error {
	path := []string{s.token.text}
	if s.token.kind == kindWord {
		path = strings.FieldsFunc(s.token.text, func(r rune) bool { return r == '.' })
	}
	if len(path) == 0 || depth+len(path) > maxDepth {
		return errors.New("the key is empty or has too many levels")
	}
	s.advance()
	if s.token.kind != '{' {
		s.advance()
	}
	var at any = into
	for _, name := range path[:len(path)-1] {
		next := child(at, name)
		if !isContainer(next) {
			next = Object{}
		}
		if !setChild(at, name, next) {
			return errNoElement
		}
		at = next
	}
	last := path[len(path)-1]
	v, err := p.value(s, child(at, last), true, depth+len(path))
	if err == nil && !setChild(at, last, v) {
		return errNoElement
	}
	return err
}

var errNoElement = errors.New("the key refers to an element that the array does not have")

func isContainer(v any) bool {
	switch v.(type) {
	case Object, []any:
		return true
	}
	return false
}

// child returns a field of an object, or an element of an array, counting from 1.
func child(of any, name string) any {
	switch of := of.(type) {
	case Object:
		return of[name]
	case []any:
		if i, err := strconv.Atoi(name); err == nil && i >= 1 && i <= len(of) {
			return of[i-1]
		}
	}
	return nil
}

func setChild(of any, name string, v any) (ok bool) {
	switch of := of.(type) {
	case Object:
		of[name] = v
		return true
	case []any:
		if i, err := strconv.Atoi(name); err == nil && i >= 1 && i <= len(of) {
			of[i-1] = v
			return true
		}
	}
	return false
}

// value parses a value. An object is merged into old. inField says that a key may follow on the same line.
func (p *parser) value(s *scanner, old any, inField bool, depth int) (any, error) {
	switch s.token.kind {
	case '{':
		into, isObject := old.(Object)
		if !isObject {
			into = Object{}
		}
		s.advance()
		return into, p.fields(s, into, '}', depth)
	case '[':
		s.advance()
		return p.elements(s, depth+1)
	}
	var text strings.Builder
	parts := 0
	for t := s.token; t.isText() && (parts == 0 || !t.startsLine) && !(inField && t.kind != kindVariable && s.atKey()); t = s.token {
		parts++
		s.advance()
		if t.kind == kindVariable {
			v, err := p.substitute(t.text)
			part, isText := v.(string)
			switch {
			case err != nil:
				return nil, err
			case v == nil && parts == 1 && (!s.token.isText() || s.token.startsLine): // an optional substitution changes nothing
				return old, nil
			case isContainer(v) && s.token.kind == '{' && !s.token.startsLine:
				return p.value(s, v, inField, depth)
			case !isText && v != nil:
				return v, nil
			}
			t.text = part
		} else if t.kind == kindWord && t.text == "null" && parts == 1 {
			return nil, nil
		}
		text.WriteString(t.text)
	}
	if parts == 0 {
		return nil, errors.New("expected a value; put text that contains a colon in quotes")
	}
	return text.String(), nil
}

func (p *parser) elements(s *scanner, depth int) (any, error) {
	all := []any{}
	for depth <= maxDepth {
		switch s.token.kind {
		case ']':
			s.advance()
			return all, nil
		case ',':
			s.advance()
		default:
			v, err := p.value(s, nil, false, depth)
			if err != nil {
				return nil, err
			}
			all = append(all, v)
		}
	}
	return nil, errTooDeep
}

// substitute returns a copy of the value at a dotted path. A path that starts with ? may be undefined.
func (p *parser) substitute(path string) (any, error) {
	path, optional := strings.CutPrefix(path, "?")
	var at any = p.root
	for name := range strings.SplitSeq(path, ".") {
		at = child(at, name)
	}
	if at == nil && !optional {
		return nil, fmt.Errorf("${%.100s} is not defined above this line; write its value in its place", path)
	}
	at = p.clone(at, 0)
	if p.copied > maxCopied {
		return nil, errors.New("the substitutions are too large")
	}
	return at, nil
}

func (p *parser) clone(v any, depth int) any {
	const perValue = 64 // approximate size of a value without its text
	p.copied += perValue
	if depth > maxDepth {
		p.copied = maxCopied + 1
	}
	if p.copied > maxCopied {
		return nil
	}
	switch v := v.(type) {
	case string:
		p.copied += len(v)
	case Object:
		out := make(Object, len(v))
		for name, e := range v {
			out[name] = p.clone(e, depth+1)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = p.clone(e, depth+1)
		}
		return out
	}
	return v
}
