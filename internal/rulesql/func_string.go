package rulesql

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

var stringFunctions = map[string]*function{
	"lower": mapText(strings.ToLower),
	"upper": mapText(strings.ToUpper),
	"trim":  mapText(strings.TrimSpace),
	"ltrim": mapText(func(s string) string { return strings.TrimLeftFunc(s, unicode.IsSpace) }),
	"rtrim": mapText(func(s string) string { return strings.TrimRightFunc(s, unicode.IsSpace) }),
	"reverse": mapText(func(s string) string {
		runes := []rune(s)
		slices.Reverse(runes)
		return string(runes)
	}),
	"strlen":   fn(1, 1, func(a args) Value { return IntValue(int64(utf8.RuneCountInString(a.text(0)))) }),
	"bytesize": cheap(1, 1, func(a args) Value { return IntValue(int64(len(a.str(0)))) }),
	"bitsize":  cheap(1, 1, func(a args) Value { return IntValue(8 * int64(len(a.str(0)))) }),
	"ascii": cheap(1, 1, func(a args) Value {
		if a.str(0) == "" {
			a.failf("the string is empty")
		}
		return IntValue(int64(a.str(0)[0]))
	}),
	"substr": fn(2, 3, func(a args) Value {
		s := a.text(0)
		s = s[runeOffset(s, a.count(1, 0)):]
		if a.has(2) {
			s = s[:runeOffset(s, a.count(2, 0))]
		}
		return StringValue(s)
	}),
	"concat": fn(1, 2, func(a args) Value {
		if a.has(1) {
			return StringValue(a.format(a.v[0]) + a.format(a.v[1]))
		}
		return join(a, a.of(0, Array), "")
	}),
	"join_to_string": fn(1, 2, func(a args) Value {
		if a.has(1) {
			return join(a, a.of(1, Array), a.str(0))
		}
		return join(a, a.of(0, Array), ", ")
	}),
	"join_to_sql_values_string": fn(1, 1, func(a args) Value {
		var literals []string
		for _, v := range a.of(0, Array).Members() {
			literals = append(literals, sqlLiteral(v))
		}
		return joinedText(strings.Join(literals, ", "), a.v[0].hasGap())
	}),
	"split": fn(2, 3, splitString),
	"tokens": fn(2, 3, func(a args) Value {
		separators := a.str(1)
		if a.has(2) {
			a.option(2, "nocrlf")
			separators += "\r\n"
		}
		a.afford(len(a.str(0)), len(separators)/nodeCost)
		a.e.spend(len(a.str(0)) * (len(separators) / nodeCost))
		return a.strings(strings.FieldsFunc(a.str(0), func(r rune) bool { return strings.ContainsRune(separators, r) }))
	}),
	"pad":     fn(2, 4, pad),
	"replace": fn(3, 4, replace),
	"find": fn(2, 3, func(a args) Value {
		if i := indexFrom(a.option(2, "leading", "trailing"), a.str(0), a.str(1)); i >= 0 {
			return StringValue(a.str(0)[i:])
		}
		return StringValue("")
	}),
	"rm_prefix": fn(2, 2, func(a args) Value { return StringValue(strings.TrimPrefix(a.str(0), a.str(1))) }),
	"sprintf":   fn(1, variadic, sprintf),
	"sprintf_s": fn(2, 2, func(a args) Value {
		list := a.of(1, Array)
		a.v = []Value{a.v[0]}
		for _, v := range list.Members() {
			a.v = append(a.v, v)
		}
		return sprintf(a)
	}),
	"unescape": fn(1, 1, unescape),
}

var sqlEscapes = strings.NewReplacer(`\`, `\\`, `'`, `\'`)

// sqlLiteral quotes a value as EMQX does, with backslashes.
func sqlLiteral(v Value) string {
	switch {
	case v.Kind() == Undefined:
		return "NULL"
	case v.isNumber():
		return v.Text()
	}
	return "'" + sqlEscapes.Replace(v.Text()) + "'"
}

func mapText(f func(string) string) *function {
	return fn(1, 1, func(a args) Value { return StringValue(f(a.text(0))) })
}

// runeOffset returns the byte offset of character n, or the length of s.
func runeOffset(s string, n int) int {
	for i := range s {
		if n--; n < 0 {
			return i
		}
	}
	return len(s)
}

func join(a args, list Value, separator string) Value {
	a.afford(list.Len(), len(separator))
	var out []byte
	for i := range list.Len() {
		if i > 0 {
			out = append(out, separator...)
		}
		out = appendText(out, a.lossless(list.Index(i)), a.e.UndefinedAsText)
	}
	return joinedText(string(out), list.hasGap())
}

// indexFrom finds the last occurrence if side is "trailing", and otherwise the first.
func indexFrom(side, s, part string) int {
	if side == "trailing" {
		return strings.LastIndex(s, part)
	}
	return strings.Index(s, part)
}

func splitString(a args) Value {
	s, separator := a.str(0), a.str(1)
	mode := a.option(2, "all", "notrim", "leading", "leading_notrim", "trailing", "trailing_notrim")
	side, _, _ := strings.Cut(mode, "_")
	parts := []string{s}
	switch i := indexFrom(side, s, separator); {
	case separator == "" || i < 0:
	case side == "leading" || side == "trailing":
		parts = []string{s[:i], s[i+len(separator):]}
	default:
		a.afford(strings.Count(s, separator), nodeCost)
		parts = strings.Split(s, separator)
	}
	if !strings.HasSuffix(mode, "notrim") {
		parts = slices.DeleteFunc(parts, func(part string) bool { return part == "" })
	}
	return a.strings(parts)
}

func pad(a args) Value {
	s, fill := a.text(0), " "
	if a.has(3) {
		fill = a.str(3)
	}
	missing, left := max(a.count(1, 0)-utf8.RuneCountInString(s), 0), 0
	a.afford(missing, len(fill))
	switch a.option(2, "trailing", "leading", "both") {
	case "leading":
		left = missing
	case "both":
		left = missing / 2
	}
	return StringValue(strings.Repeat(fill, left) + s + strings.Repeat(fill, missing-left))
}

func replace(a args) Value {
	s, old, replacement, where := a.str(0), a.str(1), a.str(2), a.option(3, "all", "leading", "trailing")
	switch i := indexFrom(where, s, old); {
	case old == "" || i < 0:
		return StringValue(s)
	case where != "all":
		return StringValue(s[:i] + replacement + s[i+len(old):])
	}
	a.afford(strings.Count(s, old), len(replacement))
	return StringValue(strings.ReplaceAll(s, old, replacement))
}

// sprintf implements the control sequences ~[width][.precision]C of Erlang's io:format.
func sprintf(a args) Value {
	var out []byte
	rest, next := a.str(0), 1
	for {
		before, after, found := strings.Cut(rest, "~")
		out = append(out, before...)
		if !found {
			break
		}
		rest = strings.TrimLeft(after, "-0123456789.t")
		if rest == "" {
			a.failf("the format ends inside a control sequence")
		}
		modifiers, control := strings.TrimSuffix(after[:len(after)-len(rest)], "t"), rest[0]
		rest = rest[1:]
		switch {
		case control == '~':
			out = append(out, '~')
		case control == 'n':
			out = append(out, '\n')
		case !a.has(next):
			a.failf("the format needs more arguments")
		default:
			out = append(out, formatControl(a, next, modifiers, control)...)
			a.afford(len(out), 1)
			next++
		}
	}
	if a.has(next) {
		a.failf("the format does not use all arguments")
	}
	return joinedText(string(out), slices.ContainsFunc(a.v, func(v Value) bool { return v.lacksValue() || v.hasGap() }))
}

// formatControl formats argument i for one control sequence.
func formatControl(a args, i int, modifiers string, control byte) string {
	number := func(text string, otherwise int) int {
		n, err := strconv.Atoi(text)
		if text == "" {
			return otherwise
		} else if err != nil || n < -maxDecimals || n > maxDecimals {
			a.failf("invalid width or precision %s", excerpt(text))
		}
		return n
	}
	width, precision, _ := strings.Cut(modifiers, ".")
	var text string
	switch v := a.v[i]; control {
	case 's':
		if v.Kind() > Bool {
			a.str(i)
		}
		text = v.Text()
		if precision != "" {
			text = text[:runeOffset(text, number(precision, 0))]
		}
	case 'p', 'w':
		a.check(v.CheckText("the argument"))
		text = string(appendTerm(nil, v))
	case 'b', 'B':
		base := number(precision, 10)
		if base < 2 || base > 36 {
			a.failf("the base must be between 2 and 36")
		}
		text = strconv.FormatInt(a.int(i), base)
		if control == 'B' {
			text = strings.ToUpper(text)
		}
	case 'f':
		text = string(appendFixed(nil, a.number(i), max(number(precision, 6), 0)))
	default:
		a.failf("the control sequence ~%c is not supported", control)
	}
	w := number(width, 0)
	blanks := strings.Repeat(" ", max(max(w, -w)-utf8.RuneCountInString(text), 0))
	if w < 0 {
		return text + blanks
	}
	return blanks + text
}

// appendTerm appends a value in Erlang's notation.
func appendTerm(dst []byte, v Value) []byte {
	switch v.Kind() {
	case String:
		dst = append(dst, "<<"...)
		if v.s != "" {
			dst = appendQuoted(dst, v.s)
		}
		return append(dst, ">>"...)
	case Array, Object:
		opener, closer := "[", "]"
		if v.Kind() == Object {
			opener, closer = "#{", "}"
		}
		dst = append(dst, opener...)
		for i, m := range v.members() {
			if i > 0 {
				dst = append(dst, ',')
			}
			if v.Kind() == Object {
				dst = append(appendTerm(dst, StringValue(m.Key)), " => "...)
			}
			dst = appendTerm(dst, v.c.at(i))
		}
		return append(dst, closer...)
	case Float:
		return appendJSON(dst, v, false)
	}
	return appendText(dst, v, false)
}

func unescape(a args) Value {
	const letters, meanings = `abfnrtv'"?\`, "\a\b\f\n\r\t\v'\"?\\"
	var out []byte
	for rest := a.str(0); ; {
		before, after, found := strings.Cut(rest, `\`)
		out = append(out, before...)
		if !found {
			return StringValue(string(out))
		}
		if digits, ok := strings.CutPrefix(after, "x"); ok {
			rest = strings.TrimLeft(digits, "0123456789abcdefABCDEF")
			r, err := strconv.ParseUint(digits[:len(digits)-len(rest)], 16, 31)
			if err != nil || !utf8.ValidRune(rune(r)) {
				a.failf(`\x must be followed by a Unicode code point in hexadecimal`)
			}
			out = utf8.AppendRune(out, rune(r))
			continue
		}
		if after == "" || strings.IndexByte(letters, after[0]) < 0 {
			a.failf("unknown escape sequence before %s", excerpt(after))
		}
		out, rest = append(out, meanings[strings.IndexByte(letters, after[0])]), after[1:]
	}
}
