package userfile

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// jsonReader reads an array of users, an object that has such an array, or JSON Lines.
//
// It reads tokens instead of decoding the whole text, so that it knows the line of each user and sees a repeated field.
// An invalid user is reported with Fail, and reading continues. A returned error ends the reading, because the position of
// the next user is unknown after a syntax error.
type jsonReader struct {
	*File
	text         string
	d            *json.Decoder
	line, offset int // the line of an offset that has been read
}

var (
	errNotUser = errors.New(`expected a user such as {"username": "pump1", "password": "secret"}`)
	errTooMany = errors.New("too many rows") // already reported
)

func (f *File) readJSON(text string) {
	r := &jsonReader{File: f, text: text, d: json.NewDecoder(strings.NewReader(text)), line: 1}
	r.d.UseNumber()
	var err error
	for err == nil && strings.TrimSpace(text[r.d.InputOffset():]) != "" {
		err = r.readValue(true)
	}
	rest := text[r.d.InputOffset():]
	next := strings.TrimLeft(rest, ",: \t\n") // the decoder's position is before a separator
	switch {
	case err == nil, err == errTooMany:
	case err == errNotUser:
		f.Fail(r.currentLine(), "%v", err)
	case next == "", errors.Is(err, io.ErrUnexpectedEOF):
		f.Fail(r.currentLine(), "the JSON text is incomplete")
	default: // the decoder's message would quote a character, possibly of a password
		problem := "the text is not valid JSON"
		if isComment(next) {
			problem = "JSON does not allow comments; remove this one"
		}
		f.Fail(r.currentLine()+strings.Count(rest[:len(rest)-len(next)], "\n"), "%s", problem)
	}
}

func isComment(text string) bool {
	return strings.HasPrefix(text, "//") || strings.HasPrefix(text, "/*")
}

// currentLine returns the line of the decoder's position. It counts only the text since its last call, so the total time is
// linear.
func (r *jsonReader) currentLine() int {
	end := int(r.d.InputOffset())
	r.line, r.offset = r.line+strings.Count(r.text[r.offset:end], "\n"), end
	return r.line
}

// readValue reads one user or, at the top level, a list of users.
func (r *jsonReader) readValue(top bool) error {
	switch t, err := r.d.Token(); {
	case err != nil:
		return err
	case t == json.Delim('{'):
		return r.readObject(top)
	case t == json.Delim('[') && top:
		return r.readList()
	}
	return errNotUser
}

// readList reads the rest of an array of users.
func (r *jsonReader) readList() error {
	for r.d.More() {
		if err := r.readValue(false); err != nil {
			return err
		}
	}
	_, err := r.d.Token()
	return err
}

// readObject reads the rest of an object, which is a user or, at the top level, wraps the list.
func (r *jsonReader) readObject(top bool) error {
	line, wraps := r.currentLine(), false
	var keys, values []string
	// notText has the indexes of the fields with another type. That is an error only for a field that the import uses.
	var notText []int
	for r.d.More() {
		t, err := r.d.Token()
		if err != nil {
			return err
		}
		key, _ := t.(string)
		// The decoder cannot look ahead, so the text itself shows whether an array follows the key.
		if top && !r.isForEMQX() && slices.Contains([]string{"users", "items", "data"}, normalLabel(key)) &&
			strings.HasPrefix(strings.TrimLeft(r.text[r.d.InputOffset():], ": \t\n"), "[") {
			if wraps, err = true, r.readValue(true); err != nil {
				return err
			}
			continue
		}
		if len(keys) == maxFields {
			return errNotUser
		}
		value, err := r.readField()
		if err != nil {
			return err
		}
		// A name or password that consists of digits is often written as a number. Its text is kept exactly.
		text, ok := value.(string)
		if n, is := value.(json.Number); is && !strings.ContainsAny(string(n), ".eE") {
			text = string(n)
		} else if flag, is := value.(bool); is && strings.HasSuffix(normalLabel(key), "superuser") {
			text = strconv.FormatBool(flag)
		} else if !ok && value != nil {
			notText = append(notText, len(keys))
		}
		keys, values = append(keys, key), append(values, text)
	}
	if _, err := r.d.Token(); err != nil || wraps {
		return err
	}
	c, repeated := r.findColumns(keys)
	bad := slices.IndexFunc(notText, func(i int) bool { return slices.Contains(c[:], i) })
	switch {
	case r.ErrorCount >= MaxUsers:
		return errTooMany
	case !c.usable():
		r.Fail(line, "the user needs the fields %s", r.requiredFields())
	case repeated != "":
		r.Fail(line, "the field %.40q appears twice", repeated)
	case bad >= 0:
		r.Fail(line, "the field %.40q must be a string", keys[notText[bad]])
	default:
		if r.warnUnused(c, "field", keys); !r.add(c.user(line, values), c, values) {
			return errTooMany
		}
	}
	return nil
}

// readField reads the value of a field. An array or object stays text, because its values could take any amount of memory.
func (r *jsonReader) readField() (value any, err error) {
	next := strings.TrimLeft(r.text[r.d.InputOffset():], ": \t\r\n")
	if strings.HasPrefix(next, "[") || strings.HasPrefix(next, "{") {
		value = new(json.RawMessage)
		return value, r.d.Decode(value)
	}
	err = r.d.Decode(&value)
	return value, err
}

// WriteJSON writes names and their password hashes as an array with one user on each line.
func WriteJSON(w io.Writer, kind Kind, users iter.Seq[User]) error {
	out := bufio.NewWriter(w) // Flush reports the first error
	quote := func(s string) string {
		b, _ := json.Marshal(s) // a string can always be encoded
		return string(b)
	}
	out.WriteString("[")
	separator := "\n"
	for u := range users {
		end := "}"
		if u.Superuser {
			end = `, "is_superuser": true}`
		}
		if _, err := out.WriteString(separator + `  {"` + string(kind) + `": ` + quote(u.Name) + `, "password_hash": ` + quote(u.Hash) + end); err != nil {
			break
		}
		separator = ",\n"
	}
	out.WriteString("\n]\n")
	return out.Flush()
}
