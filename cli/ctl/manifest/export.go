package manifest

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
)

// exporter builds the YAML nodes of an export.
type exporter struct {
	*cluster
	schemas   openapi3.Schemas
	variables map[string]bool // the environment variables that secrets already refer to

	moved, declared []string // the items of those sections, which follow from the settings
}

// settings returns a map of settings in which references replace the secrets. owner is empty, or names their object.
func (e *exporter) settings(owner string, all map[string]string) *yaml.Node {
	out := mapping()
	for _, key := range slices.Sorted(maps.Keys(all)) {
		text := maskURL(key, all[key])
		if !isMasked(text) {
			add(out, key, plainNode(text))
			continue
		}
		subject := strings.TrimPrefix(owner+": "+key, ": ")
		ref, variable := mapping(), e.newVariable(subject)
		ref.Style = yaml.FlowStyle
		add(ref, "env", plainNode(variable))
		if text != config.Stars {
			ref.LineComment = strings.Join(strings.Fields(text), " ")
			e.warn("%s has a secret inside, so the file takes the whole value from the variable %s", subject, variable)
		}
		add(out, key, ref)
	}
	return out
}

var notInVariable = regexp.MustCompile(`[^A-Z0-9]+`)

// newVariable returns an unused name of an environment variable.
func (e *exporter) newVariable(subject string) string {
	base := notInVariable.ReplaceAllString(strings.ToUpper(subject), "_")
	name := base
	for i := 2; e.variables[name]; i++ {
		name = base + "_" + strconv.Itoa(i)
	}
	e.variables[name] = true
	return name
}

func mapping() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

func add(to *yaml.Node, key string, v *yaml.Node) { to.Content = append(to.Content, textNode(key), v) }

// leadingFields are written before the other fields of an object, which are sorted.
var leadingFields = []string{"type", "description", "sql"}

func fieldOrder(object map[string]any) []string {
	rank := func(name string) uint { return uint(slices.Index(leadingFields, name)) } // -1 sorts last
	names := slices.Sorted(maps.Keys(object))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return names
}

// plainNode converts a decoded JSON value.
func plainNode(v any) *yaml.Node {
	switch v := v.(type) {
	case string:
		return textNode(v)
	case map[string]any:
		out := mapping()
		for _, name := range fieldOrder(v) {
			add(out, name, plainNode(v[name]))
		}
		return out
	case []any:
		out := &yaml.Node{Kind: yaml.SequenceNode}
		for _, item := range v {
			out.Content = append(out.Content, plainNode(item))
		}
		return out
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: jsonText(v)}
}

// notText matches the text that only this YAML library reads as text without quotes. Those for YAML 1.1 read a Boolean, a
// number in base 60 or a special key.
var notText = regexp.MustCompile(`^((?i:y|n|yes|no|on|off)|[-+]?\d[\d_]*(:[0-5]?\d)+(\.[\d_]*)?|<<|=)$`)

// textNode returns a string, as a block if it has several lines. The YAML library writes blocks that it reads back
// differently if they begin with white space, so such text is quoted.
func textNode(text string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	if text != strings.TrimLeftFunc(text, unicode.IsSpace) || strings.ContainsAny(text, "\u0085\u2028\u2029") || notText.MatchString(text) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}

// jsonText returns a decoded JSON value as JSON.
func jsonText(v any) string {
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // decoded values always encode
	return strings.TrimSpace(b.String())
}
