package sandbox

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	maxCaptures  = 32
	maxChoices   = 200 // maximum recursion depth: each repetition or capture adds a level
	testsPerStep = 8   // byte comparisons that count as one instruction
)

// matcher matches Lua patterns and charges the budget for its work. gopher-lua's matcher cannot be interrupted.
type matcher struct {
	l             *lua.LState
	text, pattern string
	anchored      bool
	start, end    int // offsets of the match
	captures      [maxCaptures]span
	open          int // number of captures that have been opened
	tests         int // comparisons not yet charged to the budget
}

// span is a capture. Its end may be one of the two values below.
type span struct{ start, end int }

const (
	unclosed  = -1
	onlyPlace = -2 // a position capture, written ()
)

func (m *matcher) anchor() { m.pattern, m.anchored = strings.CutPrefix(m.pattern, "^") }

// after returns the offset at which the next match may begin.
func (m *matcher) after() int { return max(m.end, m.start+1) }

func (m *matcher) count(tests int) {
	if m.tests += tests; m.tests >= 8*testsPerStep {
		work(m.l, m.tests/testsPerStep)
		m.tests = 0
	}
}

// search finds the first match at or after an offset.
func (m *matcher) search(from int) bool {
	for m.start = from; m.start <= len(m.text); m.start++ {
		m.open = 0
		if found := m.matches(m.start, m.pattern, 0); found || m.anchored {
			return found
		}
	}
	return false
}

// matches reports whether the remaining pattern p matches at an offset, and sets m.end if it does.
func (m *matcher) matches(at int, p string, depth int) bool {
	if depth > maxChoices {
		m.l.RaiseError("pattern too complex")
	}
	for ok := true; ok; {
		m.count(1)
		switch {
		case p == "" || p == "$":
			m.end = at
			return p == "" || at == len(m.text)
		case p[0] == '(':
			return m.beginCapture(at, p[1:], depth+1)
		case p[0] == ')':
			return m.endCapture(at, p[1:], depth+1)
		case p[0] == '%' && len(p) > 1 && (p[1] == 'b' || p[1] == 'f' || isDigit(p[1])):
			at, p, ok = m.special(at, p[1], p[2:])
		default:
			class := m.class(p)
			if p = p[len(class):]; p != "" && (p[0] == '*' || p[0] == '+' || p[0] == '-' || p[0] == '?') {
				return m.repeated(at, class, p[0], p[1:], depth+1)
			}
			at, ok = at+1, m.has(at, class)
		}
	}
	return false
}

func (m *matcher) repeated(at int, class string, how byte, rest string, depth int) bool {
	if how == '-' {
		for ; !m.matches(at, rest, depth); at++ {
			if !m.has(at, class) {
				return false
			}
		}
		return true
	}
	n := 0
	for (how != '?' || n == 0) && m.has(at+n, class) {
		n++
	}
	for ; n > 0; n-- {
		if m.matches(at+n, rest, depth) {
			return true
		}
	}
	return how != '+' && m.matches(at, rest, depth)
}

func (m *matcher) beginCapture(at int, p string, depth int) bool {
	if m.open == maxCaptures {
		m.l.RaiseError("too many captures")
	}
	c := span{at, unclosed}
	if rest, empty := strings.CutPrefix(p, ")"); empty {
		c.end, p = onlyPlace, rest
	}
	m.captures[m.open] = c
	m.open++
	if m.matches(at, p, depth) {
		return true
	}
	m.open--
	return false
}

func (m *matcher) endCapture(at int, p string, depth int) bool {
	for i := m.open - 1; i >= 0; i-- {
		if c := &m.captures[i]; c.end == unclosed {
			c.end = at
			if m.matches(at, p, depth) {
				return true
			}
			c.end = unclosed
			return false
		}
	}
	m.l.RaiseError("malformed pattern (unmatched ')')")
	return false
}

// special matches %b, %f and %1 to %9. p is what follows the letter.
func (m *matcher) special(at int, letter byte, p string) (next int, rest string, ok bool) {
	switch {
	case letter == 'b' && len(p) >= 2:
		next, ok = m.balanced(at, p[0], p[1])
		return next, p[2:], ok
	case letter == 'f' && strings.HasPrefix(p, "["):
		set := m.class(p)
		return at, p[len(set):], !inSet(m.byteAt(at-1), set) && inSet(m.byteAt(at), set)
	case !isDigit(letter) || letter == '0' || int(letter-'0') > m.open:
		m.l.RaiseError("malformed pattern (near '%%%c')", letter)
	}
	again, isText := m.capture(int(letter - '1')).(lua.LString)
	m.count(len(again) / testsPerStep)
	return at + len(again), p, isText && strings.HasPrefix(m.text[at:], string(again))
}

func (m *matcher) balanced(at int, opens, closes byte) (next int, ok bool) {
	if m.byteAt(at) != opens {
		return 0, false
	}
	for i, level := at+1, 1; i < len(m.text); i++ {
		m.count(1)
		switch m.text[i] {
		case closes:
			if level--; level == 0 {
				return i + 1, true
			}
		case opens:
			level++
		}
	}
	return 0, false
}

// byteAt returns the byte at an offset, or 0 outside the text.
func (m *matcher) byteAt(i int) byte {
	if i < 0 || i >= len(m.text) {
		return 0
	}
	return m.text[i]
}

// class returns the prefix of p that matches a single byte, such as x, %d or [a-z].
func (m *matcher) class(p string) string {
	switch {
	case p == "%":
		m.l.RaiseError("malformed pattern (ends with '%s')", p)
	case p[0] == '%':
		return p[:2]
	case p[0] == '[':
		first := len(p) - len(strings.TrimPrefix(p[1:], "^"))
		for i := first; i < len(p); i++ {
			if p[i] == '%' {
				i++
			} else if p[i] == ']' && i > first {
				m.count(i / 4)
				return p[:i+1]
			}
		}
		m.l.RaiseError("malformed pattern (missing ']')")
	}
	return p[:1]
}

func (m *matcher) has(at int, class string) bool {
	m.count(1 + len(class)/4)
	switch {
	case at >= len(m.text):
		return false
	case class[0] == '%':
		return inClass(m.text[at], class[1])
	case class[0] == '[':
		return inSet(m.text[at], class)
	}
	return class[0] == '.' || class[0] == m.text[at]
}

// capture returns capture i, counting from 0. If the pattern has no captures, capture 0 is the whole match.
func (m *matcher) capture(i int) lua.LValue {
	c := m.captures[i]
	switch {
	case i == 0 && m.open == 0:
		c = span{m.start, m.end}
	case i >= m.open:
		m.l.RaiseError("invalid capture index")
	case c.end == unclosed:
		m.l.RaiseError("unfinished capture")
	case c.end == onlyPlace:
		return lua.LNumber(c.start + 1)
	}
	return lua.LString(m.text[c.start:c.end])
}

func (m *matcher) pushCaptures(least int) int {
	n := max(m.open, least)
	for i := range n {
		m.l.Push(m.capture(i))
	}
	return n
}

func inSet(c byte, set string) bool {
	set, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	found := false
	for set != "" && !found {
		switch {
		case set[0] == '%' && len(set) > 1:
			found, set = inClass(c, set[1]), set[2:]
		case len(set) > 2 && set[1] == '-':
			found, set = set[0] <= c && c <= set[2], set[3:]
		default:
			found, set = set[0] == c, set[1:]
		}
	}
	return found != negated
}

func inClass(c, class byte) bool {
	const small = 'a' - 'A'
	letter, visible := 'a' <= c|small && c|small <= 'z', ' ' < c && c < 127
	var in bool
	switch class | small {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 127
	case 'd':
		in = isDigit(c)
	case 'g':
		in = visible
	case 'l':
		in = letter && c >= 'a'
	case 'p':
		in = visible && !letter && !isDigit(c)
	case 's':
		in = c == ' ' || '\t' <= c && c <= '\r'
	case 'u':
		in = letter && c < 'a'
	case 'w':
		in = letter || isDigit(c)
	case 'x':
		in = isDigit(c) || letter && c|small <= 'f'
	case 'z':
		in = c == 0
	default:
		return c == class
	}
	return in == (class >= 'a') // an uppercase letter negates the class
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
