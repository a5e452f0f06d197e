package engine

import (
	"maps"
	"slices"
)

// For a session that was restored or has moved here, only the client's names and zone are known. Its subscriptions can
// still be removed before the client returns, if no login could entitle the client to them. That keeps denied messages
// from filling the queue and evicting allowed ones.

// LoginDependent is an Authorizer that can decide without the facts of a login.
type LoginDependent interface {
	// ForAnyLogin returns an Authorizer that needs only the client ID, the username and the zone. It returns Allow if
	// the receiver would for some login of the client, and Deny only if the receiver would allow none.
	ForAnyLogin() Authorizer
}

// PasswordOnly is an Authenticator or AuthMethod that only accepts or rejects clients. If PasswordOnly returns true,
// its decisions never have Rules, and have Superuser only for clients that LoginDependent.ForAnyLogin allows everything.
type PasswordOnly interface{ PasswordOnly() bool }

func isPasswordOnly(a any) bool {
	p, ok := a.(PasswordOnly)
	return ok && p.PasswordOnly()
}

// forAnyLogin returns the form of rules that decides for a client whose login is unknown. It returns nil if a login or
// another entry of the chain could overrule rules, or if only a login reveals the mountpoint.
func (e *Engine) forAnyLogin(rules Authorizer) Authorizer {
	dependent, ok := rules.(LoginDependent)
	ok = ok && len(e.authorizers.get()) == 1 && !e.mountsByAttribute() &&
		!slices.ContainsFunc(e.authenticators.get(), func(l chainEntry[authEntry]) bool { return !isPasswordOnly(l.value.a) })
	e.methods.mu.RLock()
	methods := slices.Collect(maps.Values(e.methods.m))
	e.methods.mu.RUnlock()
	if !ok || slices.ContainsFunc(methods, func(m *authMethod) bool { return !isPasswordOnly(m.AuthMethod) }) {
		return nil
	}
	return dependent.ForAnyLogin()
}

// reviseWithoutLogin removes the subscriptions that anyLogin denies, if it is not nil. The session is still checked when
// its client returns.
func (x *subject) reviseWithoutLogin(s *Session, anyLogin Authorizer) {
	if anyLogin == nil || s.moving.Load() != nil {
		return
	}
	if denied := x.suspects(s, anyLogin); len(denied) > 0 {
		x.revoke(s, denied, func(name string) bool { return x.allowedBy(anyLogin, ActionSubscribe, name) })
	}
}
