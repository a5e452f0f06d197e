package sink

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// template is text with placeholders.
type template []rulesql.Part

func parseTemplate(text string) template { return rulesql.ParseTemplate(text).Parts() }

// sole returns the placeholder of a template that consists of nothing else.
func (t template) sole() (rulesql.Part, bool) {
	if len(t) == 1 && t[0].Name != "" {
		return t[0], true
	}
	return rulesql.Part{}, false
}

func (t template) hasPlaceholders() bool {
	return slices.ContainsFunc(t, func(p rulesql.Part) bool { return p.Name != "" })
}

// append appends the text for a row. Values pass through escape unless it is nil.
func (t template) append(dst []byte, r *queuedRow, escape func(string) string) []byte {
	for _, p := range t {
		switch {
		case p.Name == "":
			dst = append(dst, p.Literal...)
		case escape == nil:
			dst = append(dst, r.Format(r.value(p))...)
		default:
			dst = append(dst, escape(r.Format(r.value(p)))...)
		}
	}
	return dst
}

// check returns an unfit if a value would be altered because it is binary data. A string is written unchanged, unless the
// destination needs text.
func (t template) check(r *queuedRow, needText bool) error {
	for _, p := range t {
		if p.Name == "" {
			continue
		}
		if err := p.Check(r.value(p), needText); err != nil {
			return unfit{err}
		}
	}
	return nil
}

// checkValues returns an error if a placeholder has no value, or one that is made from a missing value. what names the template, such as "the topic".
func (t template) checkValues(r *queuedRow, what string) error {
	for _, p := range t {
		switch v := r.value(p); {
		case isMissing(v):
			return fmt.Errorf("${%s} in %s has no value", p.Name, what)
		case v.IsInvented():
			return fmt.Errorf("${%s} in %s is made from a missing value: give that a default with coalesce", p.Name, what)
		}
	}
	return nil
}

// checkWhole returns an unfit if the template is a single placeholder without a value. A missing value within a longer text is tolerated, because
// a lost alarm is worse than an odd word.
func (t template) checkWhole(r *queuedRow) error {
	if p, sole := t.sole(); sole && p.Name != "." {
		if v := r.value(p); v.Kind() == rulesql.Undefined || v.IsInvented() && v.Str() == "undefined" {
			return unfitf("${%s}, which is the whole payload, has no value", p.Name)
		}
	}
	return nil
}

// CheckMissing returns an error if the topic or the whole payload of a message would stand for a value that the row lacks.
func CheckMissing(topic, payload []rulesql.Part, row rulesql.Row) error {
	r := queuedRow{Row: row, isUnqueued: true}
	return cmp.Or(template(topic).checkValues(&r, "the topic"), template(payload).checkWhole(&r))
}

// CheckTopic returns an error if a value has put a control character or a noncharacter into the topic name that parts have yielded.
// MQTT 5 section 1.5.4 lets a subscriber disconnect over one, and it would get a queued message again after each reconnect.
func CheckTopic(name string, parts []rulesql.Part) error {
	for _, c := range name {
		isUnsafe := unicode.IsControl(c) || c >= 0xFDD0 && unicode.Is(unicode.Noncharacter_Code_Point, c)
		if isUnsafe && !slices.ContainsFunc(parts, func(p rulesql.Part) bool { return strings.ContainsRune(p.Literal, c) }) {
			return fmt.Errorf("the topic %.140q contains %U, which makes some subscribers disconnect: remove it with trim or regex_replace", name, c)
		}
	}
	return nil
}

// escapeURL escapes a value for both the path and the query of a URL.
func escapeURL(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// escapeSegments is escapeURL for a value whose slashes separate the segments of a path.
func escapeSegments(s string) string { return strings.ReplaceAll(escapeURL(s), "%2F", "/") }

// outsideXML reports whether XML cannot express a character, even with an escape.
func outsideXML(c rune) bool {
	return c < ' ' && c != '\t' && c != '\n' && c != '\r' || c == 0xFFFE || c == 0xFFFF
}

func escapeXML(s string) string {
	var b strings.Builder
	_ = xml.EscapeText(&b, []byte(s)) // a Builder never fails
	return b.String()
}

// document is the template of a body or payload. Its values are escaped for its format, so that they cannot change its
// structure.
type document struct {
	template
	isJSON, isXML bool
	escape        func(string) string
}

// parseDocument recognizes JSON and XML by their first character, and a form by the content type, which may be empty. With
// the type text/plain, the rest of the template must fit the format too. An empty text stands for the whole row.
func parseDocument(text, contentType string) document {
	d := document{template: parseTemplate(cmp.Or(text, "${.}"))}
	_, sole := d.sole()
	contentType = strings.ToLower(contentType)
	isPlain := strings.HasPrefix(contentType, "text/plain")
	switch start := strings.TrimSpace(text); {
	case sole:
	case strings.HasPrefix(contentType, "application/x-www-form-urlencoded"):
		d.escape = url.QueryEscape
	case beginsLikeJSON(start):
		d.isJSON = !isPlain || canBeJSON(d.fill(`""`, "1")) || canBeJSON(d.fill("1", "1"))
	case strings.HasPrefix(start, "<") && (!isPlain || canBeXML(d.fill("x", "x"))):
		d.isXML, d.escape = true, escapeXML
	}
	return d
}

// Document is the template of a republished payload that can be valid JSON or XML.
type Document struct{ document }

// ParseDocument returns nil if text can be neither JSON nor XML, so that its values need no escapes.
func ParseDocument(text string) *Document {
	if d := parseDocument(text, "text/plain"); d.isJSON || d.isXML {
		return &Document{d}
	}
	return nil
}

// Render returns the document for a row, or an error if a value would be altered. jsonColumns is as in [Row.JSON].
func (d *Document) Render(row rulesql.Row, jsonColumns string) ([]byte, error) {
	r := queuedRow{Row: row, json: jsonColumns}
	if err := d.check(&r); err != nil {
		return nil, err
	}
	return d.render(&r), nil
}

func beginsLikeJSON(text string) bool {
	text = strings.TrimSpace(text)
	return strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
}

// fill returns the text of t with one sample for the placeholders outside double quotes, and another for those inside.
func (t template) fill(outside, inside string) string {
	var b strings.Builder
	quoted := false
	for _, p := range t {
		switch {
		case p.Name == "":
			b.WriteString(p.Literal)
			quoted = endsInString(p.Literal, quoted)
		case quoted:
			b.WriteString(inside)
		default:
			b.WriteString(outside)
		}
	}
	return b.String()
}

// canBeJSON reports whether text is a JSON value, or a series of objects as in JSON Lines.
func canBeJSON(text string) bool {
	if json.Valid([]byte(text)) {
		return true
	}
	for d := json.NewDecoder(strings.NewReader(text)); ; {
		if err := d.Decode(new(struct{})); err != nil {
			return err == io.EOF
		}
	}
}

// canBeXML reports whether all elements of text are well formed.
func canBeXML(text string) bool {
	d := xml.NewDecoder(strings.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // only the structure matters
	for {
		if _, err := d.Token(); err != nil {
			return err == io.EOF
		}
	}
}

// check returns an unfit if render would alter a value.
func (d document) check(r *queuedRow) error {
	for _, p := range d.template {
		if d.isXML && p.Name != "" && strings.ContainsFunc(r.Format(r.value(p)), outsideXML) {
			return unfitf("${%s} contains a control character that XML cannot express: convert it with base64_encode", p.Name)
		}
	}
	return d.template.check(r, d.isJSON || d.isXML)
}

func (d document) render(r *queuedRow) (out []byte) {
	if !d.isJSON {
		return d.append(nil, r, d.escape)
	}
	quoted := false
	for _, p := range d.template {
		if p.Name == "" {
			out, quoted = append(out, p.Literal...), endsInString(p.Literal, quoted)
			continue
		}
		switch v := r.value(p); {
		case quoted:
			text := rulesql.Row{Value: rulesql.StringValue(r.Format(v))}.AppendJSON(nil)
			out = append(out, text[1:len(text)-1]...)
		case r.holdsJSON(p, v):
			out = append(out, v.Str()...)
		default:
			out = rulesql.Row{Value: v, UndefinedAsText: r.UndefinedAsText}.AppendJSON(out)
		}
	}
	return out
}

// endsInString reports whether a JSON string is open after text, given whether one was open before it.
func endsInString(text string, open bool) bool {
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\' && open:
			i++
		case text[i] == '"':
			open = !open
		}
	}
	return open
}
