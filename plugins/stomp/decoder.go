package stomp

import (
	"bufio"
	"bytes"
	"io"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// frameLimits holds the maximum number of headers per frame, and the maximum bytes per header line and per body.
type frameLimits struct{ headers, line, body int }

// maxCommand is longer than the name of any command.
const maxCommand = 32

// decoder reads frames. It allocates memory as bytes arrive, not according to the announced length. Every header name
// and value that it returns is a valid MQTT string.
type decoder struct {
	r   *bufio.Reader
	max frameLimits
}

// next reads a frame. An error is a *fault or an error of the reader, and comes with the part of the frame that was
// parsed.
func (d *decoder) next(v version) (*frame, error) {
	f, crlf := &frame{}, false
	for f.command == "" { // empty lines are heart-beats
		if b, err := d.r.Peek(1); err != nil {
			return f, err
		} else if b[0] == 0 { // some clients end a frame with a second NUL
			_, _ = d.r.Discard(1) // cannot fail within the buffer
			continue
		}
		line, err := d.until('\n', maxCommand, "Command")
		if err != nil {
			return f, err
		}
		line, crlf = bytes.CutSuffix(line, []byte{'\r'})
		f.command = string(line)
	}
	// Before STOMP 1.2 a carriage return is data, unless the client ends its command line with one.
	err := d.headers(f, f.escaping(v), crlf || v == v12 || v == "")
	if err != nil {
		return f, err
	}
	if v == v10 {
		f.trimHeaders()
	}
	f.body, err = d.body(f)
	return f, err
}

func (d *decoder) headers(f *frame, escapes version, crlf bool) error {
	for {
		// The specification's examples omit the blank line if there is no body.
		if b, err := d.r.Peek(1); err != nil || b[0] == 0 {
			return err
		}
		line, err := d.until('\n', d.max.line+len("\r"), "Header")
		if crlf {
			line = bytes.TrimSuffix(line, []byte{'\r'})
		}
		switch {
		case err != nil || len(line) == 0:
			return err
		case len(line) > d.max.line:
			return tooLong("Header")
		case len(f.headers) == d.max.headers:
			return faultf(engine.ReasonTooLarge, "Too many headers")
		case !packet.ValidString(line):
			return malformed("Header is not valid UTF-8 or contains NUL")
		}
		left, right, found := bytes.Cut(line, []byte{':'})
		if !found || len(left) == 0 {
			return malformed("Header has no name or no colon")
		}
		name, nameOK := unescape(left, escapes)
		value, valueOK := unescape(right, escapes)
		if !nameOK || !valueOK {
			return malformed("Header contains an unknown escape sequence")
		}
		f.add(name, value)
	}
}

func (d *decoder) body(f *frame) ([]byte, error) {
	text, counted := f.lookup("content-length")
	if !counted {
		body, err := d.until(0, d.max.body, "Body")
		return bytes.Clone(body), err
	}
	length, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return nil, malformed("Invalid content-length")
	}
	if length > uint64(d.max.body) {
		return nil, tooLong("Body")
	}
	var body []byte
	for left := int(length) + 1; left > 0; {
		n := min(left, max(len(body), d.r.Size()))
		body = append(body, make([]byte, n)...)
		if _, err := io.ReadFull(d.r, body[len(body)-n:]); err != nil {
			return nil, err
		}
		left -= n
	}
	if body[length] != 0 {
		return nil, malformed("Body does not end where content-length says")
	}
	return body[:length], nil
}

// until reads up to the delimiter end and returns the preceding bytes, of which there may be at most limit. The result
// is valid until the next read.
func (d *decoder) until(end byte, limit int, what string) ([]byte, error) {
	var all []byte
	for {
		if _, err := d.r.Peek(1); err != nil {
			return nil, err
		}
		have, _ := d.r.Peek(d.r.Buffered()) // neither Peek nor Discard fails within the buffer
		part, rest, found := bytes.Cut(have, []byte{end})
		_, _ = d.r.Discard(len(have) - len(rest))
		if len(all)+len(part) > limit {
			return nil, tooLong(what)
		}
		if found && all == nil {
			return part, nil
		}
		all = append(all, part...)
		if found {
			return all, nil
		}
	}
}
