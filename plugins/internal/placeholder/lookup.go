package placeholder

import (
	"errors"
	"strings"
)

// Lookup is for a key, selector or filter that finds the entry of a connecting client. It lacks the password, because
// servers log lookups and quote them in errors.
var Lookup = client

// CompileLookup is Compile for a language in which quotes have no meaning. It rejects a quote next to a placeholder,
// as people write it in SQL: the quote would become part of the name, and no entry would ever be found.
func CompileLookup(text string, known []string) (Text, error) {
	t, err := Compile(text, known)
	if err != nil {
		return Text{}, err
	}
	for i, p := range t.parts {
		if p.name {
			continue
		}
		// Literal parts are never adjacent, so their neighbors are placeholders.
		if i > 0 && strings.TrimLeft(p.text, `"'`) != p.text || i < len(t.parts)-1 && strings.TrimRight(p.text, `"'`) != p.text {
			return Text{}, errors.New("a quote next to a placeholder would become part of the name: remove the quotes")
		}
	}
	return t, nil
}

// Unescape returns the text of a setting in which no placeholder is available. A placeholder in it is an error.
func Unescape(text string) (string, error) {
	t, err := Compile(text, nil)
	literal, _ := t.Fill(nil, nil) // it needs no values
	return literal, err
}
