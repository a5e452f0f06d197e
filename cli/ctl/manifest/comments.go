package manifest

import (
	"strings"

	"go.yaml.in/yaml/v3"
)

// commentMarker returns what begins a comment in the text at path, or "" if that text has no comments.
func commentMarker(path string) string {
	switch {
	case path == "access_rules":
		return "%"
	case strings.HasSuffix(path, ".sql"), strings.HasSuffix(path, "_query"):
		return "--"
	}
	return ""
}

// findComments returns the comments of a statement or of access rules. A comment ends with its line.
func findComments(text, marker string) (all []string) {
	var quote byte
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case quote != 0 && c == '\\':
			i++
		case quote != 0:
			if c == quote {
				quote = 0
			}
		case c == '"' || c == '\'':
			quote = c
		case strings.HasPrefix(text[i:], marker):
			comment, _, _ := strings.Cut(text[i:], "\n")
			all = append(all, comment)
			i += len(comment)
		}
	}
	return all
}

// squeeze removes the characters in which a line of the file can differ from its value: white space, quotes and escapes.
func squeeze(text string) string {
	return strings.Map(func(r rune) rune {
		if r <= ' ' || strings.ContainsRune(`"'\`, r) {
			return -1
		}
		return r
	}, text)
}

// joinedComment returns the number of a line that ends with a comment and that YAML has joined with the next line, or 0.
// The library does not tell where it has joined lines, so this looks for a comment that continues with the next line.
func (p *parser) joinedComment(n *yaml.Node, marker string) int {
	if marker == "" || n.Style&yaml.LiteralStyle != 0 {
		return 0
	}
	var comments strings.Builder
	for _, comment := range findComments(n.Value, marker) {
		comments.WriteString(squeeze(comment) + "\n")
	}
	// The value's lines are among those that have as many characters as the value, after the line of its name.
	left := len(squeeze(n.Value))
	for i := n.Line - 1; comments.Len() > 0 && i+1 < len(p.lines) && left > 0; i++ {
		line, next := squeeze(p.lines[i]), squeeze(p.lines[i+1])
		if at := strings.LastIndex(line, marker); at >= 0 && next != "" && strings.Contains(comments.String(), line[at:]+next[:min(len(next), 4)]) {
			return i + 1
		}
		if i >= n.Line {
			left -= len(line)
		}
	}
	return 0
}

// joinsWords reports whether YAML has joined two lines of a value that no comma separates.
func (p *parser) joinsWords(n *yaml.Node) bool {
	words := strings.Fields(n.Value)
	if n.Style&yaml.LiteralStyle != 0 || len(words) < 2 {
		return false
	}
	neighbors := map[[2]string]bool{}
	for line := range strings.Lines(n.Value) {
		for w := strings.Fields(line); len(w) > 1; w = w[1:] {
			neighbors[[2]string{squeeze(w[0]), squeeze(strings.TrimRight(w[1], ","))}] = !strings.HasSuffix(w[0], ",") && !strings.HasPrefix(w[1], ",")
		}
	}
	for i := n.Line - 1; i+1 < len(p.lines) && i < n.Line+len(words); i++ {
		line := strings.TrimSpace(p.lines[i])
		first, _, _ := strings.Cut(strings.TrimSpace(p.lines[i+1]), " ")
		if neighbors[[2]string{squeeze(line[strings.LastIndexByte(line, ' ')+1:]), squeeze(strings.TrimRight(first, ",}"))}] {
			return true
		}
	}
	return false
}
