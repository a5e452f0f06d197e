// Package placeholder puts what a client says of itself into the queries, commands and
// requests of a configuration: %u its user name, %c its client id, and so on. A text is
// taken apart once, before any name is known, so a name never changes what is asked.
package placeholder

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
)

// Values gives what stands for a placeholder, such as "%u"; ok is false where the client
// has none.
type Values func(name string) (value string, ok bool)

// The placeholders of clients, longer ones first where one begins another. EMQ 3.1 wrote
// %cn and %dn, 3.2 %C and %d.
var client = []string{"%cn", "%dn", "%u", "%c", "%a", "%C", "%d"}

// Login are those of a client that connects: %P is its password.
var Login = append(slices.Clone(client), "%P")

// Access are those of a client that has connected. %{site} is what its login has said of it
// under that name, as a token does.
var Access = append(slices.Clone(client), attribute)

const attribute = "%{"

// OfLogin gives the values of a client that connects.
func OfLogin(r *engine.ConnectRequest) Values {
	return func(name string) (string, bool) {
		if name == "%P" {
			return string(r.Password), r.Password != nil
		}
		return of(name, r.Username, r.HasUsername, r.ClientID, r.Peer.Addr().Unmap().WithZone("").String(), r.PeerCert)
	}
}

// OfClient gives those of a client that has connected.
func OfClient(c *engine.ClientInfo) Values {
	return func(name string) (string, bool) {
		if inner, ok := strings.CutPrefix(name, attribute); ok {
			return c.Attributes.Get(strings.TrimSuffix(inner, "}"))
		}
		return of(name, c.Username, c.HasUsername, c.ClientID, c.Peer.Addr().Unmap().WithZone("").String(), c.PeerCert)
	}
}

func of(name, user string, named bool, id, address string, cert *engine.PeerCert) (string, bool) {
	switch name {
	case "%u":
		return user, named
	case "%c":
		return id, true
	case "%a":
		return address, true
	case "%C", "%cn":
		if cert != nil {
			return cert.CommonName, true
		}
	case "%d", "%dn":
		if cert != nil {
			return cert.Subject, true
		}
	}
	return "", false
}

// Text is a text with placeholders anywhere in it.
type Text struct{ parts []part }

type part struct {
	text string
	name bool // text is a placeholder
}

// Parse takes a text apart. known are the placeholders that count; all else is text.
func Parse(text string, known []string) Text {
	var t Text
	done := 0
	for i := 0; i < len(text); {
		name := at(text[i:], known)
		if name == "" {
			i++
			continue
		}
		if i > done {
			t.parts = append(t.parts, part{text: text[done:i]})
		}
		t.parts = append(t.parts, part{name, true})
		i += len(name)
		done = i
	}
	if done < len(text) {
		t.parts = append(t.parts, part{text: text[done:]})
	}
	return t
}

func at(text string, known []string) string {
	for _, name := range known {
		if !strings.HasPrefix(text, name) {
			continue
		}
		if name != attribute {
			return name
		}
		if end := strings.IndexByte(text, '}'); end > len(attribute) {
			return text[:end+1]
		}
	}
	return ""
}

// Fill gives the text for one client. escape, unless nil, makes a value a harmless part of
// what the text is. ok is false where the client lacks one of the values.
func (t Text) Fill(v Values, escape func(string) string) (filled string, ok bool) {
	var b strings.Builder
	for _, p := range t.parts {
		text := p.text
		if p.name {
			if text, ok = v(p.text); !ok {
				return "", false
			}
			if escape != nil {
				text = escape(text)
			}
		}
		b.WriteString(text)
	}
	return b.String(), true
}

// Query is an SQL query whose values travel apart from it.
type Query struct {
	Text  string   // with a parameter for each quoted placeholder
	names []string // of the parameters, in order
}

// SQL makes a Query. Only a placeholder with quotes around it is one: '%u'. param gives the
// n-th parameter, from 1, as the database writes it.
func SQL(text string, known []string, param func(n int) string) Query {
	var q Query
	var b strings.Builder
	done := 0
	for i := 0; i < len(text); i++ {
		if text[i] != '\'' {
			continue
		}
		name := at(text[i+1:], known)
		if end := i + 1 + len(name); name != "" && end < len(text) && text[end] == '\'' {
			q.names = append(q.names, name)
			b.WriteString(text[done:i])
			b.WriteString(param(len(q.names)))
			i, done = end, end+1
		}
	}
	b.WriteString(text[done:])
	q.Text = b.String()
	return q
}

// Args gives the values of the parameters: NULL where the client has none.
func (q Query) Args(v Values) []any {
	args := make([]any, len(q.names))
	for i, name := range q.names {
		if value, ok := v(name); ok {
			args[i] = value
		}
	}
	return args
}
