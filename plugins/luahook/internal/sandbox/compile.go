package sandbox

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// Chunk is compiled Lua source. It is immutable.
type Chunk struct {
	proto  *lua.FunctionProto
	native lua.LGFunction // in place of proto, for a built-in module
}

// Compile compiles Lua source. An error begins with the name and the line number.
func Compile(name, source string) (c *Chunk, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case refusal:
			err = fmt.Errorf("%s:%d: %s", name, r.line, r.why)
		default:
			err = fmt.Errorf("%s: internal compiler error: %v", name, r)
		}
	}()
	body, err := parse.Parse(strings.NewReader(lowerEscapes(source)), name)
	if e, ok := errors.AsType[*parse.Error](err); ok {
		if e.Pos.Line == parse.EOF {
			last := strings.Count(strings.TrimRight(source, "\n"), "\n") + 1
			return nil, fmt.Errorf("%s:%d: %s at the end of the file", name, last, e.Message)
		}
		if len(e.Token) == 1 && e.Token[0] >= utf8.RuneSelf {
			e.Message = "non-ASCII character (such as a no-break space or a curly quote)"
		}
		return nil, fmt.Errorf("%s:%d: %s near %.40q", name, e.Pos.Line, e.Message, e.Token)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	// As in Lua 5.2, a chunk is a function within the scope of _ENV.
	r := rewriter{locals: []string{"_ENV"}, line: 1}
	main := r.function(at(1, &ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: body}))
	outer, err := lua.Compile([]ast.Stmt{r.local([]string{"_ENV"}), &ast.ReturnStmt{Exprs: []ast.Expr{main}}}, name)
	if e, ok := errors.AsType[*lua.CompileError](err); ok {
		return nil, fmt.Errorf("%s:%d: %s", name, e.Line, e.Message)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	amend(outer)
	return &Chunk{proto: outer.FunctionPrototypes[0]}, nil
}

// function returns the chunk as a function with env as its globals.
func (c *Chunk) function(env lua.LValue) *lua.LFunction {
	if c.native != nil {
		return goFunction(c.native)
	}
	return &lua.LFunction{Proto: c.proto, Env: operators, Upvalues: []*lua.Upvalue{upvalue(env)}}
}

// amend patches the compiler's output for a function and its nested functions.
func amend(p *lua.FunctionProto) {
	p.IsVarArg &^= lua.VarArgNeedsArg // Lua 5.0's implicit arg table would escape the memory budget
	closeAtMarks(p)
	for _, inner := range p.FunctionPrototypes {
		amend(inner)
	}
}

// lowerEscapes rewrites the escapes \x41 and \z in quoted strings for Lua 5.1. gopher-lua would read them as "x41" and
// "z".
func lowerEscapes(s string) string {
	var out strings.Builder
	for s != "" {
		if s[0] == '"' || s[0] == '\'' {
			s = lowerQuoted(&out, s)
			continue
		}
		n := max(longBracket(s), 1)
		if comment, ok := strings.CutPrefix(s, "--"); ok {
			if n = 2 + longBracket(comment); n == 2 {
				if n = strings.IndexAny(s, "\r\n"); n < 0 {
					n = len(s)
				}
			}
		}
		out.WriteString(s[:n])
		s = s[n:]
	}
	return out.String()
}

// longBracket returns the length of the [==[text]==] at the start of s, or 0.
func longBracket(s string) int {
	rest, ok := strings.CutPrefix(s, "[")
	if !ok {
		return 0
	}
	text := strings.TrimLeft(rest, "=")
	if !strings.HasPrefix(text, "[") {
		return 0
	}
	_, after, _ := strings.Cut(text, "]"+rest[:len(rest)-len(text)]+"]")
	return len(s) - len(after)
}

// lowerQuoted rewrites the quoted string at the start of s. Newlines that \z skips are written after the string, so
// that later lines keep their numbers.
func lowerQuoted(out *strings.Builder, s string) (rest string) {
	quote, lines := s[0], 0
	out.WriteByte(quote)
	for s = s[1:]; s != ""; {
		n := 1
		switch {
		case s[0] == quote:
			out.WriteString(s[:1] + strings.Repeat("\n", lines))
			return s[1:]
		case strings.HasPrefix(s, `\z`):
			rest := strings.TrimLeft(s[2:], blanks)
			lines += strings.Count(s[:len(s)-len(rest)], "\n")
			if s = rest; s != "" && isDigit(s[0]) { // escape the digit, so that it does not extend a preceding escape such as \1
				fmt.Fprintf(out, `\%03d`, s[0])
				s = s[1:]
			}
			continue
		case strings.HasPrefix(s, `\x`) && len(s) >= 4:
			if b, err := strconv.ParseUint(s[2:4], 16, 8); err == nil {
				fmt.Fprintf(out, `\%03d`, b)
				s = s[4:]
				continue
			}
		case s[0] == '\\':
			n = min(2, len(s))
		}
		out.WriteString(s[:n])
		s = s[n:]
	}
	return ""
}
