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

// Reference writes the Markdown page that documents every key (docs/config.md).
func (t *Table) Reference(w io.Writer) error {
	var b bytes.Buffer
	b.WriteString(referenceHead)
	group := ""
	for _, k := range t.grouped() {
		if g := groupOf(k); g != group {
			group = g
			fmt.Fprintf(&b, "\n## %s\n\n| Key | Type | Default | Takes effect | Description |\n|---|---|---|---|---|\n", group)
		}
		effect := "at restart"
		if k.Hot {
			effect = "immediately"
		}
		doc := k.Doc
		if names := k.otherNames(); len(names) > 0 {
			doc += " Aliases: `" + strings.Join(names, "`, `") + "`."
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", k.Name, k.typeText(), k.defaultText(), effect, strings.ReplaceAll(doc, "|", `\|`))
	}
	_, err := w.Write(b.Bytes())
	if err != nil {
		return fmt.Errorf("write the reference: %w", err)
	}
	return nil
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
