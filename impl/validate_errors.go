package impl

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// checkJSON returns an error that says where body is not valid JSON, or nil.
func checkJSON(body []byte) error {
	if !utf8.Valid(body) { // the decoder would substitute U+FFFD
		return errors.New("the body is not UTF-8")
	}
	var any json.RawMessage
	err := json.Unmarshal(body, &any)
	if se, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("at byte %d of the body: %w", se.Offset, err)
	}
	return err
}

// invalidValue returns an error that says what a parameter must be and what it was. field is the schema keyword that
// the value violates. value is nil if it is unknown.
func invalidValue(name string, schema *openapi3.Schema, field string, value any) *admin.Error {
	text := "value of '" + name + "' " + describeRule(schema, field)
	if name == "" {
		text = "the body " + describeRule(schema, field)
	}
	if got := describeValue(name, value); got != "" && field != "minLength" {
		text += ", and is " + got
	}
	return &admin.Error{Kind: admin.BadParam, Message: text}
}

// describeRule describes the values that a schema allows.
func describeRule(schema *openapi3.Schema, field string) string {
	switch {
	case schema == nil:
	case field == "minLength" && schema.MinLength == 1:
		return "must not be empty"
	case field == "minLength":
		return fmt.Sprintf("must have at least %d characters", schema.MinLength)
	case field == "maxLength" && schema.MaxLength != nil:
		return fmt.Sprintf("must have at most %d characters", *schema.MaxLength)
	case len(schema.Enum) > 0:
		words := make([]string, len(schema.Enum))
		for i, w := range schema.Enum {
			words[i] = fmt.Sprint(w)
			if text, is := w.(string); is {
				words[i] = "'" + text + "'"
			}
		}
		return "must be one of: [" + strings.Join(words, ", ") + "]"
	case schema.Type != nil && len(*schema.Type) == 1:
		text := "must be " + typeNames[(*schema.Type)[0]]
		switch {
		case schema.Min != nil && schema.Max != nil:
			text += " from " + number(*schema.Min) + " to " + number(*schema.Max)
		case schema.Min != nil:
			text += ", at least " + number(*schema.Min)
		case schema.Max != nil:
			text += ", at most " + number(*schema.Max)
		case field == "format" && schema.Format != "":
			text += " of the format " + schema.Format
		case field == "pattern" && schema.Pattern != "":
			text += " that matches " + schema.Pattern
		}
		return text
	}
	return "does not match the schema"
}

var typeNames = map[string]string{
	openapi3.TypeString: "a string", openapi3.TypeInteger: "an integer", openapi3.TypeNumber: "a number",
	openapi3.TypeBoolean: "true or false", openapi3.TypeArray: "a list", openapi3.TypeObject: "an object", openapi3.TypeNull: "null",
}

// maxEchoedLen is the length in bytes of the longest string that an error message repeats.
const maxEchoedLen = 40

// describeValue describes a rejected value, or returns "" if it is unknown. It never repeats a secret.
func describeValue(name string, value any) string {
	secret := strings.Contains(name, "password") || strings.Contains(name, "pwd") || strings.Contains(name, "secret")
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		switch {
		case secret || len(v) > maxEchoedLen:
			return fmt.Sprintf("a string of %d bytes", len(v))
		}
		return "the string " + strconv.Quote(v)
	case bool:
		return strconv.FormatBool(v)
	case []any:
		return "a list"
	case map[string]any:
		return "an object"
	}
	if secret {
		return "a number"
	}
	return fmt.Sprintf("the number %v", value)
}

func number(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }
