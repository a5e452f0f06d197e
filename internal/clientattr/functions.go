package clientattr

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// function is a function whose arguments are all evaluated first. kinds has a letter for each parameter: s for a string, n for
// an integer that is not negative, l for a list, t for anything but a list, q for a quoted string, and r for a quoted regular
// expression. A client cannot supply a quoted string, so it cannot make a result or its cost grow quadratically.
type function struct {
	kinds string
	call  func(args) any // nil means that the call has failed
}

type args []any

func (a args) text(i int) string            { s, _ := asText(a[i]); return s }
func (a args) pattern(i int) *regexp.Regexp { return a[i].(*regexp.Regexp) }

var functions = map[string][]function{
	"lower":     {{"s", func(a args) any { return strings.ToLower(a.text(0)) }}},
	"upper":     {{"s", func(a args) any { return strings.ToUpper(a.text(0)) }}},
	"trim":      {{"s", func(a args) any { return strings.TrimSpace(a.text(0)) }}},
	"rm_prefix": {{"ss", func(a args) any { return strings.TrimPrefix(a.text(0), a.text(1)) }}},
	"substr":    {{"sn", substring}, {"snn", substring}},
	"replace":   {{"sqq", replace}},
	"tokens":    {{"sq", tokens}},
	"split":     {{"sq", split}},
	"nth":       {{"nl", nth}},
	"concat":    {{"l", func(a args) any { return join("", a[0].([]any)) }}, {"tt", func(a args) any { return join("", a) }}},
	"str_eq":    {{"tt", func(a args) any { return a.text(0) == a.text(1) }}},
	"str_neq":   {{"tt", func(a args) any { return a.text(0) != a.text(1) }}},

	"join_to_string": {{"ql", func(a args) any { return join(a.text(0), a[1].([]any)) }}},
	"regex_match":    {{"sr", func(a args) any { return a.pattern(1).MatchString(a.text(0)) }}},
	"regex_extract":  {{"sr", extract}},
	"regex_replace":  {{"srq", replaceMatches}},
}

func compileCall(name string, arguments []argument) (expression, error) {
	switch {
	case name == "coalesce":
		return func(c *Client) (any, error) { return coalesce(c, arguments) }, nil
	case name == "iif" && len(arguments) == 3:
		return func(c *Client) (any, error) { return choose(c, arguments) }, nil
	case name != "iif" && functions[name] == nil:
		return nil, fmt.Errorf("unknown function %.40s; use coalesce, iif, %s", name, strings.Join(slices.Sorted(maps.Keys(functions)), ", "))
	}
	i := slices.IndexFunc(functions[name], func(f function) bool { return len(f.kinds) == len(arguments) })
	if i < 0 {
		return nil, fmt.Errorf("%s is not supported with %d arguments", name, len(arguments))
	}
	f := functions[name][i]
	for i, a := range arguments {
		switch kind := f.kinds[i]; {
		case (kind == 'q' || kind == 'r') && a.literal == nil:
			return nil, fmt.Errorf("argument %d of %s must be a quoted string", i+1, name)
		case kind == 'r':
			pattern, err := regexp.Compile(*a.literal)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			arguments[i].expression = constant(pattern)
		}
	}
	return func(c *Client) (any, error) { return f.evaluate(c, arguments) }, nil
}

func (f function) evaluate(c *Client, arguments []argument) (any, error) {
	values, err := evaluateAll(c, arguments)
	if err != nil {
		return nil, err
	}
	for i, value := range values {
		_, isString := value.(string)
		_, isList := value.([]any)
		n, isInteger := value.(int)
		if kind := f.kinds[i]; kind == 's' && !isString || kind == 'l' && !isList || kind == 't' && isList || kind == 'n' && (!isInteger || n < 0) {
			return nil, errArgument
		}
	}
	if result := f.call(values); result != nil {
		return result, nil
	}
	return nil, errArgument
}

// tolerate evaluates an argument in which a value that the client lacks counts as empty.
func tolerate(c *Client, a argument) (value any, isEmpty bool, err error) {
	if value, err = a.expression(c); errors.Is(err, errUnbound) {
		return "", true, nil
	}
	list, isList := value.([]any)
	return value, value == "" || isList && len(list) == 0, err
}

// coalesce returns the first argument that is not empty. A single argument is the list of the candidates.
func coalesce(c *Client, arguments []argument) (any, error) {
	if len(arguments) == 1 && arguments[0].elements != nil {
		arguments = arguments[0].elements
	} else if len(arguments) == 1 {
		value, isEmpty, err := tolerate(c, arguments[0])
		list, isList := value.([]any)
		if err != nil || !isList && !isEmpty {
			return nil, errArgument
		}
		if i := slices.IndexFunc(list, func(v any) bool { return v != "" }); i >= 0 {
			return list[i], nil
		}
		return "", nil
	}
	for _, a := range arguments {
		if value, isEmpty, err := tolerate(c, a); err != nil || !isEmpty {
			return value, err
		}
	}
	return "", nil
}

func choose(c *Client, arguments []argument) (any, error) {
	switch condition, isEmpty, err := tolerate(c, arguments[0]); {
	case err != nil:
		return nil, err
	case isEmpty || condition == false:
		return arguments[2].expression(c)
	}
	return arguments[1].expression(c)
}

// substring counts characters from 0.
func substring(a args) any {
	characters := []rune(a.text(0))
	characters = characters[min(a[1].(int), len(characters)):]
	if len(a) > 2 {
		characters = characters[:min(a[2].(int), len(characters))]
	}
	return string(characters)
}

func replace(a args) any {
	if a.text(1) == "" {
		return a[0]
	}
	return strings.ReplaceAll(a.text(0), a.text(1), a.text(2))
}

// tokens splits at each of the given characters, and drops empty parts.
func tokens(a args) any {
	separators := a.text(1)
	return listOf(strings.FieldsFunc(a.text(0), func(r rune) bool { return strings.ContainsRune(separators, r) }))
}

// split splits at a whole separator, and drops empty parts.
func split(a args) any {
	parts := []string{a.text(0)}
	if a.text(1) != "" {
		parts = strings.Split(a.text(0), a.text(1))
	}
	return listOf(slices.DeleteFunc(parts, func(part string) bool { return part == "" }))
}

// nth counts from 1.
func nth(a args) any {
	switch n, list := a[0].(int), a[1].([]any); {
	case n == 0:
		return nil
	case n > len(list):
		return ""
	default:
		return list[n-1]
	}
}

func join(separator string, values []any) any {
	parts := make([]string, len(values))
	for i, value := range values {
		var ok bool
		if parts[i], ok = asText(value); !ok {
			return nil
		}
	}
	return strings.Join(parts, separator)
}

// extract returns the groups of the first match.
func extract(a args) any {
	groups := a.pattern(1).FindStringSubmatch(a.text(0))
	return listOf(groups[min(1, len(groups)):])
}

// replaceMatches reads the replacement as Erlang does: & is the match, \1 a group, and a backslash escapes anything else.
func replaceMatches(a args) any {
	var template strings.Builder
	for text := a.text(2); text != ""; text = text[1:] {
		isEscaped := text[0] == '\\' && len(text) > 1
		if isEscaped {
			text = text[1:]
		}
		switch c := text[0]; {
		case isEscaped && '1' <= c && c <= '9':
			template.WriteString("${" + text[:1] + "}")
		case !isEscaped && c == '&':
			template.WriteString("${0}")
		case c == '$':
			template.WriteString("$$")
		default:
			template.WriteByte(c)
		}
	}
	return a.pattern(1).ReplaceAllString(a.text(0), template.String())
}

func listOf(texts []string) []any {
	list := make([]any, len(texts))
	for i, text := range texts {
		list[i] = text
	}
	return list
}
