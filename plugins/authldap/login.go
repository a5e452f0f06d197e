package authldap

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const enabledAttribute = "isEnabled"

// notAuthorized is the decision about a client that may not connect, whatever its password is.
func notAuthorized(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.NotAuthorized, Why: why}
}

// Screen implements [engine.Screener].
func (a *authLDAP) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Proof implements [engine.Prover].
func (a *authLDAP) Proof(string) (engine.Proof, bool) {
	return backend.LookupProof("auth.ldap.filter", a.search.uses), true
}

// Authenticate implements [engine.Authenticator].
func (a *authLDAP) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	attributes := append([]string{a.passwordAttribute, enabledAttribute}, a.search.usernameAttributes...)
	entry, err := a.find(ctx, placeholder.OfLogin(r), attributes...)
	switch {
	case errors.Is(err, errWrongClass):
		return notAuthorized(err.Error())
	case errors.Is(err, errNoCertificate):
		return backend.Refused(err.Error())
	case err != nil:
		return a.policy.LoginFailed(ctx, r, err)
	case entry == nil:
		return engine.Decision{Result: engine.Ignore, Why: "the directory has no entry for the client"}
	case slices.ContainsFunc(entry.GetEqualFoldAttributeValues(enabledAttribute), func(v string) bool { return !strings.EqualFold(v, "TRUE") }):
		return notAuthorized("isEnabled in the client's entry is not TRUE")
	}
	check := a.compare
	if a.binders != nil {
		check = a.bind
	}
	switch right, err := check(ctx, entry, r.Password); {
	case err != nil:
		return a.policy.LoginFailed(ctx, r, err)
	case !right:
		return backend.Refused("the password is wrong")
	}
	// The username is still folded for deny rules and bans, which may have been written with the spelling that clients use.
	return engine.Decision{
		Result: engine.Allow, Username: a.search.storedUsername(entry, r.Username),
		ExactUsername: !a.search.uses("%u"), ExactClientID: !a.search.uses("%c"), AnyUsername: !a.search.uses("%u"),
		Verified: backend.VerifiedBy(a.search.uses),
	}
}

// compare checks a password against each stored value. It fails if none of the values is usable.
func (a *authLDAP) compare(ctx context.Context, entry *ldap.Entry, given []byte) (right bool, err error) {
	values := entry.GetEqualFoldAttributeValues(a.passwordAttribute)
	if len(values) == 0 {
		a.log.Error("login rejected: the entry has no password that the broker may read", "dn", entry.DN, "attribute", a.passwordAttribute)
		return false, nil
	}
	var unusable []error
	for _, stored := range values {
		if a.legacy {
			right, err = a.form.Check(ctx, stored, nil, given)
		} else {
			right, err = checkUserPassword(ctx, stored, given)
		}
		if err != nil {
			unusable = append(unusable, fmt.Errorf("%s of %s: %w", a.passwordAttribute, entry.DN, err))
		} else if right {
			return true, nil
		}
	}
	err = errors.Join(unusable...)
	if len(unusable) == len(values) || ctx.Err() != nil {
		return false, err
	}
	if err != nil {
		a.log.Error("unusable password value skipped", "err", err)
	}
	return false, nil
}

// bind has the server check the password.
func (a *authLDAP) bind(ctx context.Context, entry *ldap.Entry, given []byte) (right bool, err error) {
	err = a.query(ctx, a.binders, func(c *ldap.Conn) error { return c.Bind(entry.DN, string(given)) })
	switch {
	case err == nil:
		return true, nil
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultInsufficientAccessRights,
		ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation): // servers differ for wrong, missing and locked passwords
		return false, nil
	}
	return false, fmt.Errorf("bind as the client: %w", err)
}
