package coapnet

import (
	"errors"
	"strings"
)

// Link is a link in the CoRE link format (RFC 6690).
type Link struct {
	Target string // without < and >
	Text   string // the whole link, verbatim
}

// Links parses a list of links. It ignores white space around a link and extra commas.
func Links(list string) (links []Link, err error) {
	for list != "" {
		var text string
		text, list = cutOutside(list, ',')
		if text = strings.Trim(text, " \t\r\n\x00"); text == "" {
			continue
		}
		target, _, closed := strings.Cut(text[1:], ">")
		if text[0] != '<' || !closed {
			return nil, errors.New("a link is not enclosed in < and >")
		}
		links = append(links, Link{target, text})
	}
	return links, nil
}

// Attribute returns the value of an attribute without its quotes, or "" if the link has no such attribute.
func (l Link) Attribute(name string) string {
	for rest := l.Text[len(l.Target)+2:]; rest != ""; {
		var one string
		one, rest = cutOutside(rest, ';')
		if key, value, _ := strings.Cut(one, "="); strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.Trim(value, `" `)
		}
	}
	return ""
}

// cutOutside cuts s at the first sep that is not within quotes or angle brackets.
func cutOutside(s string, sep byte) (before, after string) {
	var until byte
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case until == '"' && c == '\\':
			i++
		case until != 0:
			if c == until {
				until = 0
			}
		case c == '"':
			until = c
		case c == '<':
			until = '>'
		case c == sep:
			return s[:i], s[i+1:]
		}
	}
	return s, ""
}
