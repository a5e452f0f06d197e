package ctl

import (
	"fmt"
	"strings"
)

// An enum is a generated type whose values are a few words.
type enum interface {
	~string
	Valid() bool
}

// apiWord returns a word as the APIs spell it. It ignores case, and accepts hyphens and MQTT's usual "clientid".
func apiWord(text string) string {
	if text = strings.ReplaceAll(strings.ToLower(text), "-", "_"); text == "clientid" {
		return "client_id"
	}
	return text
}

// choose converts a flag or an argument to an enum, so that the user does not get a schema error from the API. It
// returns nil for the empty text. what names the value, and choices lists the valid ones.
func choose[T enum](what, text, choices string) (*T, error) {
	if text == "" {
		return nil, nil
	}
	value := T(apiWord(text))
	if !value.Valid() {
		return nil, fmt.Errorf("unknown %s %q; use %s", what, text, choices)
	}
	return &value, nil
}
