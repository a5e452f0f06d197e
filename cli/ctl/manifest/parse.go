package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/getkin/kin-openapi/openapi3"
	"go.yaml.in/yaml/v3"

	"github.com/lacewing-mqtt/lacewing/config"
)

// MaxSize is the largest size of a file in bytes. It also limits what the file's aliases expand to.
const MaxSize = 16 << 20

// maxProblems is the number of errors that are shown.
const maxProblems = 20

// File is a parsed file that conforms to the schema.
type File struct {
	name string
	root *value
}

// value is a part of the file with its position.
type value struct {
	line   int
	block  bool // the text begins on the next line and keeps its line breaks
	joined bool // YAML has joined two lines of the text with a space, where there is no comma
	scalar any  // string, bool or float64
	ref    *reference
	items  []*value
	keys   []string // of fields, in the order of the file
	fields map[string]*value
}

func (v *value) text() string {
	text, _ := v.scalar.(string)
	return text
}

// checkListText rejects a list written as text whose items cannot be told apart.
func (v *value) checkListText() error {
	if v.joined {
		return errors.New("YAML joins these lines into one item; begin each line with a dash and a space")
	}
	if strings.HasPrefix(v.text(), "- ") {
		return errors.New("the dashes would be part of the items; remove the | or the quotes before them")
	}
	return nil
}

// lineOf returns the line in the file of line n of the value's text.
func (v *value) lineOf(n int) int {
	if v.block {
		return v.line + n
	}
	return v.line
}

// plain returns the value as encoding/json would decode it.
func (v *value) plain() any {
	switch {
	case v.fields != nil:
		out := map[string]any{}
		for name, field := range v.fields {
			out[name] = field.plain()
		}
		return out
	case v.items != nil:
		out := []any{}
		for _, item := range v.items {
			out = append(out, item.plain())
		}
		return out
	}
	return v.scalar
}

// problems collects the errors in a file.
type problems struct {
	file string
	all  []problem
}

type problem struct {
	line int
	text string
}

func (p *problems) fail(line int, format string, args ...any) {
	p.all = append(p.all, problem{line, fmt.Sprintf(format, args...)})
}

func (p *problems) err() error {
	slices.SortStableFunc(p.all, func(a, b problem) int { return cmp.Compare(a.line, b.line) })
	var errs []error
	for _, e := range p.all[:min(len(p.all), maxProblems)] {
		errs = append(errs, fmt.Errorf("%s:%d: %s", p.file, e.line, e.text))
	}
	if more := len(p.all) - maxProblems; more > 0 {
		errs = append(errs, fmt.Errorf("%s has %d more errors", p.file, more))
	}
	return errors.Join(errs...)
}

// Parse reads a file and checks it against the schema. Errors begin with name and the line.
func Parse(name string, data []byte) (*File, error) {
	schema, err := fileSchema()
	if err != nil {
		return nil, err
	}
	text, err := config.Text(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	p := &parser{file: name, budget: 2 * MaxSize}
	f := &File{name: name}
	if document := p.document(text); document != nil {
		f.root = p.value(document, schema, "", false)
	}
	if p.budget < 0 {
		return nil, fmt.Errorf("%s is too large with its aliases expanded", name)
	}
	if err := p.err(); err != nil {
		return nil, err
	}
	return f, nil
}

type parser struct {
	problems
	lines  []string // of the file
	budget int      // bytes that may still be read
}

// linePrefix matches the errors of the YAML library and of the ACL parser.
var linePrefix = regexp.MustCompile(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)$`)

// splitLine returns the line number at the beginning of a message, or 1, and the rest of the message.
func splitLine(message string) (line int, rest string) {
	m := linePrefix.FindStringSubmatch(message)
	line, _ = strconv.Atoi(m[1]) // 0 if there is none
	return max(line, 1), m[2]
}

// document returns the only YAML document in text, or nil after an error.
func (p *parser) document(text string) *yaml.Node {
	p.lines = strings.Split(text, "\n")
	for i, line := range p.lines { // the library reports these without a line
		if !utf8.ValidString(line) {
			p.fail(i+1, "the line is not valid UTF-8; save the file with that encoding")
			return nil
		}
		if strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }) {
			p.fail(i+1, "the line contains a control character")
			return nil
		}
	}
	var root *yaml.Node
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && root == nil:
			p.fail(1, "the file is empty; to create one, run: lacewing ctl export")
			return nil
		case errors.Is(err, io.EOF):
			return root
		case err != nil:
			p.failSyntax(p.lines, err)
			return nil
		case isNull(document.Content[0]):
		case root != nil:
			p.fail(document.Line, "the file has more than one YAML document; remove the separator ---")
			return nil
		default:
			root = document.Content[0]
		}
	}
}

// failSyntax reports an error of the YAML library at the right line. The library names the line at or before which the
// enclosing block begins, so the line is found as the end of the shortest part of the file that has the same error.
func (p *parser) failSyntax(lines []string, err error) {
	line, reason := splitLine(err.Error())
	line = min(line, len(lines))
	line += sort.Search(len(lines)-line, func(i int) bool {
		part := yaml.Unmarshal([]byte(strings.Join(lines[:line+i], "\n")+"\n"), new(yaml.Node))
		return part != nil && part.Error() == err.Error()
	})
	if strings.HasPrefix(strings.TrimLeft(lines[line-1], " "), "\t") {
		reason = "indent with spaces, not with tabs"
	} else if strings.HasPrefix(lines[line-1], "```") {
		reason = "remove the lines with ```, which belong to Markdown"
	} else if strings.Contains(strings.Join(lines[max(line-2, 0):line], ""), "\u00a0") {
		reason += "; this line or the one before has a no-break space, which YAML does not treat as a space"
	}
	p.fail(line, "invalid YAML: %s", reason)
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// value converts a node as the schema s describes. path names it in errors. isSettings is set for a map of settings
// and for its values. Schemas are not recursive, so an alias that contains itself ends in an error.
func (p *parser) value(n *yaml.Node, s *openapi3.Schema, path string, isSettings bool) *value {
	v := &value{line: n.Line, block: n.Style&yaml.LiteralStyle != 0}
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	if p.budget -= len(n.Value) + 16; p.budget < 0 {
		return v
	}
	subject := cmp.Or(path, "the file")
	switch {
	case !strings.HasPrefix(n.ShortTag(), "!!"):
		p.fail(v.line, "%s: YAML tags are not supported; put text that begins with ! in quotes", subject)
	case isNull(n) && s.Type.Is("object"): // a file that is cut off must not delete a whole section
		p.fail(v.line, "%s has no value; if it is meant to be empty, write {}", subject)
	case isNull(n) && s.Type.Is("array"):
		p.fail(v.line, "%s has no value; if it is meant to be empty, write []", subject)
	case s.Type.Is("object"):
		if n.Kind != yaml.MappingNode {
			p.fail(v.line, "%s must have fields of the form name: value", subject)
			break
		}
		p.object(v, n, s, path, isSettings)
	case s.Type.Is("array"):
		p.list(v, n, s.Items.Value, path)
	case isSettings && n.Kind == yaml.SequenceNode:
		p.list(v, n, s, path)
	case isSettings && n.Kind == yaml.MappingNode:
		v.ref = p.reference(n, path)
	case n.Kind != yaml.ScalarNode:
		p.fail(v.line, "%s must be a single value; put text that begins with { or [ in quotes", subject)
	case isNull(n), n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 && strings.TrimSpace(n.Value) == "":
		p.fail(v.line, `%s has no value; for empty text, write "", and put text that begins with # in quotes`, subject)
	default:
		var err error
		if v.scalar, err = parseScalar(n.Value, s); err != nil {
			p.fail(v.line, "%s %v", subject, err)
		}
		v.joined = isSettings && p.joinsWords(n)
		if line := p.joinedComment(n, commentMarker(path)); line > 0 {
			p.fail(line, "%s: YAML joins this line with the next one, so the comment would include that line; write the text as a block that begins with |, or remove the comment", subject)
		}
	}
	return v
}

// list converts a list. A list of texts can also be written with commas, as in a configuration file, or as lines.
func (p *parser) list(v *value, n *yaml.Node, item *openapi3.Schema, path string) {
	items := n.Content
	switch {
	case n.Kind == yaml.ScalarNode && item.Type.Is("string"):
		if err := (&value{scalar: n.Value, joined: p.joinsWords(n)}).checkListText(); err != nil {
			p.fail(v.line, "%s: %v", path, err)
			return
		}
		for text := range strings.FieldsFuncSeq(n.Value, func(r rune) bool { return r == ',' || r == '\n' }) {
			if text = strings.TrimSpace(text); text != "" {
				items = append(items, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text, Line: n.Line})
			}
		}
	case n.Kind != yaml.SequenceNode:
		p.fail(v.line, "%s must be a list", path)
		return
	}
	v.items = []*value{}
	for i, content := range items {
		v.items = append(v.items, p.value(content, item, fmt.Sprintf("%s[%d]", path, i), false))
	}
}

func (p *parser) object(v *value, n *yaml.Node, s *openapi3.Schema, path string, isSettings bool) {
	v.fields = map[string]*value{}
	for i := 0; i+1 < len(n.Content) && p.budget >= 0; i += 2 {
		key := n.Content[i]
		name, field := key.Value, cmp.Or(s.Properties[key.Value], s.AdditionalProperties.Schema)
		fieldPath := strings.TrimPrefix(path+"."+name, ".")
		p.budget -= len(fieldPath) / 8 // paths repeat the names of their parents
		switch {
		case key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge":
			p.fail(key.Line, "a key must be a plain name; merge keys (<<) are not supported")
		case v.fields[name] != nil:
			p.fail(key.Line, "%s is already defined on line %d", fieldPath, v.fields[name].line)
		case field == nil:
			p.fail(key.Line, "unknown field %q; the fields are %s", fieldPath, strings.Join(slices.Sorted(maps.Keys(s.Properties)), ", "))
		default:
			content := n.Content[i+1]
			if content.Kind == yaml.MappingNode {
				content.Line = key.Line // errors about an object point at its name
			}
			v.keys = append(v.keys, name)
			v.fields[name] = p.value(content, field.Value, fieldPath, isSettings || name == settingsField && s.Properties[name] != nil)
		}
	}
	for _, name := range s.Required {
		if v.fields[name] == nil {
			p.fail(v.line, "%s needs the field %s", path, name)
		}
	}
	if s.MaxProps != nil && uint64(len(v.keys)) > *s.MaxProps {
		p.fail(v.line, "%s has too many fields; the limit is %d", path, *s.MaxProps)
	}
}

// parseScalar converts text to the type of the schema. Text stays as it was written, so YAML cannot turn 007 into 7.
func parseScalar(text string, s *openapi3.Schema) (any, error) {
	var v any = text
	switch {
	case s.Type.Is("boolean"):
		switch strings.ToLower(text) {
		case "true", "yes", "on":
			return true, nil
		case "false", "no", "off":
			return false, nil
		}
		return nil, errors.New("must be true or false")
	case s.Type.Is("integer"), s.Type.Is("number"):
		number, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, errors.New("must be a number")
		}
		v = number
	}
	for _, choice := range s.Enum {
		if word, _ := choice.(string); strings.EqualFold(word, text) && word != "" {
			v = word
		}
	}
	err := s.VisitJSON(v)
	if e, ok := errors.AsType[*openapi3.SchemaError](err); ok {
		err = errors.New(e.Reason) // without the value, which may be a secret
	}
	if err != nil {
		return nil, fmt.Errorf("is invalid: %w", err)
	}
	return v, nil
}
