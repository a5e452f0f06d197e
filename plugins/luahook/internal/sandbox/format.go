package sandbox

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// directive is one format directive of string.format, such as %-5.2f.
type directive struct {
	text      string // between % and the verb
	flags     string
	width     int
	precision int // -1 if absent
	verb      byte
}

func format(l *lua.LState) int {
	var b strings.Builder
	for template, arg := textArg(l, 1), 2; ; {
		work(l, 4)
		plain, rest, found := strings.Cut(template, "%")
		write(l, &b, plain)
		if !found {
			return pushText(l, b.String())
		}
		d := readDirective(l, rest)
		template = rest[len(d.text)+1:]
		switch d.verb {
		case '%':
			write(l, &b, "%")
			continue
		case 'q':
			quote(l, &b, textArg(l, arg))
		default:
			write(l, &b, d.format(l, arg))
		}
		arg++
	}
}

// readDirective parses a directive. As in Lua, width and precision have at most two digits, which bounds the output.
func readDirective(l *lua.LState, s string) directive {
	rest := strings.TrimLeft(s, "-+ #0")
	d := directive{flags: s[:len(s)-len(rest)], precision: -1}
	number := func() (n int) {
		for i := 0; i < 2 && rest != "" && isDigit(rest[0]); i++ {
			n, rest = n*10+int(rest[0]-'0'), rest[1:]
		}
		return n
	}
	d.width = number()
	if strings.HasPrefix(rest, ".") {
		rest = rest[1:]
		d.precision = number()
	}
	if len(d.flags) > 5 || rest == "" || strings.IndexByte("%qscdiuoxXeEfgG", rest[0]) < 0 {
		l.RaiseError("invalid option '%%%.10s' to 'format'", s)
	}
	d.text, d.verb = s[:len(s)-len(rest)], rest[0]
	return d
}

func (d directive) format(l *lua.LState, arg int) string {
	if d.verb == 's' {
		s := display(l, l.CheckAny(arg))
		if d.precision >= 0 {
			s = s[:min(len(s), d.precision)]
		}
		return d.pad(s)
	}
	n, spec := numberArg(l, arg), "%"+d.text
	switch d.verb {
	case 'c':
		return d.pad(string([]byte{byte(int64(n))}))
	case 'd', 'i', 'u':
		if math.Abs(n) < 1<<63 {
			return fmt.Sprintf(spec+"d", int64(n))
		}
	case 'o', 'x', 'X':
		if 0 <= n && n < 1<<64 {
			return fmt.Sprintf(spec+string(d.verb), uint64(n))
		}
	default:
		if math.IsInf(n, 0) || math.IsNaN(n) {
			return d.pad(formatNumber(n))
		}
		if d.precision < 0 {
			spec += ".6"
		}
		return fmt.Sprintf(spec+string(d.verb), n)
	}
	l.ArgError(arg, "number out of range")
	return ""
}

// pad pads s to the width in bytes. Package fmt would count runes.
func (d directive) pad(s string) string {
	fill := strings.Repeat(" ", max(d.width-len(s), 0))
	if strings.Contains(d.flags, "-") {
		return s + fill
	}
	return fill + s
}

func quote(l *lua.LState, b *strings.Builder, s string) {
	write(l, b, `"`)
	for i := range len(s) {
		work(l, 1)
		switch c := s[i]; {
		case c == '"' || c == '\\' || c == '\n':
			write(l, b, `\`+s[i:i+1])
		case !inClass(c, 'c'):
			write(l, b, s[i:i+1])
		case i+1 < len(s) && isDigit(s[i+1]):
			write(l, b, fmt.Sprintf(`\%03d`, c))
		default:
			write(l, b, fmt.Sprintf(`\%d`, c))
		}
	}
	write(l, b, `"`)
}
