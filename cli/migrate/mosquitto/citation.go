package mosquitto

import (
	"cmp"
	"strings"
)

// This file lets a node cite the operator's own file and line instead of the translated rule.

// builtInRule is the citation for the clients that mosquitto has no rules for.
const builtInRule = "mosquitto's built-in rules for a listener without acl_file"

// origin says where an entry comes from, as FILE:LINE: TEXT. The two differ if one rule stands for a line each for writing and reading.
type origin struct{ write, read string }

// citations has the origins of the topics of each translated rule.
type citations struct {
	byLine   map[int][]origin
	fallback string // for the other rules
	lines    int    // in the text up to counted
	counted  int
}

// add records the origins of the rule that is about to be appended to text.
func (c *citations) add(text string, origins []origin) {
	if c.byLine == nil {
		c.byLine = map[int][]origin{}
	}
	c.lines, c.counted = c.lines+strings.Count(text[c.counted:], "\n"), len(text)
	c.byLine[c.lines+1] = origins
}

// removeLines returns text without the lines that have the given ascending numbers, and moves the citations of the others.
func (c *citations) removeLines(text string, numbers []int) string {
	if len(numbers) == 0 {
		return text
	}
	var out strings.Builder
	byLine, read, written := map[int][]origin{}, 0, 0
	for line := range strings.Lines(text) {
		read++
		if len(numbers) > 0 && numbers[0] == read {
			numbers = numbers[1:]
			continue
		}
		if line == "\n" && strings.HasSuffix(out.String(), "\n\n") { // a whole paragraph is gone
			continue
		}
		out.WriteString(line)
		written++
		byLine[written] = c.byLine[read]
	}
	c.byLine = byLine
	return out.String()
}

// cite implements acl.Citation.
func (c *citations) cite(line, topic int, isPublish bool) string {
	origins := c.byLine[line]
	switch {
	case topic >= len(origins):
		return c.fallback
	case isPublish:
		return origins[topic].write
	}
	return origins[topic].read
}

// originOf returns the origin of an entry of p, which is nil for a listener without rules.
func (p *policy) originOf(e entry) origin {
	var text string
	switch {
	case p == nil:
		text = builtInRule
	case e.allow: // dynamic security has no lines
		text = p.fileNames() + ": the rule that allows " + e.filter
	default:
		text = p.describeDenial()
	}
	return origin{cmp.Or(e.origin.write, text), cmp.Or(e.origin.read, text)}
}

func (p *policy) describeDenial() string { return p.fileNames() + ": no rule allows this topic" }

func (p *policy) fileNames() string {
	var names []string
	for _, s := range p.sources {
		names = append(names, s.name)
	}
	return strings.Join(names, " and ")
}
