package rulesql

import (
	"slices"
	"strings"
)

// This file has what is known about the rows of a statement before it runs.

// keys returns the names at the start of a path. exact reports that the path has nothing else.
func (p *path) keys() (keys []string, exact bool) {
	keys = []string{p.root}
	for _, s := range p.steps {
		if s.index != nil || s.slice != nil {
			return keys, false
		}
		keys = append(keys, s.key)
	}
	return keys, true
}

// rowColumns returns the columns of the rows, with "*" replaced by what it stands for.
func (s *Statement) rowColumns() []column {
	var all []column
	add := func(name string) {
		p := &path{root: name}
		all = append(all, column{value: p, target: p})
	}
	expand := func(columns []column) (row []column) {
		for _, c := range columns {
			if c.value == nil {
				row = append(row, all...)
			} else {
				row = append(row, c)
			}
		}
		return row
	}
	for _, e := range s.Events {
		for _, name := range e.Fields(s.Dialect) {
			add(name)
		}
	}
	row := expand(s.columns)
	if !s.Foreach {
		return row
	}
	all = append(all, row...)
	if !s.columns[len(s.columns)-1].aliased {
		add(itemName)
	}
	if s.do == nil {
		return all
	}
	return expand(s.do)
}

// Unyielded returns those of the placeholders, such as "payload.temp", for which no row of the statement can have a value.
func (s *Statement) Unyielded(placeholders []string) []string {
	columns := s.rowColumns()
	return slices.DeleteFunc(slices.Clone(placeholders), func(name string) bool {
		wanted := strings.Split(name, ".")
		return slices.ContainsFunc(columns, func(c column) bool {
			if c.target.root != wanted[0] {
				return false
			}
			keys, _ := c.target.keys()
			n := min(len(keys), len(wanted))
			return slices.Equal(keys[:n], wanted[:n])
		})
	})
}

// JSONColumns returns the columns whose strings stand for JSON: the payload as a whole, and the results of json_encode and
// of decompression.
func (s *Statement) JSONColumns() (names []string) {
	columns, isJSON := s.rowColumns(), map[string]bool{}
	var holdsJSON func(x expr) bool
	holdsJSON = func(x expr) bool {
		switch x := x.(type) {
		case *call:
			switch x.name {
			case "json_encode", "gunzip", "unzip", "zip_uncompress":
				return true
			case "coalesce", "coalesce_ne", "base64_decode", "hexstr2bin":
				return slices.ContainsFunc(x.args, holdsJSON)
			}
		case *choice:
			return holdsJSON(x.otherwise) || slices.ContainsFunc(x.branches, func(b branch) bool { return holdsJSON(b.then) })
		case *path:
			keys, exact := x.keys()
			known, isColumn := isJSON[strings.Join(keys, ".")]
			return exact && (known || !isColumn && len(keys) == 1 && x.root == payloadField)
		}
		return false
	}
	if s.do != nil { // DO sees the columns of FOREACH
		columns = slices.Concat(s.columns, columns)
	}
	for _, c := range columns {
		if c.value == nil {
			continue
		}
		if keys, exact := c.target.keys(); exact {
			isJSON[strings.Join(keys, ".")] = holdsJSON(c.value)
		}
	}
	for name, is := range isJSON {
		if is {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
