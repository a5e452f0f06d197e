package config

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
)

// Reference writes the Markdown page that documents every key (docs/reference/config.md). A description that several
// keys share, as the keys of listeners and of TLS do, is printed only for the first of them.
func (t *Table) Reference(w io.Writer) error {
	var b bytes.Buffer
	b.WriteString(referenceHead)
	keys, described := t.grouped(), map[string][]*Key{}
	for len(keys) > 0 {
		group, n := groupOf(keys[0]), 1
		for n < len(keys) && groupOf(keys[n]) == group {
			n++
		}
		effect := usualEffect(keys[:n])
		fmt.Fprintf(&b, "\n## %s\n\nChanges take effect **%s**.\n\n| Key | Type | Default | Description |\n|---|---|---|---|\n", group, effect)
		writeRows(&b, keys[:n], effect, described)
		keys = keys[n:]
	}
	_, err := w.Write(b.Bytes())
	if err != nil {
		return fmt.Errorf("write the reference: %w", err)
	}
	return nil
}

// usualEffect returns the time at which a change of most of the keys takes effect.
func usualEffect(keys []*Key) (usual string) {
	counts := map[string]int{}
	for _, k := range keys {
		effect := k.effectText()
		counts[effect]++
		if counts[effect] > counts[usual] {
			usual = effect
		}
	}
	return usual
}

// writeRows writes the rows of a group whose keys usually have the given effect. The keys that differ from an earlier key only in
// their prefix get no row, and are listed below the table. described maps each description to the keys that have a row.
func writeRows(b *bytes.Buffer, keys []*Key, effect string, described map[string][]*Key) {
	type prefixes struct{ own, original string }
	var order []prefixes
	shared := map[prefixes][]string{}
	for _, k := range keys {
		earlier := described[k.Doc]
		i := slices.IndexFunc(earlier, k.isAlike)
		needsNote := k.effectText() != effect || len(k.otherNames()) > 0
		if i < 0 || needsNote {
			doc := k.Doc
			if len(earlier) > 0 {
				doc = "See `" + earlier[0].Name + "`."
			}
			b.WriteString(k.row(doc, effect))
			described[k.Doc] = append(earlier, k)
			continue
		}
		own, name := splitPrefix(k.Name)
		original, _ := splitPrefix(earlier[i].Name)
		p := prefixes{own, original}
		if shared[p] == nil {
			order = append(order, p)
		}
		shared[p] = append(shared[p], name)
	}
	if len(order) > 0 {
		b.WriteString("\n| Prefix | Further keys | Described under |\n|---|---|---|\n")
	}
	for _, p := range order {
		fmt.Fprintf(b, "| `%s` | `%s` | `%s` |\n", p.own, strings.Join(shared[p], "`, `"), p.original)
	}
}

// isAlike reports whether two keys have the same last level, type, default and guard.
func (k *Key) isAlike(other *Key) bool {
	_, name := splitPrefix(k.Name)
	_, otherName := splitPrefix(other.Name)
	return name == otherName && k.columns() == other.columns() && k.guardText() == other.guardText()
}

// splitPrefix splits a key's name before its last level. A final $N stays with the level before it.
func splitPrefix(key string) (prefix, name string) {
	i := strings.LastIndexByte(strings.TrimSuffix(key, ".$N"), '.') + 1
	return key[:i], key[i:]
}

func (k *Key) row(doc, groupEffect string) string {
	doc = strings.Replace(doc, addressSyntaxDoc, "", 1) // the page's table of types has it
	if effect := k.effectText(); effect != groupEffect {
		doc += " Takes effect **" + effect + "**."
	}
	doc += k.guardText()
	if names := k.otherNames(); len(names) > 0 {
		doc += " Aliases: `" + strings.Join(names, "`, `") + "`."
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", k.Name, k.columns(), strings.ReplaceAll(doc, "|", `\|`))
}

// guardText returns the sentence that says what the key guards, or "" if it guards nothing.
func (k *Key) guardText() string {
	permissive := ""
	switch {
	case !k.IsGuard():
		return ""
	case k.Type == Address:
		permissive = "; permissive on all interfaces"
	case k.Type == Access:
		permissive = "; permissive unless it denies"
	case k.Permissive == WhenEmpty:
		permissive = "; permissive if empty"
	case k.Permissive == WhenSet:
		permissive = "; permissive if set"
	case k.Permissive != "":
		permissive = "; permissive if `" + k.Permissive + "`"
	}
	return " **Guards " + string(k.Guards) + "**" + permissive + "."
}

// columns returns the cells for the key's type and default.
func (k *Key) columns() string { return k.typeText() + " | " + k.defaultText() }

// effectText returns the time at which a change takes effect.
func (k *Key) effectText() string {
	switch {
	case k.Hot:
		return "immediately"
	case k.AtStart:
		return "at the next start"
	case k.Plugin != "" && k.Type == SecretT && strings.HasSuffix(k.Name, ".$N.password"):
		return "at a reload"
	case k.Plugin != "":
		return "with its plugin"
	}
	return "at restart"
}

// referenceHead is the introduction of the reference page.
//
//go:embed reference_head.txt
var referenceHead string

// grouped returns the keys sorted by group. Groups are in the order of their first key.
func (t *Table) grouped() []*Key {
	first := map[string]int{}
	for _, k := range t.keys {
		if _, seen := first[groupOf(k)]; !seen {
			first[groupOf(k)] = len(first)
		}
	}
	out := slices.Clone(t.keys)
	slices.SortStableFunc(out, func(a, b *Key) int { return cmp.Compare(first[groupOf(a)], first[groupOf(b)]) })
	return out
}

func groupOf(k *Key) string {
	if k.Plugin != "" {
		return "plugin " + k.Plugin
	}
	levels := strings.Split(k.Name, ".")
	switch first := levels[0]; {
	case first == "listener" && len(levels) > 1:
		return first + "." + levels[1]
	case len(levels) == 1 || first == "mqtt":
		return "mqtt"
	default:
		return first
	}
}

// otherNames returns the aliases and v2 names of a key.
func (k *Key) otherNames() []string {
	names := slices.Clone(k.Aliases)
	for _, v := range k.V2 {
		if v.Key != k.Name && !slices.Contains(names, v.Key) {
			names = append(names, v.Key)
		}
	}
	return names
}

func (k *Key) typeText() string {
	text := string(k.Type)
	if len(k.Enum) > 0 {
		text += ": " + strings.Join(k.Enum, ", ")
	}
	num := func(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
	switch {
	case k.Type != Integer && k.Type != Float:
	case k.Max > 0:
		text += ", " + num(k.Min) + " to " + num(k.Max)
	default:
		text += ", at least " + num(k.Min)
	}
	return text
}

func (k *Key) defaultText() string {
	code := func(s string) string { return "`" + strings.ReplaceAll(s, "|", `\|`) + "`" }
	var parts []string
	for _, n := range sortedKeys(k.Named) {
		parts = append(parts, n+": "+code(k.Named[n]))
	}
	switch {
	case k.Default != "" && len(parts) > 0:
		parts = append(parts, "others: "+code(k.Default))
	case k.Default != "":
		parts = append(parts, code(k.Default))
	case k.Inherit != "" && len(parts) > 0:
		parts = append(parts, "others: same as "+code(k.Inherit))
	case k.Inherit != "":
		parts = append(parts, "same as "+code(k.Inherit))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}
