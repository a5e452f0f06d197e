package impl

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/labstack/echo/v4"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
)

// checkJSON returns an error that says where body is not valid JSON, or nil.
func checkJSON(body []byte) error {
	if !utf8.Valid(body) { // the decoder would substitute U+FFFD
		return errors.New("the body is not UTF-8")
	}
	if json.Valid(body) {
		return nil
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
	schema = usualSchema(schema)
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

// translateRouterError translates an error raised by the generated server itself, such as a parameter that passed
// validation but does not fit its Go type.
func translateRouterError(err error) error {
	he, ours := errors.AsType[*echo.HTTPError](err)
	if !ours {
		return err
	}
	text, _ := he.Message.(string)
	switch {
	case he.Code != http.StatusBadRequest:
		return fail(admin.UnknownNode)
	case slices.ContainsFunc(pageParams, func(p string) bool { return strings.Contains(text, "parameter "+p) }):
		return fail(admin.BadPage)
	}
	name := ""
	if m := routerFieldName.FindStringSubmatch(text); m != nil {
		name = m[1]
	} else if te, ok := errors.AsType[*json.UnmarshalTypeError](he); ok {
		if name = te.Field; name == "" && strings.HasPrefix(te.Value, "number ") { // the decoder does not locate errors in nullable fields
			return &admin.Error{Kind: admin.BadParam, Message: fmt.Sprintf("the %.40s is out of range", te.Value)}
		}
	}
	if name == "" {
		return &admin.Error{Kind: admin.BadParam, Message: "a parameter has the wrong type or is out of range"}
	}
	return &admin.Error{Kind: admin.BadParam, Message: "value of '" + name + "' has the wrong type or is out of range"}
}

// routerFieldName finds the name of a parameter or field in an error message of the generated code.
var routerFieldName = regexp.MustCompile(`(?:for parameter |error reading ')(\w+)`)

// violation returns the most significant validation error: an invalid page, then a missing parameter, then an invalid
// value.
func violation(op *operation, err error) error {
	var worst *admin.Error
	each(err, func(re *openapi3filter.RequestError) {
		found := classify(op, re)
		if worst == nil || rank(found.Kind) < rank(worst.Kind) {
			worst = found
		}
	})
	if worst == nil {
		return fmt.Errorf("validate request: %w", err)
	}
	return worst
}

func rank(k admin.Kind) int {
	return slices.Index([]admin.Kind{admin.BadPage, admin.MissingParam, admin.BadParam}, k)
}

// each calls f for every request error in err.
func each(err error, f func(*openapi3filter.RequestError)) {
	if several, ok := err.(openapi3.MultiError); ok {
		for _, one := range several {
			each(one, f)
		}
		return
	}
	if re, ok := errors.AsType[*openapi3filter.RequestError](err); ok {
		f(re)
	}
}

func classify(op *operation, re *openapi3filter.RequestError) *admin.Error {
	if p := re.Parameter; p != nil {
		switch {
		case slices.Contains(pageParams, p.Name):
			return &admin.Error{Kind: admin.BadPage}
		case errors.Is(re.Err, openapi3filter.ErrInvalidRequired):
			return admin.Missing(p.Name)
		}
		if se, ok := errors.AsType[*openapi3.SchemaError](re.Err); ok {
			return invalidValue(p.Name, se.Schema, se.SchemaField, se.Value)
		}
		return invalidValue(p.Name, p.Schema.Value, "type", nil)
	}
	var worst *admin.Error
	var walk func(error)
	walk = func(err error) {
		if several, ok := err.(openapi3.MultiError); ok {
			for _, one := range several {
				walk(one)
			}
			return
		}
		se, ok := errors.AsType[*openapi3.SchemaError](err)
		switch {
		case !ok:
			if worst == nil {
				worst = &admin.Error{Kind: admin.BadParam, Message: "the request body does not match the schema of the operation"}
			}
		case se.SchemaField == "required" && len(se.JSONPointer()) <= 1:
			worst = admin.Missing(op.body.Required...)
		case worst == nil:
			worst = invalidValue(strings.Join(se.JSONPointer(), "."), se.Schema, se.SchemaField, se.Value)
		}
	}
	walk(re.Err)
	if worst == nil {
		worst = &admin.Error{Kind: admin.BadParam, Message: "the request body does not match the schema of the operation"}
	}
	return worst
}
