package api

import (
	"fmt"
	"slices"
)

// The examples show one node. This file compares them with the answers of a cluster.

// perNode compares a part of a response that has rows for each node, and reports whether it is such a part. It requires exactly the
// members that belong there, and compares the rows of each with the example as if that member were the only node.
func (c *comparison) perNode(at []string, want, got any) (diffs []Diff, isPerNode bool) {
	if slices.Contains(c.split, pointer(at)) {
		return nil, false
	}
	i := slices.IndexFunc(c.rules.Nodes, func(n Nodes) bool { return n.At.matches(at) && n.scoped(c.doc, c.id, c.elsewhere) })
	if i < 0 || !isArray(want) && !isObject(want) || isArray(want) != isArray(got) || isObject(want) != isObject(got) {
		return nil, false
	}
	rule, byNode := c.rules.Nodes[i], groupByNode(got)
	for _, m := range c.members {
		if rule.Of == Servers && m.isTiebreaker || rule.Of == Others && m.name == c.node {
			continue
		}
		own, isThere := byNode[m.name]
		delete(byNode, m.name)
		if !isThere {
			diffs = append(diffs, diff(at, "no row for the node %s", m.name))
			continue
		}
		if list, _ := own.([]any); len(list) > 1 && !rule.Several {
			diffs = append(diffs, diff(at, "%d rows for the node %s, want one", len(list), m.name))
			continue
		}
		if rule.Of == Others { // a single node has no such row to show, so only the schema applies
			continue
		}
		one := *c
		one.node, one.split = m.name, append(slices.Clone(c.split), pointer(at))
		one.differ = slices.Concat(c.differ, rule.Differ)
		if m.name != c.node {
			one.differ = append(one.differ, rule.SetUp...)
		}
		for _, d := range one.compare(at, renamed(want, c.node, m.name), own) {
			diffs = append(diffs, Diff{d.At, fmt.Sprintf("%s (in the rows of %s)", d.What, m.name)})
		}
		c.literal = one.literal
	}
	for _, name := range sortedKeys(byNode) {
		diffs = append(diffs, diff(at, "a row for %q, which does not belong there: %s", name, show(byNode[name])))
	}
	return diffs, true
}

func isObject(v any) bool { _, ok := v.(map[string]any); return ok }

// groupByNode splits a list of rows, or an object whose keys are nodes, into one such value for each node.
func groupByNode(v any) map[string]any {
	byNode := map[string]any{}
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			byNode[name] = map[string]any{name: value}
		}
	case []any:
		for _, row := range v {
			earlier, _ := byNode[nodeOf(row)].([]any)
			byNode[nodeOf(row)] = append(earlier, row)
		}
	}
	return byNode
}

// nodeOf returns the node that a row is about: its field node or name, its only key, or the row itself if it is a string.
func nodeOf(row any) string {
	for _, v := range []any{member(row, "node"), member(row, "name"), row} {
		if name, ok := v.(string); ok {
			return name
		}
	}
	if fields, _ := row.(map[string]any); len(fields) == 1 {
		return sortedKeys(fields)[0]
	}
	return ""
}

// onCluster compares a value in which a cluster differs from a single node, and reports whether it is such a value.
func (c *comparison) onCluster(at []string, want, got any) (diffs []Diff, isCompared bool) {
	if len(c.members) < 2 {
		return nil, false
	}
	if len(at) > 0 && slices.Contains(c.differ, at[len(at)-1]) && sameShape(want, got) {
		return nil, true
	}
	if slices.ContainsFunc(c.rules.AnyServer, func(p Place) bool { return p.At.matches(at) && p.scoped(c.doc, c.id, c.elsewhere) }) {
		if name, _ := got.(string); !slices.Contains(c.members, clusterMember{name: name}) {
			diffs = []Diff{diff(at, "%s is not a server of the cluster", show(got))}
		}
		return diffs, true
	}
	return c.perNode(at, want, got)
}
