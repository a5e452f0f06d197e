package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/internal/spelling"
)

// Table is the set of all keys of a node. It is immutable.
type Table struct {
	keys     []*Key            // in the order they were given
	exact    map[string]target // names and aliases without a placeholder
	patterns []pattern
	byFirst  map[string][]pattern // the patterns by their first level, which is never a placeholder
}

// target is the result of looking up a name.
type target struct {
	key      *Key
	name     string // canonical name, with placeholders filled in
	instance string // the text that filled the placeholder, or ""
	v2       *V2    // set if the key was looked up by its v2 name
}

type pattern struct {
	levels []string
	wild   int
	key    *Key
}

// claimLevel is the placeholder for the name of a JWT claim. It must be the last level of a key. It matches the entire
// rest of the name, including dots, colons and slashes.
const claimLevel = "$claim"

// NewTable builds the table of a node. It returns an error for duplicate names or aliases and for inconsistent
// definitions, such as an invalid default or inheritance from a missing key.
func NewTable(groups ...[]Key) (*Table, error) {
	t := &Table{exact: map[string]target{}, byFirst: map[string][]pattern{}}
	var faults []error
	seen := map[string]string{}
	claim := func(name, owner string) {
		if was, dup := seen[name]; dup {
			faults = append(faults, fmt.Errorf("key %s of %s is also a name of %s", name, owner, was))
		}
		seen[name] = owner
	}
	for _, group := range groups {
		for i := range group {
			k := group[i]
			k.levels, k.wild = strings.Split(k.Name, "."), wildLevel(k.Name)
			if row, listed := pluginRowsV2[k.Name]; listed {
				row.Key = cmp.Or(row.Key, k.Name)
				k.V2 = []V2{row}
			}
			t.keys = append(t.keys, &k)
		}
	}
	for _, k := range t.keys {
		wild := k.wild
		names := append([]string{k.Name}, k.Aliases...)
		for i := range k.V2 {
			if !slices.Contains(names, k.V2[i].Key) {
				names = append(names, k.V2[i].Key)
			}
		}
		for _, name := range names {
			claim(name, k.Name)
			if w := wildLevel(name); w >= 0 {
				if wild < 0 {
					faults = append(faults, fmt.Errorf("alias %s has a placeholder, but its key %s has none", name, k.Name))
				}
				p := pattern{levels: strings.Split(name, "."), wild: w, key: k}
				t.patterns, t.byFirst[p.levels[0]] = append(t.patterns, p), append(t.byFirst[p.levels[0]], p)
				continue
			}
			tg := target{key: k, name: k.Name}
			if wild >= 0 {
				if k.For == "" {
					faults = append(faults, fmt.Errorf("alias %s of %s needs Key.For to select an instance", name, k.Name))
				}
				tg.name, tg.instance = instanceName(k.Name, k.For), k.For
			}
			for i := range k.V2 {
				if k.V2[i].Key == name {
					tg.v2 = &k.V2[i]
				}
			}
			t.exact[name] = tg
		}
	}
	for _, k := range t.keys {
		if k.Inherit != "" {
			if in, ok := t.exact[k.Inherit]; !ok || in.key.Type != k.Type {
				faults = append(faults, fmt.Errorf("key %s inherits from %s, which is not a key of the same type", k.Name, k.Inherit))
			} else {
				k.Guards, k.Permissive, k.Order, k.Auto = in.key.Guards, in.key.Permissive, in.key.Order, in.key.Auto
			}
		}
		defaults := []string{k.Default, k.Original}
		for _, d := range k.Named {
			defaults = append(defaults, d)
		}
		for _, d := range defaults {
			if d == "" {
				continue
			}
			if _, err := parse(k, d, 0); err != nil {
				faults = append(faults, fmt.Errorf("default of %s: %w", k.Name, err))
			}
		}
		if k.Doc == "" {
			faults = append(faults, fmt.Errorf("key %s is not documented", k.Name))
		}
	}
	if len(faults) > 0 {
		return nil, fmt.Errorf("table of keys: %w", errors.Join(faults...))
	}
	return t, nil
}

// Lookup returns the definition for a name or alias, and the canonical name with placeholders filled in.
func (t *Table) Lookup(name string) (key Key, canonical string, ok bool) {
	tg, ok := t.find(name)
	if !ok {
		return Key{}, "", false
	}
	return *tg.key, tg.name, true
}

// Keys returns all keys in the order in which they were given.
func (t *Table) Keys() []Key {
	out := make([]Key, len(t.keys))
	for i, k := range t.keys {
		out[i] = *k
	}
	return out
}

func (t *Table) find(name string) (target, bool) {
	if tg, ok := t.exact[name]; ok && wildLevel(tg.name) < 0 {
		return tg, true
	}
	levels := strings.Split(name, ".")
	for _, p := range t.byFirst[levels[0]] {
		if inst, ok := p.match(levels); ok {
			canonical := instanceName(p.key.Name, inst)
			if second := slices.Index(p.levels[p.wild+1:], "$N"); second >= 0 {
				canonical = instanceName(canonical, levels[p.wild+1+second])
			}
			return target{key: p.key, name: canonical, instance: inst}, true
		}
	}
	return target{}, false
}

func (p *pattern) match(levels []string) (string, bool) {
	if p.levels[p.wild] == claimLevel {
		if len(levels) <= p.wild || !slices.Equal(levels[:p.wild], p.levels[:p.wild]) {
			return "", false
		}
		claim := strings.Join(levels[p.wild:], ".")
		return claim, claim != "" && claim != claimLevel && !strings.ContainsFunc(claim, unicode.IsControl)
	}
	if len(levels) != len(p.levels) {
		return "", false
	}
	for i, l := range slices.Backward(p.levels) { // patterns with one first level differ mostly in their last
		switch {
		case l == "$N":
			if n, err := strconv.Atoi(levels[i]); err != nil || n < 1 || strconv.Itoa(n) != levels[i] {
				return "", false
			}
		case i == p.wild:
			if !validInstance(levels[i]) {
				return "", false
			}
		case l != levels[i]:
			return "", false
		}
	}
	return levels[p.wild], true
}

func validInstance(s string) bool {
	for _, r := range s {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '_' && r != '-' {
			return false
		}
	}
	return s != ""
}

// instanceOf returns the part of name that fills k's placeholder.
func (k *Key) instanceOf(name string) string {
	levels := strings.Split(name, ".")
	if k.levels[k.wild] == claimLevel {
		return strings.Join(levels[k.wild:], ".")
	}
	return levels[k.wild]
}

// variableKey returns the key that an environment variable names, given the
// variable's name without its prefix. Keys are lower case, except that a claim
// name keeps its spelling unless it is written in capitals only.
func (t *Table) variableKey(variable string) string {
	written := strings.ReplaceAll(variable, "__", ".")
	key := strings.ToLower(written)
	tg, ok := t.find(key)
	if !ok || !strings.HasSuffix(tg.key.Name, "."+claimLevel) {
		return key
	}
	if claim := tg.key.instanceOf(written); claim != strings.ToUpper(claim) {
		return instanceName(tg.key.Name, claim)
	}
	return key
}

// wildLevel returns the index of the first placeholder among the levels of name, or -1.
func wildLevel(name string) int {
	i := 0
	for level := range strings.SplitSeq(name, ".") {
		if strings.HasPrefix(level, "$") {
			return i
		}
		i++
	}
	return -1
}

// instanceName replaces the first placeholder of pattern with instance.
func instanceName(pattern, instance string) string {
	before, rest, _ := strings.Cut(pattern, "$")
	if end := strings.IndexByte(rest, '.'); end >= 0 {
		return before + instance + rest[end:]
	}
	return before + instance
}

// nearest returns the known name that is most similar to name, or "" if none is close.
func (t *Table) nearest(name string) string {
	best, bestDist := "", len(name)/3+2
	try := func(candidate string) {
		if max(len(name)-len(candidate), len(candidate)-len(name)) >= bestDist { // it cannot be closer, and name may be very long
			return
		}
		if d := spelling.Distance(name, candidate); d < bestDist {
			best, bestDist = candidate, d
		}
	}
	for _, n := range sortedKeys(t.exact) {
		try(n)
	}
	levels := strings.Split(name, ".")
	for i := range t.patterns {
		p := &t.patterns[i]
		if p.wild >= len(levels) {
			continue
		}
		instance := levels[p.wild]
		if p.levels[p.wild] == claimLevel {
			instance = p.key.instanceOf(name)
		}
		candidate := instanceName(strings.Join(p.levels, "."), instance)
		if candidate == name { // only the instance is invalid
			return p.key.Name
		}
		try(candidate)
	}
	// Fall back to any key with the same last level.
	if best == "" && len(levels) > 1 {
		last := "." + levels[len(levels)-1]
		for _, k := range t.keys {
			if strings.HasSuffix(k.Name, last) {
				return k.Name
			}
		}
	}
	return best
}
