package stomp

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
)

// version is a STOMP version as it appears in headers. It is empty until one has been negotiated.
type version string

const (
	v10 version = "1.0"
	v11 version = "1.1"
	v12 version = "1.2"
)

type header struct{ name, value string }

type frame struct {
	command string
	headers []header
	body    []byte
}

// lookup returns the value of a header. If the header is repeated, the first value applies.
func (f *frame) lookup(name string) (value string, ok bool) {
	for _, h := range f.headers {
		if h.name == name {
			return h.value, true
		}
	}
	return "", false
}

func (f *frame) get(name string) string {
	value, _ := f.lookup(name)
	return value
}

// need returns the value of a required header, which must not be empty.
func (f *frame) need(name string) (string, error) {
	if value := f.get(name); value != "" {
		return value, nil
	}
	return "", malformed("%s requires the header %s", f.command, name)
}

func (f *frame) add(name, value string) { f.headers = append(f.headers, header{name, value}) }

// setBody sets the body and its content-length. Call it after all other headers have been added.
func (f *frame) setBody(body []byte) {
	f.add("content-length", strconv.Itoa(len(body)))
	f.body = body
}

// trimHeaders removes the spaces that STOMP 1.0 clients put after the colon. The custom headers of a SEND are left
// unchanged.
func (f *frame) trimHeaders() {
	for i, h := range f.headers {
		if f.command != "SEND" || reserved(h.name) {
			f.headers[i].value = strings.TrimLeft(h.value, " ")
		}
	}
}

// reserved reports whether a message header belongs to the protocol. Such headers are not forwarded from sender to
// receiver. The comparison ignores case and padding, because some clients do.
func reserved(name string) bool {
	switch strings.ToLower(strings.TrimSpace(strings.ReplaceAll(name, "\uFEFF", ""))) {
	case "", "destination", "content-length", "content-type", "transaction", "receipt", "subscription", "message-id", "ack":
		return true
	}
	return false
}

// If a version has no escape for a character that would end a name or a line, the character is sent as its STOMP 1.2
// escape, which the client sees as two literal characters.
var (
	escapeName10  = strings.NewReplacer("\n", `\n`, "\r", `\r`, ":", `\c`)
	escapeValue10 = strings.NewReplacer("\n", `\n`, "\r", `\r`)
	escape11      = strings.NewReplacer("\n", `\n`, "\r", `\\r`, ":", `\c`, `\`, `\\`)
	escape12      = strings.NewReplacer("\n", `\n`, "\r", `\r`, ":", `\c`, `\`, `\\`)
)

// escaping returns the version whose escape rules apply to the headers of f on a connection of version v.
func (f *frame) escaping(v version) version {
	switch f.command {
	case "CONNECT", "CONNECTED":
		return v10
	case "STOMP":
		return v12
	}
	return cmp.Or(v, v10)
}

// encode returns the frame in wire format.
func (f *frame) encode(v version) []byte {
	names, values := escapeName10, escapeValue10
	switch f.escaping(v) {
	case v11:
		names, values = escape11, escape11
	case v12:
		names, values = escape12, escape12
	}
	size := len(f.command) + len(f.body) + len("\n\n\x00")
	for _, h := range f.headers {
		size += len(h.name) + len(h.value) + len(":\n")
	}
	b := append(append(make([]byte, 0, size), f.command...), '\n')
	for _, h := range f.headers {
		b = append(append(b, names.Replace(h.name)...), ':')
		b = append(append(b, values.Replace(h.value)...), '\n')
	}
	return append(append(append(b, '\n'), f.body...), 0)
}

// unescape decodes a header name or value. It returns false for an escape that v does not define.
func unescape(text []byte, v version) (string, bool) {
	if v == v10 || bytes.IndexByte(text, '\\') < 0 {
		return string(text), true
	}
	var out strings.Builder
	for {
		plain, rest, found := bytes.Cut(text, []byte{'\\'})
		out.Write(plain)
		if len(rest) == 0 {
			return out.String(), !found
		}
		i := strings.IndexByte(`nrc\`, rest[0])
		if i < 0 || rest[0] == 'r' && v == v11 {
			return "", false
		}
		out.WriteByte("\n\r:\\"[i])
		text = rest[1:]
	}
}
