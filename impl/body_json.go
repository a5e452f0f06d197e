package impl

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

// A jsonBody is a request body that has been decoded. The checks of names, the validator and the generated code all use
// its value, so that the text is parsed only once.
type jsonBody struct {
	value any    // as encoding/json returns it, with json.Number for numbers
	text  []byte // nil if it has to be encoded from value
	// bindsValue lets the generated code bind value. That is faster than binding the text, and matches names exactly, but a
	// json.RawMessage does not get the original text.
	bindsValue bool

	unread io.Reader
}

// Read implements [io.Reader].
func (b *jsonBody) Read(p []byte) (int, error) {
	if b.unread == nil {
		text := bytes.NewBuffer(b.text)
		if b.text == nil {
			encoder := json.NewEncoder(text)
			encoder.SetEscapeHTML(false) // a payload that is JSON must keep its text
			if err := encoder.Encode(b.value); err != nil {
				return 0, err
			}
		}
		b.unread = text
	}
	return b.unread.Read(p)
}

// Close implements [io.Closer].
func (*jsonBody) Close() error { return nil }

// validatedBody is a jsonBody whose value the generated code binds.
type validatedBody struct{ *jsonBody }

// ValidatedValue returns the decoded body.
func (b validatedBody) ValidatedValue() any { return b.value }

// setBody replaces the body of a request. The client's Content-Type is ignored, because curl -d declares a form.
func setBody(r *http.Request, body *jsonBody) {
	r.Header.Set("Content-Type", "application/json")
	r.Body, r.ContentLength = body, -1
}

// setJSONBody is setBody for a text that has not been decoded, and may be invalid.
func setJSONBody(r *http.Request, text []byte) {
	r.Header.Set("Content-Type", "application/json")
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
}

// replaceInvalidUTF8 replaces each invalid byte with U+FFFD, as encoding/json does.
func replaceInvalidUTF8(text []byte) []byte {
	if utf8.Valid(text) {
		return text
	}
	return bytes.Map(func(r rune) rune { return r }, text)
}

// decodeJSON decodes valid JSON in UTF-8. The result equals that of encoding/json with UseNumber, which takes three times as long.
func decodeJSON(text []byte) any { return decodeValue(gjson.Parse(viewAsString(text)), 0) }

// maxScans limits the depth to which gjson is used, because it scans the text of each level again.
const maxScans = 8

// decodeValue returns a value that does not refer to the text.
func decodeValue(v gjson.Result, depth int) any {
	switch {
	case v.Type == gjson.String:
		return decodeString(v)
	case v.Type == gjson.Number:
		return json.Number(strings.Clone(v.Raw))
	case v.Type != gjson.JSON:
		return v.Value()
	case depth == maxScans:
		var value any
		decoder := json.NewDecoder(strings.NewReader(v.Raw))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // the text is valid
		return value
	case v.IsArray():
		list := []any{}
		for _, item := range v.ForEach {
			list = append(list, decodeValue(item, depth+1))
		}
		return list
	}
	object := map[string]any{}
	for name, field := range v.ForEach {
		object[decodeString(name)] = decodeValue(field, depth+1)
	}
	return object
}

func decodeString(v gjson.Result) string {
	switch hasEscapes := len(v.Str) != len(v.Raw)-2; {
	case !hasEscapes:
		return strings.Clone(v.Str)
	case !strings.Contains(v.Raw, `\u`):
		return v.Str
	}
	var text string // gjson loses the character after an unpaired surrogate
	_ = json.Unmarshal([]byte(v.Raw), &text)
	return text
}
