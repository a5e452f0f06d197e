package rulesql

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds the expressions that can never work, whatever the input is. They are no errors, because EMQX accepts them.

func (p *parser) addMistake(format string, args ...any) {
	p.s.Mistakes = append(p.s.Mistakes, fmt.Sprintf(format, args...))
}

// checkIndexes records the indexes and slices of a path that can never select a value.
func (p *parser) checkIndexes(x *path) {
	const notNumber = "%s never has a value: an index must be a number, so write .'%s' to select that field"
	for i, s := range x.steps {
		if s.isSlice() && slices.Contains(s.slice[:], 0) {
			p.addMistake("%s always fails: positions start at 1, so write [1..2] for the first two elements", x.text)
		}
		switch index := s.index.(type) {
		case *constant:
			if index.Kind() == String {
				p.addMistake(notNumber, x.text, index.Str())
			} else if index.Kind() == Int && index.Int() == 0 {
				p.addMistake("%s never has a value: positions start at 1, so write [1] for the first element, [2] for the second, and so on", x.text)
			}
		case *path:
			// In payload["a"], the index is the field a of the payload, which cannot be both an object and an array.
			isField := len(index.steps) == 1 && index.steps[0].key != ""
			if i == 0 && x.root == payloadField && isField && !slices.Contains(p.aliases, payloadField) {
				p.addMistake(notNumber, x.text, index.steps[0].key)
			}
		}
	}
}

// checkPosition records a call whose first argument is a position below 1.
func (p *parser) checkPosition(c *call, text string) {
	if c.name == "nth" || c.name == "topic" && len(c.args) == 1 || c.name == "sublist" && len(c.args) == 3 {
		if n, ok := c.args[0].(*constant); ok && n.Kind() == Int && n.Int() < 1 {
			p.addMistake("%s always fails: positions start at 1", text)
		}
	}
}

// checkNull records a comparison with null, which is only the name of an absent field.
func (p *parser) checkNull(c *comparison) {
	isNull := func(x expr) bool {
		name, ok := x.(*path)
		return ok && strings.EqualFold(name.text, "null") && !slices.Contains(p.aliases, name.root)
	}
	switch {
	case !isNull(c.left) && !isNull(c.right):
	case c.op == opEqual:
		p.addMistake("%s is never true for a null value: use is_null_var(...) for null or absent, or is_null(...) for absent only", c.text)
	case c.op == opUnequal && p.s.Dialect != 4: // in dialect 4, it works like is_not_null
		p.addMistake("%s is never true: use is_not_null_var(...) for neither null nor absent, or is_not_null(...) for not absent", c.text)
	}
}
