package authldap

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// disabled is one that may not connect, whatever its password is.
func disabled(why string) engine.Decision {
	return engine.Decision{Result: engine.Deny, Code: packet.NotAuthorized, Why: why}
}

// Screen implements [engine.Screener].
func (a *authLDAP) Screen(r *engine.ConnectRequest) (d engine.Decision, known bool) {
	return a.server.Screen(r, a.anonymous)
}

// Authenticate implements [engine.Authenticator].
func (a *authLDAP) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	entry, err := a.find(ctx, placeholder.OfLogin(r), a.secret, "isEnabled")
	right := false
	switch {
	case errors.Is(err, errKind):
		return disabled(err.Error())
	case err == nil && entry == nil:
		return engine.Decision{Result: engine.Ignore, Why: "the directory has no entry of the client"}
	case err == nil && strings.EqualFold(entry.GetEqualFoldAttributeValue("isEnabled"), "false"):
		return disabled("isEnabled of its entry is FALSE")
	case err == nil && a.users != nil:
		right, err = a.bind(ctx, entry.DN, r.Password)
	case err == nil:
		right, err = a.compare(ctx, entry, r)
	}
	switch {
	case err != nil:
		a.say.Error("a login could not be checked", err, "clientid", r.ClientID)
		return backend.Unavailable("the directory gives no answer about the client")
	case !right:
		return backend.Refused("no password of its entry fits")
	}
	return engine.Decision{Result: engine.Allow}
}

// compare looks for a value that fits the password. One that is of no use counts as wrong.
func (a *authLDAP) compare(ctx context.Context, entry *ldap.Entry, r *engine.ConnectRequest) (right bool, err error) {
	values := entry.GetEqualFoldAttributeValues(a.secret)
	if len(values) == 0 {
		a.say.Error("a client is refused: its entry has no password that the broker may read", errors.New("no "+a.secret), "dn", entry.DN)
	}
	for _, stored := range values {
		if a.old {
			right, err = a.form.Check(ctx, stored, nil, r.Password)
		} else {
			right, err = matches(ctx, stored, r.Password)
		}
		if ctx.Err() != nil {
			return false, err
		}
		if right {
			return true, nil
		}
		if err != nil {
			a.say.Error("a password in the directory is of no use", err, "dn", entry.DN)
		}
	}
	return false, nil
}

// bind has the server check the password.
func (a *authLDAP) bind(ctx context.Context, dn string, word []byte) (right bool, err error) {
	err = a.ask(ctx, a.users, func(c *ldap.Conn) error { return c.Bind(dn, string(word)) })
	switch {
	case err == nil:
		return true, nil
	case ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultInsufficientAccessRights,
		ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultConstraintViolation): // wrong, without a password, locked: servers differ
		return false, nil
	}
	return false, fmt.Errorf("log in as the client: %w", err)
}

// Concerns implements [engine.Selective]: a client without a user name has no topics here, nor
// have users that begin with $.
func (a *authLDAP) Concerns(c *engine.ClientInfo) bool {
	return c.Username != "" && !strings.HasPrefix(c.Username, "$")
}

// OnFailure implements [engine.RuleSource].
func (a *authLDAP) OnFailure() engine.Verdict { return engine.Deny }

// FetchRules implements [engine.RuleSource]. What no topic of the entry has is left to others.
func (a *authLDAP) FetchRules(ctx context.Context, c *engine.ClientInfo) (engine.Authorizer, error) {
	const publish, subscribe, both = "mqttPublishTopic", "mqttSubscriptionTopic", "mqttPubSubTopic"
	entry, err := a.find(ctx, placeholder.OfClient(c), publish, subscribe, both)
	if errors.Is(err, errKind) || err == nil && entry == nil {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	rules := new(acl.Rules)
	for _, attribute := range []string{publish, subscribe, both} {
		for _, filter := range entry.GetEqualFoldAttributeValues(attribute) {
			if err := rules.Add(acl.Rule{Topic: filter, Publish: attribute != subscribe, Subscribe: attribute != publish, Anywhere: true}); err != nil {
				a.say.Error("a topic in the directory is passed over", err, "dn", entry.DN)
			}
		}
	}
	return rules, nil
}
