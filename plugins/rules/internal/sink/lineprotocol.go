package sink

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// lineTemplate is the template of a point in the line protocol of InfluxDB. Its structure is fixed before any value is
// known, so a value cannot add a tag, a field or a point.
type lineTemplate struct {
	measurement  template
	tags, fields []linePair
	timestamp    template // nil for the time of the row
}

type linePair struct {
	key, value template // key is nil for a placeholder whose members become fields
	// format is '"' for a quoted field, 'f', 'i' or 'u' for a placeholder with that suffix, and otherwise 0.
	format byte
}

// splitLine splits text at a separator that is neither escaped nor, if quotes is set, inside a quoted field value. It
// returns at most n parts if n is positive.
func splitLine(text string, separator byte, quotes bool, n int) (parts []string) {
	start, quoted := 0, false
	for i := 0; i < len(text) && len(parts)+1 != n; i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"' && quotes && (quoted || i > 0 && text[i-1] == '='):
			quoted = !quoted
		case c == separator && !quoted:
			parts, start = append(parts, text[start:i]), i+1
		}
	}
	return append(parts, text[start:])
}

var (
	fieldLiteral = lazyregexp.New(`^(-?\d+i|\d+u|-?\d+(\.\d*)?([eE][-+]?\d+)?|[tTfF]|true|false|True|False|TRUE|FALSE)$`)
	quotedField  = lazyregexp.New(`^"([^"\\]|\\.)*"$`)
)

func parseLine(text string) (*lineTemplate, error) {
	const form = "line must have the form MEASUREMENT,TAG=${a} FIELD=${b}f,FIELD=${c}i, optionally followed by a timestamp"
	sections := splitLine(strings.TrimSpace(text), ' ', false, 2)
	if len(sections) < 2 || strings.ContainsAny(strings.TrimSpace(text), "\r\n") || strings.Contains(text, `\${`) {
		return nil, errors.New(form)
	}
	head, rest := splitLine(sections[0], ',', false, 0), splitLine(strings.TrimSpace(sections[1]), ' ', true, 2)
	t := &lineTemplate{measurement: parseTemplate(head[0])}
	for _, tag := range head[1:] {
		pair := splitLine(tag, '=', false, 0)
		if len(pair) != 2 || pair[0] == "" || pair[1] == "" {
			return nil, fmt.Errorf("%s; the tag %.40q has not", form, tag)
		}
		t.tags = append(t.tags, linePair{key: parseTemplate(pair[0]), value: parseTemplate(pair[1])})
	}
	for _, field := range splitLine(rest[0], ',', true, 0) {
		object, floats := strings.CutSuffix(field, "f")
		if _, sole := parseTemplate(object).sole(); sole {
			f := linePair{value: parseTemplate(object)}
			if floats {
				f.format = 'f'
			}
			t.fields = append(t.fields, f)
			continue
		}
		pair := splitLine(field, '=', false, 2)
		if len(pair) != 2 || pair[0] == "" || strings.Contains(pair[0], `"`) {
			return nil, fmt.Errorf("%s; the field %.40q has not", form, field)
		}
		f, value := linePair{key: parseTemplate(pair[0])}, pair[1]
		if quotedField().MatchString(value) {
			f.format, value = '"', value[1:len(value)-1]
		} else if strings.HasSuffix(value, "}f") || strings.HasSuffix(value, "}i") || strings.HasSuffix(value, "}u") {
			f.format, value = value[len(value)-1], value[:len(value)-1]
		}
		f.value = parseTemplate(value)
		if _, sole := f.value.sole(); !sole && f.format != '"' && (f.format != 0 || !fieldLiteral().MatchString(value)) {
			return nil, fmt.Errorf("line: the value of the field %.40q must be a placeholder, a number, a boolean or a quoted string", field)
		}
		t.fields = append(t.fields, f)
	}
	if len(rest) > 1 {
		t.timestamp = parseTemplate(strings.TrimSpace(rest[1]))
		if _, sole := t.timestamp.sole(); !sole {
			return nil, errors.New("line: the timestamp must be a placeholder such as ${timestamp}")
		}
	}
	if head[0] == "" {
		return nil, errors.New(form)
	}
	return t, nil
}

var (
	measurementEscaper = strings.NewReplacer(",", `\,`, " ", `\ `)
	nameEscaper        = strings.NewReplacer(",", `\,`, " ", `\ `, "=", `\=`)
	stringEscaper      = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	// The protocol cannot express these in a measurement, key or tag value.
	inexpressible = lazyregexp.New(`[\x00-\x1f]|\\([ ,=\\]|$)`)
)

// appendName appends a measurement, key or tag value. It appends nothing if one of its values is missing.
func appendName(dst []byte, t template, r *queuedRow, escaper *strings.Replacer) ([]byte, error) {
	start := len(dst)
	for _, p := range t {
		if p.Name == "" {
			dst = append(dst, p.Literal...)
			continue
		}
		v := r.value(p)
		if isMissing(v) {
			return dst[:start], nil
		}
		text := r.Format(v)
		if !utf8.ValidString(text) || inexpressible().MatchString(text) {
			return nil, unfitf("the value %.40q of ${%s} cannot be a name or tag in line protocol", text, p.Name)
		}
		dst = append(dst, escaper.Replace(text)...)
	}
	return dst, nil
}

// integer converts a whole number, which may be a float or a string.
func integer(v rulesql.Value) (n int64, ok bool) {
	v = numeric(v)
	switch f := v.Float(); v.Kind() {
	case rulesql.Int:
		return v.Int(), true
	case rulesql.Float:
		return int64(f), f == math.Trunc(f) && math.Abs(f) < 1<<63 && v.ExactText() == ""
	}
	return 0, false
}

// numeric returns a number, or the number in a string. Otherwise the result is undefined.
func numeric(v rulesql.Value) rulesql.Value {
	switch v.Kind() {
	case rulesql.Int, rulesql.Float:
		return v
	case rulesql.String:
		return rulesql.ParseNumber(strings.TrimSpace(v.Str()))
	}
	return rulesql.Value{}
}

// nanoseconds converts a time in RFC 3339, or a Unix time whose unit is inferred from its magnitude. The limits between the
// units are those of InfluxDB 3, and are right for all times from March 1970 to 2128.
func nanoseconds(v rulesql.Value) (int64, bool) {
	if t, err := time.Parse(time.RFC3339Nano, v.Str()); err == nil {
		return t.UnixNano(), time.Unix(0, t.UnixNano()).Equal(t)
	}
	v = numeric(v)
	unit, magnitude := int64(time.Second), math.Abs(v.Float())
	for limit := 5e9; magnitude >= limit && unit > 1; limit *= 1000 {
		unit /= 1000
	}
	if v.Kind() == rulesql.Float { // a float has no more than microseconds of such a time
		whole, fraction := math.Modf(v.Float())
		return int64(whole)*unit + int64(math.Round(fraction*float64(unit)/1000))*1000, magnitude < 1<<63
	}
	return v.Int() * unit, v.Kind() == rulesql.Int
}

// appendValue appends the value of a field. It appends nothing if that is missing.
func (f *linePair) appendValue(dst []byte, r *queuedRow) ([]byte, error) {
	p, sole := f.value.sole()
	var v rulesql.Value
	if sole {
		if v = r.value(p); isMissing(v) {
			return dst, nil
		}
	}
	if err := f.value.check(r, true); err != nil {
		return nil, err
	}
	switch kind := v.Kind(); {
	case f.format == 'f':
		if isMissing(numeric(v)) {
			return nil, unfitf("the value %.40q of ${%s} is not a number", r.Format(v), p.Name)
		}
		return appendScalar(dst, numeric(v)), nil
	case f.format == 'i' || f.format == 'u':
		n, ok := integer(v)
		if !ok || n < 0 && f.format == 'u' {
			return nil, unfitf("the value %.40q of ${%s} is not a valid integer", r.Format(v), p.Name)
		}
		return append(strconv.AppendInt(dst, n, 10), f.format), nil
	case f.format == 0 && !sole:
		return f.value.append(dst, r, nil), nil
	case f.format == 0 && (kind == rulesql.Int || kind == rulesql.Float || kind == rulesql.Bool):
		return appendScalar(dst, v), nil // a number without a suffix is a float, so 21 and 21.5 fit the same field
	}
	return append(f.value.append(append(dst, '"'), r, stringEscaper.Replace), '"'), nil
}

// The limits of the fields that come from one object.
const maxMembers, maxMemberName = 1000, 256

// appendMembers appends the members of an object as fields, each after a comma. Their names begin with prefix. room is the
// number of fields that may still be added.
func (f *linePair) appendMembers(dst []byte, r *queuedRow, object rulesql.Value, prefix string, room *int) (_ []byte, err error) {
	for key, v := range object.Members() {
		key = prefix + key
		if f.format == 'f' && v.Kind() != rulesql.Object {
			v = numeric(v)
		}
		switch {
		case isMissing(v), key == "time": // InfluxDB reserves that name
			continue
		case key == "" || len(key) > maxMemberName || !utf8.ValidString(key) || inexpressible().MatchString(key) || strings.Contains(key, `"`):
			return nil, unfitf("%.40q cannot be the name of a field", key)
		case v.Kind() == rulesql.Object:
			if dst, err = f.appendMembers(dst, r, v, key+"_", room); err != nil {
				return nil, err
			}
			continue
		}
		if *room--; *room < 0 {
			return nil, unfitf("the object has more than %d fields", maxMembers)
		}
		dst = append(append(append(dst, ','), nameEscaper.Replace(key)...), '=')
		if v.Kind() == rulesql.String || v.Kind() == rulesql.Array {
			if err := v.CheckText(key); err != nil {
				return nil, unfit{err}
			}
			dst = append(append(append(dst, '"'), stringEscaper.Replace(r.Format(v))...), '"')
		} else {
			dst = appendScalar(dst, v)
		}
	}
	return dst, nil
}

// appendObject appends the fields of a placeholder that stands for an object or its JSON text, each after a comma.
func (f *linePair) appendObject(dst []byte, r *queuedRow) ([]byte, error) {
	v := r.value(f.value[0])
	if isMissing(v) {
		return dst, nil
	}
	if v.Kind() == rulesql.String {
		v, _ = rulesql.ParseJSON(v.Str()) // undefined after an error
	}
	if v.Kind() != rulesql.Object {
		return nil, unfitf("${%s} is not an object", f.value[0].Name)
	}
	return f.appendMembers(dst, r, v, "", new(maxMembers))
}

// append appends the line for a row. The timestamp is rounded down to unit nanoseconds. Tags and fields without a value
// are omitted, and so are tags that are made from a missing value.
func (t *lineTemplate) append(dst []byte, r *queuedRow, unit int64) (_ []byte, err error) {
	start := len(dst)
	if dst, err = appendName(dst, t.measurement, r, measurementEscaper); err != nil {
		return nil, err
	} else if len(dst) == start || dst[start] == '#' {
		return nil, unfitf("the measurement is empty or begins with #")
	}
	// pair appends a comma, key, "=" and the value, or nothing.
	pair := func(key template, isField bool, value func([]byte) ([]byte, error)) {
		before := len(dst)
		if dst, err = appendName(append(dst, ','), key, r, nameEscaper); err != nil {
			return
		}
		keyEnd := len(dst)
		if isField && strings.Contains(string(dst[before:]), `"`) {
			err = unfitf("the name of a field contains a quotation mark")
			return
		}
		if dst, err = value(append(dst, '=')); err != nil {
			return
		}
		if keyEnd == before+1 || len(dst) == keyEnd+1 {
			dst = dst[:before]
		}
	}
	isInvented := func(p rulesql.Part) bool { return !r.UndefinedAsText && r.value(p).IsInvented() }
	for _, tag := range t.tags {
		if slices.ContainsFunc(tag.key, isInvented) || slices.ContainsFunc(tag.value, isInvented) {
			continue
		}
		pair(tag.key, false, func(b []byte) ([]byte, error) { return appendName(b, tag.value, r, nameEscaper) })
		if err != nil {
			return nil, err
		}
	}
	fields := len(dst)
	for _, f := range t.fields {
		if f.key == nil {
			dst, err = f.appendObject(dst, r)
		} else {
			pair(f.key, true, func(b []byte) ([]byte, error) { return f.appendValue(b, r) })
		}
		if err != nil {
			return nil, err
		}
	}
	if len(dst) == fields {
		return nil, unfitf("the row has a value for none of the fields")
	}
	dst[fields] = ' ' // in place of the first comma
	timestamp, err := t.timeOf(r)
	if err != nil {
		return nil, err
	}
	return append(strconv.AppendInt(append(dst, ' '), timestamp/unit*unit, 10), '\n'), nil
}

// timeOf returns the timestamp of a row's point in nanoseconds.
func (t *lineTemplate) timeOf(r *queuedRow) (int64, error) {
	p, given := t.timestamp.sole()
	if !given || isMissing(r.value(p)) {
		return r.time, nil
	}
	timestamp, ok := nanoseconds(r.value(p))
	if !ok {
		return 0, unfitf("the timestamp ${%s} is neither a Unix time nor a time in RFC 3339, or is out of range", p.Name)
	}
	return timestamp, nil
}
