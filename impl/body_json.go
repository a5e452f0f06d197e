package impl

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"io"
	"net/http"
	"unicode/utf8"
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

// decodeJSON decodes valid JSON. The result equals that of encoding/json with UseNumber, which takes three times as long.
func decodeJSON(text []byte) any {
	var v exactValue
	_ = jsonv2.Unmarshal(text, &v, acceptedByV1) // the text is valid
	return v.value
}

var acceptedByV1 = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// exactValue is any JSON value, with json.Number for numbers. Package json/v2 has no option for that, and a function in
// WithUnmarshalers takes three times as long.
type exactValue struct{ value any }

// UnmarshalJSONFrom implements [jsonv2.UnmarshalerFrom].
func (v *exactValue) UnmarshalJSONFrom(d *jsontext.Decoder) (err error) {
	v.value, err = readValue(d)
	return err
}

func readValue(d *jsontext.Decoder) (any, error) {
	token, err := d.ReadToken()
	switch token.Kind() {
	case jsontext.KindString:
		return token.String(), nil
	case jsontext.KindNumber:
		return json.Number(token.String()), nil
	case jsontext.KindTrue, jsontext.KindFalse:
		return token.Bool(), nil
	case jsontext.KindBeginArray:
		return readArray(d)
	case jsontext.KindBeginObject:
		return readObject(d)
	}
	return nil, err
}

func readArray(d *jsontext.Decoder) ([]any, error) {
	list := []any{}
	for d.PeekKind() != jsontext.KindEndArray {
		item, err := readValue(d)
		if err != nil {
			return nil, err
		}
		list = append(list, item)
	}
	_, err := d.ReadToken()
	return list, err
}

func readObject(d *jsontext.Decoder) (map[string]any, error) {
	object := map[string]any{}
	for {
		token, err := d.ReadToken()
		if err != nil || token.Kind() == jsontext.KindEndObject {
			return object, err
		}
		name := token.String() // the next read invalidates the token
		if object[name], err = readValue(d); err != nil {
			return nil, err
		}
	}
}
