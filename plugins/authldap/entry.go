package authldap

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/fold"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// search describes how the entry of a client is found.
type search struct {
	base   placeholder.Text
	scope  int
	filter placeholder.Text
	// direct means that base is the DN of the entry itself, so an entry that does not match the filter has the wrong
	// object class.
	direct bool
	// container is the part of base without placeholders. If it is missing, "no such object" says nothing about a client.
	container    string
	containerKey string
	// usernameAttributes are the attributes that are compared with the whole username.
	usernameAttributes []string
}

// Stand-ins for the username and for other values, to analyze a template.
const (
	sampleUsername = "SAMPLE-VALUE-USERNAME"
	sampleValue    = "SAMPLE-VALUE"
)

var usernameComparison = regexp.MustCompile(`\(([\w.;-]+)=` + sampleUsername + `\)`)

func sample(t placeholder.Text) string {
	text, _ := t.Fill(func(name string) (string, bool) {
		if name == "%u" {
			return sampleUsername, true
		}
		return sampleValue, true
	}, nil)
	return text
}

func compileFilter(text string) (placeholder.Text, error) {
	t, err := placeholder.CompileLookup(text, placeholder.Lookup)
	if err != nil {
		return t, err
	}
	if _, err := ldap.CompileFilter(sample(t)); err != nil && text != "" {
		return t, errors.New("is not a filter such as (uid=%u)")
	}
	return t, nil
}

// literal returns the value of a key in which no placeholder is available.
func literal(cfg *config.Config, key string) (string, error) {
	text, err := placeholder.Unescape(cfg.String(key))
	if err != nil {
		return "", fmt.Errorf("%s: %w", key, err)
	}
	return text, nil
}

func newSearch(cfg *config.Config) (s search, err error) {
	const classKey, attributeKey = "auth.ldap.match_objectclass", "auth.ldap.username.attributetype"
	for _, key := range []string{classKey, attributeKey} {
		if _, err := literal(cfg, key); err != nil {
			return s, err
		}
	}
	class := "(objectClass=" + ldap.EscapeFilter(cfg.String(classKey)) + ")"
	filter := cfg.String("auth.ldap.filter")
	s.scope, s.containerKey = ldap.ScopeWholeSubtree, "auth.ldap.device_dn"
	base := cfg.String(s.containerKey)
	legacy := cfg.String("auth.ldap.auth_dn") != ""
	switch {
	case legacy:
		s.containerKey = "auth.ldap.auth_dn"
		base, filter = cfg.String(s.containerKey), "(username=%u)"
	case filter == "":
		s.scope, s.direct, s.usernameAttributes = ldap.ScopeBaseObject, true, []string{cfg.String(attributeKey)}
		base, filter = cfg.String(attributeKey)+"=%u,"+base, class
	case strings.HasPrefix(filter, "("):
		filter = "(&" + class + filter + ")"
	default:
		filter = "(&" + class + "(" + filter + "))"
	}
	if s.base, err = placeholder.CompileLookup(base, placeholder.Lookup); err == nil {
		s.container, err = containerOf(s.base)
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", s.containerKey, err)
	}
	if legacy && !s.base.Uses("%u") && s.base.Uses("%c") {
		filter = "(username=%c)"
	}
	if s.filter, err = compileFilter(filter); err != nil {
		return s, fmt.Errorf("auth.ldap.filter: %w", err)
	}
	for _, match := range usernameComparison.FindAllStringSubmatch(sample(s.filter), -1) {
		s.usernameAttributes = append(s.usernameAttributes, match[1])
	}
	return s, nil
}

// containerOf returns the longest suffix of a DN that has no placeholder.
func containerOf(base placeholder.Text) (string, error) {
	dn, err := ldap.ParseDN(sample(base))
	if err != nil {
		return "", fmt.Errorf("not a distinguished name: %w", err)
	}
	for i, rdn := range slices.Backward(dn.RDNs) {
		if strings.Contains(rdn.String(), sampleValue) {
			dn.RDNs = dn.RDNs[i+1:]
			break
		}
	}
	return dn.String(), nil
}

// uses reports whether the search depends on a placeholder.
func (s *search) uses(name string) bool { return s.base.Uses(name) || s.filter.Uses(name) }

// storedUsername returns a username as the entry spells it, or "" if the entry does not show that.
func (s *search) storedUsername(entry *ldap.Entry, typed string) string {
	var names []string
	for _, attribute := range s.usernameAttributes {
		names = append(names, entry.GetEqualFoldAttributeValues(attribute)...)
	}
	if slices.Contains(names, typed) {
		return typed
	}
	if i := slices.IndexFunc(names, func(name string) bool { return fold.Equal(name, typed) }); i >= 0 {
		return names[i]
	}
	return ""
}

var (
	errWrongClass    = errors.New("the entry lacks the object class of auth.ldap.match_objectclass")
	errNoCertificate = errors.New("the search uses a client certificate, and the client has none")
	errNoContainer   = errors.New("does not exist, or auth.ldap.bind_dn may not read it")
)

// checkContainer returns an error that wraps errNoContainer if the container of the entries is missing.
func (s *search) checkContainer(c *ldap.Conn) error {
	err := probe(c, s.container)
	if s.container != "" && ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject) {
		return fmt.Errorf("%q (%s) %w", s.container, s.containerKey, errNoContainer)
	}
	return err
}

// find returns the entry of a client with the given attributes, or nil if it has none.
func (a *authLDAP) find(ctx context.Context, values placeholder.Values, attributes ...string) (found *ldap.Entry, err error) {
	base, baseOK := a.search.base.Fill(values, ldap.EscapeDN)
	filter, filterOK := a.search.filter.Fill(values, ldap.EscapeFilter)
	if !baseOK || !filterOK {
		return nil, errNoCertificate
	}
	request := ldap.NewSearchRequest(base, a.search.scope, ldap.DerefFindingBaseObj, 2, 0, false, filter, attributes, nil)
	err = a.query(ctx, a.readers, func(c *ldap.Conn) error {
		result, err := c.Search(request)
		switch {
		case ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject):
			return a.search.checkContainer(c)
		case err != nil:
			return fmt.Errorf("search: %w", err)
		case len(result.Entries) > 1:
			return errors.New("more than one entry matches the client")
		case len(result.Entries) == 1:
			found = result.Entries[0]
		case a.search.direct:
			return errWrongClass
		}
		return nil
	})
	return found, err
}
