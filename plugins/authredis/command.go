package authredis

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// command is a Redis command from the configuration. It is split into arguments before placeholders are filled in, so a
// value cannot add an argument. A nil command is switched off.
type command struct {
	verb string // in upper case
	args []placeholder.Text
}

func parseCommand(text string, known []string) (*command, error) {
	words, err := splitWords(text)
	if err != nil || len(words) == 0 {
		return nil, err
	}
	c := &command{verb: strings.ToUpper(words[0])}
	for _, word := range words {
		arg, err := placeholder.CompileLookup(word, known)
		if err != nil {
			return nil, err
		}
		c.args = append(c.args, arg)
	}
	if !c.args[0].IsLiteral() {
		return nil, errors.New("a placeholder in the command name would let clients choose the command")
	}
	if c.isScript() && len(c.args) > 1 && !c.args[1].IsLiteral() {
		return nil, errors.New("a placeholder in the script would let clients change it: pass the value as a key or an argument")
	}
	return c, nil
}

// parseLoginCommand also rejects commands whose reply begins with something that would be taken for the password.
func parseLoginCommand(text string) (*command, error) {
	c, err := parseCommand(text, placeholder.Lookup)
	if c == nil {
		return nil, err
	}
	switch c.verb {
	case "HGETALL", "HKEYS", "HVALS":
		return nil, fmt.Errorf("the reply to %s does not begin with the password: use HMGET KEY password", c.verb)
	case "HMGET":
		if len(c.args) > 2 && c.args[2].IsLiteral() {
			if field, _ := c.args[2].Fill(nil, nil); field == "salt" || field == "is_superuser" {
				return nil, fmt.Errorf("the first field must be the password, not %s", field)
			}
		}
	}
	return c, nil
}

// splitWords splits at white space. A word that begins with a quote ends at the next quote of that kind.
func splitWords(text string) (words []string, err error) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		if quote := text[:1]; quote == `"` || quote == "'" {
			word, rest, closed := strings.Cut(text[1:], quote)
			if !closed || rest != "" && strings.IndexFunc(rest, unicode.IsSpace) != 0 {
				return nil, fmt.Errorf("an argument that begins with %s must also end with it", quote)
			}
			words, text = append(words, word), rest
			continue
		}
		end := strings.IndexFunc(text, unicode.IsSpace)
		if end < 0 {
			end = len(text)
		}
		words, text = append(words, text[:end]), text[end:]
	}
	return words, nil
}

// uses reports whether an argument has the placeholder.
func (c *command) uses(name string) bool {
	return slices.ContainsFunc(c.args, func(t placeholder.Text) bool { return t.Uses(name) })
}

func (c *command) isScript() bool {
	return strings.HasPrefix(c.verb, "EVAL") || strings.HasPrefix(c.verb, "FCALL")
}

// request is a command with the values of one client.
type request struct {
	args []any
	key  string // the first key, which selects the node of a cluster
}

// fill returns the request for a client. ok is false if the command is off or the client lacks one of the values.
func (c *command) fill(values placeholder.Values) (r request, ok bool) {
	if c == nil {
		return r, false
	}
	keyAt := 1
	if c.isScript() {
		keyAt = 3 // after the script and the number of keys
	}
	for i, template := range c.args {
		arg, ok := template.Fill(values, nil)
		if !ok {
			return request{}, false
		}
		r.args = append(r.args, arg)
		if i == keyAt {
			r.key = arg
		}
	}
	return r, true
}
