package authldap

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// place says where the entries of clients are.
type place struct {
	dn     placeholder.Text // of the entry, or of the folder to look through
	scope  int
	filter placeholder.Text
	folder string // that has to be there; "" is none that is known
	// named says that dn is that of the entry: one that is there and does not fit the filter is of
	// the wrong kind.
	named bool
}

// compile reads a filter with names in it.
func compile(text string) (placeholder.Text, error) {
	t := placeholder.Parse(text, placeholder.Access)
	sample, _ := t.Fill(func(string) (string, bool) { return "x", true }, nil)
	if _, err := ldap.CompileFilter(sample); err != nil && text != "" {
		return t, errors.New("is no filter such as (uid=%u)")
	}
	return t, nil
}

func placeOf(cfg *config.Config) (p place, err error) {
	class, folder := "(objectClass="+ldap.EscapeFilter(cfg.String("auth.ldap.match_objectclass"))+")", cfg.String("auth.ldap.device_dn")
	filter := cfg.String("auth.ldap.filter")
	switch dn := cfg.String("auth.ldap.auth_dn"); {
	case dn != "":
		who := "%u"
		if !strings.Contains(dn, "%u") && strings.Contains(dn, "%c") {
			who = "%c"
		}
		p.dn, p.scope, filter = placeholder.Parse(dn, []string{"%u", "%c"}), ldap.ScopeWholeSubtree, "(username="+who+")"
	case filter != "":
		if !strings.HasPrefix(filter, "(") {
			filter = "(" + filter + ")"
		}
		p.dn, p.scope, filter, p.folder = placeholder.Parse(folder, nil), ldap.ScopeWholeSubtree, "(&"+class+filter+")", folder
	default:
		p.dn = placeholder.Parse(cfg.String("auth.ldap.username.attributetype")+"=%u,"+folder, []string{"%u"})
		p.scope, filter, p.folder, p.named = ldap.ScopeBaseObject, class, folder, true
	}
	if _, err := ldap.ParseDN(folder); err != nil {
		return p, fmt.Errorf("auth.ldap.device_dn: %w", err)
	}
	if p.filter, err = compile(filter); err != nil {
		return p, fmt.Errorf("auth.ldap.filter %w", err)
	}
	return p, nil
}

// errKind says that there is an entry, which is not one of a client.
var errKind = errors.New("the entry has not the object class of auth.ldap.match_objectclass")

// find gives the entry of a client with some attributes; nil: it has none.
func (a *authLDAP) find(ctx context.Context, of placeholder.Values, attributes ...string) (found *ldap.Entry, err error) {
	dn, ok := a.place.dn.Fill(of, ldap.EscapeDN)
	filter, ok2 := a.place.filter.Fill(of, ldap.EscapeFilter)
	if !ok || !ok2 {
		return nil, nil
	}
	q := ldap.NewSearchRequest(dn, a.place.scope, ldap.DerefFindingBaseObj, 2, 0, false, filter, attributes, nil)
	err = a.ask(ctx, a.readers, func(c *ldap.Conn) error {
		r, err := c.Search(q)
		switch {
		case ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject):
			return nil
		case err != nil:
			return fmt.Errorf("search: %w", err)
		case len(r.Entries) > 1:
			return errors.New("several entries fit one client")
		case len(r.Entries) == 1:
			found = r.Entries[0]
		case a.place.named:
			return errKind
		}
		return nil
	})
	return found, err
}
