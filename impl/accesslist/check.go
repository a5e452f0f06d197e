package accesslist

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// This file has the checks that need no stored state. A node runs them for each request. An import, which takes several requests, runs them
// for its whole file first.

// CheckList returns an error if no node accepts a list.
func CheckList(l *raftstore.AccessList) error {
	if err := raftstore.CheckAccessList(l); err != nil {
		return err
	}
	_, err := Compile(l.Rules)
	return err
}

// CheckGroupChange returns an error if no node accepts a change of a group.
func CheckGroupChange(c raftstore.GroupChange) error {
	for _, rules := range [][]raftstore.AccessRule{c.Rules, c.RemoveRules, c.AddRules} {
		if _, err := Compile(rules); err != nil {
			return err
		}
	}
	if err := raftstore.CheckGroupChange(c); err != nil {
		return err
	}
	// What is stored can always be removed, so only additions are checked further.
	if c.Rules != nil && HasStrayCharacters(c.Name) {
		return fmt.Errorf("the name %s", strayCharactersText)
	}
	for _, r := range slices.Concat(c.Rules, c.AddRules) {
		if HasStrayCharacters(r.Topic) {
			return fmt.Errorf("the topic %.100q %s", r.Topic, strayCharactersText)
		}
	}
	for _, m := range c.AddMembers {
		if HasStrayCharacters(m.Username) {
			return fmt.Errorf("the username %.100q %s", m.Username, strayCharactersText)
		}
	}
	return nil
}

const strayCharactersText = "must not have control characters, a byte order mark, or spaces at its ends"

// HasStrayCharacters reports whether a name or a topic has invisible characters, as a line that was read from a file often does.
func HasStrayCharacters(text string) bool {
	return text != strings.TrimSpace(text) || strings.ContainsFunc(text, unicode.IsControl) || strings.Contains(text, "\ufeff")
}
