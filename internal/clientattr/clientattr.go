// Package clientattr computes the attributes of a client from its CONNECT, with the expressions of EMQX 5:
//
//	site = nth(1, tokens(clientid, '-')); model = user_property.model
//
// An expression is a variable or a call of a function. An argument may also be a quoted string without escapes, an
// integer, or a list in square brackets. A client does not get an attribute whose expression fails or is empty.
package clientattr

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/internal/certname"
)

// Client holds the values of the variables.
type Client struct {
	ClientID, Username string
	// OnlyNames means that the other values are unknown. An attribute that uses one of them is then left out.
	OnlyNames bool

	HasCertificate      bool
	CommonName, Subject string
	AltNames            certname.AltNames
	UserProperty        func(name string) (value string, ok bool)
}

// Definitions are parsed attributes. They are safe for concurrent use.
type Definitions []definition

type definition struct {
	name      string
	value     expression
	usesLogin bool // it has a variable besides the client's names
}

// An expression returns a string, an int, a bool or a []any.
type expression func(*Client) (any, error)

var (
	errUnbound  = errors.New("the client has no such value")
	errArgument = errors.New("an argument has the wrong type or value")
)

// Parse parses definitions of the form NAME = EXPRESSION, which are separated by semicolons.
func Parse(text string) (all Definitions, err error) {
	p := parser{rest: text}
	for !p.atEnd() {
		name := p.word()
		if name == "" || strings.Contains(name, ".") || !p.take('=') {
			return nil, errors.New("each attribute must have the form NAME = EXPRESSION, as in site = nth(1, tokens(clientid, '-'))")
		}
		p.usesLogin = false
		value, err := p.expression()
		if err == nil && !p.take(';') && !p.atEnd() {
			err = p.unexpected()
		}
		if err != nil {
			return nil, fmt.Errorf("attribute %s: %w", name, err)
		}
		all = append(all, definition{name, value, p.usesLogin})
	}
	return all, nil
}

// Evaluate returns the attributes of a client. Of two definitions of a name, the last one that has a value applies.
func (all Definitions) Evaluate(c *Client) map[string]string {
	attributes := map[string]string{}
	for _, d := range all {
		if c.OnlyNames && d.usesLogin {
			continue
		}
		value, err := d.value(c)
		if text, ok := asText(value); err == nil && ok && text != "" {
			attributes[d.name] = strings.Clone(text) // a small part must not keep a long value in memory
		}
	}
	return attributes
}

type parser struct {
	rest      string
	usesLogin bool
}

func (p *parser) atEnd() bool {
	p.rest = strings.TrimSpace(p.rest)
	return p.rest == ""
}

func (p *parser) take(c byte) bool {
	if p.atEnd() || p.rest[0] != c {
		return false
	}
	p.rest = p.rest[1:]
	return true
}

// word reads a name or an integer.
func (p *parser) word() (word string) {
	p.atEnd()
	rest := strings.TrimLeftFunc(p.rest, func(r rune) bool {
		return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("_-.", r)
	})
	word, p.rest = p.rest[:len(p.rest)-len(rest)], rest
	return word
}

func (p *parser) unexpected() error {
	if p.atEnd() {
		return errors.New("the expression is incomplete")
	}
	return fmt.Errorf("unexpected text %.20q", p.rest)
}

// argument is an expression, with its value if that is a quoted string, and with its elements if it is a list.
type argument struct {
	expression
	literal  *string
	elements []argument
}

func constant(value any) expression { return func(*Client) (any, error) { return value, nil } }

func (p *parser) argument() (a argument, err error) {
	for _, quote := range []byte{'\'', '"'} {
		if p.take(quote) {
			text, rest, closed := strings.Cut(p.rest, string(quote))
			if p.rest = rest; !closed {
				return a, errors.New("a string has no closing quote")
			}
			return argument{expression: constant(text), literal: &text}, nil
		}
	}
	if p.take('[') {
		elements, err := p.arguments(']')
		return argument{elements: elements, expression: func(c *Client) (any, error) { return evaluateAll(c, elements) }}, err
	}
	a.expression, err = p.expression()
	return a, err
}

func (p *parser) arguments(end byte) (all []argument, err error) {
	for {
		a, err := p.argument()
		if err != nil {
			return nil, err
		}
		if all = append(all, a); p.take(end) {
			return all, nil
		} else if !p.take(',') {
			return nil, p.unexpected()
		}
	}
}

func (p *parser) expression() (expression, error) {
	word := p.word()
	if n, err := strconv.Atoi(word); err == nil {
		return constant(n), nil
	}
	switch {
	case word == "":
		return nil, p.unexpected()
	case p.take('('):
		arguments, err := p.arguments(')')
		if err != nil {
			return nil, err
		}
		return compileCall(word, arguments)
	}
	p.usesLogin = p.usesLogin || !slices.Contains([]string{"clientid", "username"}, word)
	return variable(word)
}

func variable(name string) (expression, error) {
	var get func(*Client) (string, bool)
	switch property, isProperty := strings.CutPrefix(name, "user_property."); {
	case name == "clientid":
		get = func(c *Client) (string, bool) { return c.ClientID, true }
	case name == "username":
		get = func(c *Client) (string, bool) { return c.Username, true }
	case name == "cn":
		get = func(c *Client) (string, bool) { return c.CommonName, c.HasCertificate }
	case name == "dn":
		get = func(c *Client) (string, bool) { return c.Subject, c.HasCertificate }
	case certname.IsAltKind(name):
		get = func(c *Client) (string, bool) {
			value, _ := c.AltNames.Get(name)
			return value, value != ""
		}
	case isProperty && property != "":
		get = func(c *Client) (string, bool) { return c.UserProperty(property) }
	default:
		return nil, fmt.Errorf("unknown variable %.40s; use clientid, username, cn, dn, san_dns, san_uri, san_email or user_property.NAME", name)
	}
	return func(c *Client) (any, error) {
		if value, ok := get(c); ok {
			return value, nil
		}
		return "", errUnbound
	}, nil
}

func evaluateAll(c *Client, arguments []argument) (values []any, err error) {
	values = make([]any, len(arguments))
	for i, a := range arguments {
		if values[i], err = a.expression(c); err != nil {
			return nil, err
		}
	}
	return values, nil
}

func asText(value any) (string, bool) {
	if _, isList := value.([]any); isList || value == nil {
		return "", false
	}
	return fmt.Sprint(value), true
}
