package sandbox

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var stringLibrary = library{
	"byte":    bytesOf,
	"char":    char,
	"find":    find,
	"format":  format,
	"gmatch":  gmatch,
	"gsub":    gsub,
	"len":     func(l *lua.LState) int { return pushNumber(l, len(textArg(l, 1))) },
	"lower":   recoded(func(b []byte) { flipCase(b, 'A', 'Z') }),
	"match":   match,
	"rep":     repeat,
	"reverse": recoded(slices.Reverse[[]byte]),
	"sub":     sub,
	"upper":   recoded(func(b []byte) { flipCase(b, 'a', 'z') }),
}

// place converts a negative index, which counts from the end, to an index that counts from 1.
func place(i, length int) int {
	if i < 0 {
		return length + i + 1
	}
	return i
}

func section(s string, first, last int) string {
	first, last = max(place(first, len(s)), 1), min(place(last, len(s)), len(s))
	if first > last {
		return ""
	}
	return s[first-1 : last]
}

func sub(l *lua.LState) int {
	return pushText(l, section(textArg(l, 1), intArg(l, 2), optional(l, 3, intArg, -1)))
}

func bytesOf(l *lua.LState) int {
	first := optional(l, 2, intArg, 1)
	s := section(textArg(l, 1), first, optional(l, 3, intArg, first))
	work(l, len(s))
	for i := range len(s) {
		pushNumber(l, s[i])
	}
	return len(s)
}

func char(l *lua.LState) int {
	take(l, l.GetTop())
	b := make([]byte, l.GetTop())
	for i := range b {
		c := intArg(l, i+1)
		if c < 0 || c > 255 {
			l.ArgError(i+1, "value out of range")
		}
		b[i] = byte(c)
	}
	return pushText(l, string(b))
}

func recoded(change func([]byte)) lua.LGFunction {
	return func(l *lua.LState) int {
		s := textArg(l, 1)
		take(l, len(s))
		b := []byte(s)
		change(b)
		return pushText(l, string(b))
	}
}

// flipCase changes only ASCII letters, because a payload need not be UTF-8.
func flipCase(b []byte, first, last byte) {
	for i, c := range b {
		if first <= c && c <= last {
			b[i] ^= 'a' - 'A'
		}
	}
}

func repeat(l *lua.LState) int {
	s, n, between := textArg(l, 1), intArg(l, 2), optional(l, 3, textArg, "")
	if n < 1 {
		return pushText(l, "")
	}
	take(l, int64(n)*int64(len(s)+len(between)))
	return pushText(l, strings.Repeat(between+s, n)[len(between):])
}

// startArg returns the offset at which a search begins.
func startArg(l *lua.LState, s string) int {
	return max(place(optional(l, 3, intArg, 1), len(s)), 1) - 1
}

func find(l *lua.LState) int {
	m := matcher{l: l, text: textArg(l, 1), pattern: textArg(l, 2)}
	from := startArg(l, m.text)
	work(l, len(m.pattern)/bytesPerStep)
	if from <= len(m.text) && (l.ToBool(4) || !strings.ContainsAny(m.pattern, "^$*+?.([%-")) {
		before, _, found := strings.Cut(m.text[from:], m.pattern)
		work(l, len(before)/bytesPerStep)
		if found {
			return pushNumber(l, from+len(before)+1) + pushNumber(l, from+len(before)+len(m.pattern))
		}
	} else {
		m.anchor()
		if m.search(from) {
			return pushNumber(l, m.start+1) + pushNumber(l, m.end) + m.pushCaptures(0)
		}
	}
	return push(l, lua.LNil)
}

func match(l *lua.LState) int {
	m := matcher{l: l, text: textArg(l, 1), pattern: textArg(l, 2)}
	m.anchor()
	if m.search(startArg(l, m.text)) {
		return m.pushCaptures(1)
	}
	return push(l, lua.LNil)
}

func gmatch(l *lua.LState) int {
	text, pattern := textArg(l, 1), textArg(l, 2)
	take(l, 3*functionSize)
	offset := lua.UpvalueIndex(1) // as an upvalue, the offset is copied and reset with the rest of the state
	f := goFunction(func(l *lua.LState) int {
		m := matcher{l: l, text: text, pattern: pattern}
		if !m.search(l.ToInt(offset)) {
			return 0
		}
		l.Replace(offset, lua.LNumber(m.after()))
		return m.pushCaptures(1)
	})
	f.Upvalues = []*lua.Upvalue{upvalue(lua.LNumber(0))}
	return push(l, f)
}

func gsub(l *lua.LState) int {
	m := matcher{l: l, text: textArg(l, 1), pattern: textArg(l, 2)}
	l.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	most := optional(l, 4, intArg, len(m.text)+1)
	m.anchor()
	if m.anchored {
		most = min(most, 1)
	}
	var b strings.Builder
	n, copied := 0, 0
	for from := 0; n < most && m.search(from); from = m.after() {
		write(l, &b, m.text[copied:m.start])
		m.replace(&b, l.Get(3))
		n, copied = n+1, m.end
	}
	write(l, &b, m.text[copied:])
	return pushText(l, b.String()) + pushNumber(l, n)
}

// replace writes gsub's replacement for the current match.
func (m *matcher) replace(b *strings.Builder, with lua.LValue) {
	l := m.l
	if template, ok := Text(with); ok {
		m.expand(b, template)
		return
	}
	var v lua.LValue
	if with.Type() == lua.LTTable {
		v = l.GetTable(with, m.capture(0))
	} else {
		l.Push(with)
		l.Call(m.pushCaptures(1), 1)
		v = l.Get(-1)
		l.Pop(1)
	}
	s, ok := Text(v)
	if lua.LVIsFalse(v) {
		s = m.text[m.start:m.end]
	} else if !ok {
		l.RaiseError("invalid replacement value (a %s)", v.Type())
	}
	write(l, b, s)
}

func (m *matcher) expand(b *strings.Builder, template string) {
	for {
		m.count(1)
		plain, rest, found := strings.Cut(template, "%")
		write(m.l, b, plain)
		switch {
		case !found:
			return
		case rest == "" || rest[0] != '%' && !isDigit(rest[0]):
			m.l.RaiseError("invalid use of '%c' in replacement string", '%')
		case rest[0] == '%':
			write(m.l, b, "%")
		case rest[0] == '0':
			write(m.l, b, m.text[m.start:m.end])
		default:
			write(m.l, b, display(m.l, m.capture(int(rest[0]-'1'))))
		}
		template = rest[1:]
	}
}
