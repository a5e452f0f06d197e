package authmongo

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// selector selects the documents of a client. All of its conditions must match.
type selector []condition

type condition struct {
	field string
	value placeholder.Text
}

// parseSelector reads FIELD=VALUE pairs that are separated by commas or blanks. A value may be quoted.
func parseSelector(text string, known []string) (s selector, err error) {
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' }) {
		field, value, ok := strings.Cut(pair, "=")
		if !ok || field == "" || strings.HasPrefix(field, "$") || strings.ContainsAny(field, `"'`) {
			return nil, fmt.Errorf("%q is not FIELD=VALUE", pair)
		}
		if field, err = placeholder.Unescape(field); err != nil {
			return nil, fmt.Errorf("field name: %w", err)
		}
		if n := len(value); n >= 2 && (value[0] == '"' || value[0] == '\'') && value[n-1] == value[0] {
			value = value[1 : n-1]
		}
		template, err := placeholder.CompileLookup(value, known)
		if err != nil {
			return nil, err
		}
		s = append(s, condition{field, template})
	}
	if len(s) == 0 {
		return nil, errors.New("an empty selector would match every document")
	}
	return s, nil
}

// uses reports whether a condition has the placeholder.
func (s selector) uses(name string) bool {
	return slices.ContainsFunc(s, func(c condition) bool { return c.value.Uses(name) })
}

// filter returns the query for one client. ok is false if the client lacks one of the values. $eq keeps a value from
// being read as an operator.
func (s selector) filter(values placeholder.Values) (f bson.D, ok bool) {
	for _, c := range s {
		value, ok := c.value.Fill(values, nil)
		if !ok {
			return nil, false
		}
		f = append(f, bson.E{Key: c.field, Value: bson.D{{Key: "$eq", Value: value}}})
	}
	return f, true
}

// matchesExactly reports whether the fields that were selected by a placeholder hold the client's value byte for byte.
// They may not, because the default collation of a collection can ignore case and accents.
func (s selector) matchesExactly(doc bson.Raw, name string, values placeholder.Values) bool {
	return !slices.ContainsFunc(s, func(c condition) bool {
		if !c.value.Uses(name) {
			return false
		}
		sent, _ := c.value.Fill(values, nil) // the document was found with it
		return !holds(lookup(doc, c.field), sent)
	})
}

// holds reports whether a field is the string, or an array that contains it.
func holds(field bson.RawValue, want string) bool {
	if array, ok := field.ArrayOK(); ok {
		elements, _ := array.Values() // a damaged array holds nothing
		return slices.ContainsFunc(elements, func(e bson.RawValue) bool { return holds(e, want) })
	}
	got, ok := field.StringValueOK()
	return ok && got == want
}

// storedUsername returns the username as the document spells it, or "" if no field holds just the username.
func (s selector) storedUsername(doc bson.Raw) string {
	for _, c := range s {
		onlyUsername := func(name string) (string, bool) { return "", name == "%u" }
		if rest, ok := c.value.Fill(onlyUsername, nil); ok && rest == "" && c.value.Uses("%u") {
			stored, _ := lookup(doc, c.field).StringValueOK()
			return stored
		}
	}
	return ""
}

// lookup returns a field by its name, or by a path in dot notation. The result is zero if the field is missing.
func lookup(doc bson.Raw, path string) bson.RawValue {
	if field := doc.Lookup(path); !field.IsZero() {
		return field
	}
	return doc.Lookup(strings.Split(path, ".")...)
}

// isUnset reports whether a field is missing or null.
func isUnset(field bson.RawValue) bool { return field.IsZero() || field.Type == bson.TypeNull }
