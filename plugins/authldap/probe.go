package authldap

import (
	"context"
	"errors"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// Probe implements [plugins.Prober].
func (a *authLDAP) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := a.prepare(env); err != nil {
		return nil, err
	}
	defer a.readers.close()
	a.server = new(backend.Server) // without health checks
	err := a.readers.do(ctx, a.search.checkContainer)
	if isFailedBind(err) { // the server does not serve anonymous readers
		err = backend.LoginRejected(err)
	} else if isAnswer(err) || errors.Is(err, errNoContainer) {
		err = nil
	}
	return backend.Probe(err, depth, func(values placeholder.Values) []plugins.Check {
		_, err := a.find(ctx, values, a.passwordAttribute)
		return []plugins.Check{backend.NewCheck(a.search.containerKey, err)}
	}), nil
}

// isFailedBind reports whether the broker cannot bind with its credentials, or must bind first.
func isFailedBind(err error) bool {
	return ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultInvalidDNSyntax,
		ldap.LDAPResultStrongAuthRequired, ldap.LDAPResultConfidentialityRequired, ldap.LDAPResultUnwillingToPerform, ldap.ErrorEmptyPassword)
}
