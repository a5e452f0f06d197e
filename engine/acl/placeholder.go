package acl

import (
	"fmt"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/tenantname"
)

// kind distinguishes literal text from each type of placeholder.
type kind byte

const (
	literal kind = iota
	username
	clientID
	attribute
	certCommonName
	zoneName
)

// part is literal text or one placeholder in the topic of a rule.
type part struct {
	kind kind
	text string // the literal text, or the name of an attribute
	// optional means that the rule, even a deny rule, does not apply to a client that lacks this value. That is the
	// documented behavior of %u in acl.conf.
	optional bool
}

// value returns the text of the part for client c, or "" if c has no such value. folded reports whether the client's
// authenticator accepts other spellings of it.
func (p *part) value(c *engine.ClientInfo) (text string, folded bool) {
	switch p.kind {
	case username:
		if c.HasUsername {
			return tenantname.Trim(c.Tenant, c.Username), c.FoldUsername
		}
	case clientID:
		return tenantname.Trim(c.Tenant, c.ClientID), c.FoldClientID
	case attribute:
		text, _ = c.Attributes.Get(p.text)
	case certCommonName:
		if c.PeerCert != nil {
			text = c.PeerCert.CommonName
		}
	case zoneName:
		text = c.Zone
	case literal:
		text = p.text
	}
	return text, false
}

// syntax determines how %u and %c are parsed. It does not affect ${...} placeholders.
type syntax byte

const (
	inFile   syntax = iota // recognized only as a whole level; otherwise literal text
	strict                 // also recognized inside a level; ambiguous or unknown placeholders are errors
	anywhere               // recognized everywhere; see Rule.Anywhere
)

// otherPlaceholders lists the placeholder letters that are valid in database queries and HTTP requests, but not in
// topics.
const otherPlaceholders = "aACdlmpPrt"

// parseTopic splits the topic of a rule into parts. stray is a %u or %c that the syntax leaves as text, or "".
func parseTopic(text string, s syntax) (parts []part, stray string, err error) {
	add := func(p part) {
		if n := len(parts) - 1; p.kind == literal && n >= 0 && parts[n].kind == literal {
			parts[n].text += p.text
		} else {
			parts = append(parts, p)
		}
	}
	for i := 0; i < len(text); {
		rest := text[i:]
		p, n := part{}, 1
		switch {
		case strings.HasPrefix(rest, "${"):
			p, n, err = parseBraces(rest)
		case rest[0] == '%':
			p, n, err = parsePercent(rest, i == 0 || text[i-1] == '/', s)
			if p.kind == literal && (strings.HasPrefix(rest, "%u") || strings.HasPrefix(rest, "%c")) {
				stray = rest[:2]
			}
		default:
			if n = strings.IndexAny(rest[1:], "%$") + 1; n == 0 {
				n = len(rest)
			}
			p.text = rest[:n]
		}
		if err != nil {
			return nil, "", fmt.Errorf("topic %.100q: %w", text, err)
		}
		add(p)
		i += n
	}
	return parts, stray, nil
}

// parseBraces parses the ${...} at the start of text. n is its length.
func parseBraces(text string) (p part, n int, err error) {
	name, _, closed := strings.Cut(text[2:], "}")
	attr, isAttr := strings.CutPrefix(name, "client_attrs.")
	switch {
	case !closed:
		err = fmt.Errorf("placeholder %.40q has no closing brace; write ${$} for a literal $", text)
	case name == "$" || name == "%":
		p.text = name
	case name == "username":
		p.kind = username
	case name == "clientid":
		p.kind = clientID
	case name == "cert_common_name":
		p.kind = certCommonName
	case name == "zone":
		p.kind = zoneName
	case isAttr && attr != "" && !strings.ContainsAny(attr, "/${ "):
		p.kind, p.text = attribute, attr
	default:
		err = fmt.Errorf("unknown placeholder ${%.40s}; use ${username}, ${clientid}, ${client_attrs.NAME}, "+
			"${cert_common_name} or ${zone}, or write ${$} for a literal $", name)
	}
	return p, len(name) + 3, err
}

// parsePercent parses the placeholder or literal % at the start of text. n is its length.
func parsePercent(text string, startsLevel bool, s syntax) (p part, n int, err error) {
	percent := part{text: "%"}
	if len(text) < 2 {
		return percent, 1, nil
	}
	wholeLevel := startsLevel && (len(text) == 2 || text[2] == '/')
	inWord := len(text) > 2 && isAlphanumeric(text[2])
	long := "${clientid}"
	switch text[1] {
	case 'c':
		p.kind = clientID
	case 'u':
		p.kind, p.optional, long = username, s == inFile, "${username}"
	default:
		if s == strict && !inWord && strings.Contains(otherPlaceholders, text[1:2]) {
			err = fmt.Errorf("placeholder %s is not available in topics; write ${%%} for a literal %%", text[:2])
		}
		return percent, 1, err
	}
	switch {
	case s == inFile && !wholeLevel:
		return percent, 1, nil
	case s == strict && inWord:
		err = fmt.Errorf("%q is ambiguous; write %s for the placeholder, or ${%%} for a literal %%", text[:3], long)
	}
	return p, 2, err
}

func isAlphanumeric(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z' }
