package sandbox

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// maxLine is the maximum length in bytes of a printed line or an error message.
const maxLine = 1024

var ioLibrary = library{
	"write": func(l *lua.LState) int {
		m := machineOf(l)
		for i := 1; i <= l.GetTop(); i++ {
			for line := range strings.Lines(textArg(l, i)) {
				work(l, 1+len(line)/bytesPerStep)
				line, whole := strings.CutSuffix(line, "\n")
				m.print(line)
				if whole {
					m.flush()
				}
			}
		}
		return push(l, lua.LTrue)
	},
	"flush": func(l *lua.LState) int {
		machineOf(l).flush()
		return push(l, lua.LTrue)
	},
}

func printLine(l *lua.LState) int {
	m := machineOf(l)
	work(l, l.GetTop())
	for i := 1; i <= l.GetTop(); i++ {
		if i > 1 {
			m.print("\t")
		}
		m.print(display(l, l.Get(i)))
	}
	m.flush()
	return 0
}

// print buffers output. It keeps one byte more than maxLine, so that flush can tell that the line was truncated.
func (m *machine) print(s string) { m.printed.WriteString(s[:min(len(s), maxLine+1-m.printed.Len())]) }

func (m *machine) flush() {
	if m.printed.Len() > 0 {
		m.program.opt.Print(shorten(m.printed.String()))
		m.printed.Reset()
	}
}

func shorten(s string) string {
	if len(s) > maxLine {
		return s[:maxLine] + "..."
	}
	return s
}
