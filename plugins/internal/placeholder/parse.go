package placeholder

import "strings"

// Parse takes a text apart. known are the placeholders that count; all else is text.
func Parse(text string, known []string) Text {
	var t Text
	done := 0
	for i := 0; i < len(text); {
		name := at(text[i:], known)
		if name == "" {
			i++
			continue
		}
		if i > done {
			t.parts = append(t.parts, part{text: text[done:i]})
		}
		canonical := name
		if c, ok := shortNames[name[1:]]; ok {
			canonical = c
		}
		t.parts = append(t.parts, part{canonical, true})
		i += len(name)
		done = i
	}
	if done < len(text) {
		t.parts = append(t.parts, part{text: text[done:]})
	}
	return t
}

func at(text string, known []string) string {
	for _, name := range known {
		if !strings.HasPrefix(text, name) {
			continue
		}
		if name != attribute {
			return name
		}
		if end := strings.IndexByte(text, '}'); end > len(attribute) {
			return text[:end+1]
		}
	}
	return ""
}

// Query is an SQL query whose values travel apart from it.
type Query struct {
	Text  string   // with a parameter for each quoted placeholder
	names []string // of the parameters, in order
}

// SQL makes a Query. Only a placeholder with quotes around it is one: '%u'. param gives the
// n-th parameter, from 1, as the database writes it.
func SQL(text string, known []string, param func(n int) string) Query {
	var q Query
	var b strings.Builder
	done := 0
	for i := 0; i < len(text); i++ {
		if text[i] != '\'' {
			continue
		}
		name := at(text[i+1:], known)
		if end := i + 1 + len(name); name != "" && end < len(text) && text[end] == '\'' {
			q.names = append(q.names, name)
			b.WriteString(text[done:i])
			b.WriteString(param(len(q.names)))
			i, done = end, end+1
		}
	}
	b.WriteString(text[done:])
	q.Text = b.String()
	return q
}

// Args gives the values of the parameters: NULL where the client has none.
func (q Query) Args(v Values) []any {
	args := make([]any, len(q.names))
	for i, name := range q.names {
		if value, ok := v(name); ok {
			args[i] = value
		}
	}
	return args
}
