package engine

import (
	"context"
	"maps"
	"slices"
)

// Names is a set of the names that a client sends.
type Names byte

// The members of Names.
const (
	NameUsername Names = 1 << iota
	NameClientID
	BothNames = NameUsername | NameClientID
)

// NamesOf returns the set with the selected names.
func NamesOf(username, clientID bool) (names Names) {
	if username {
		names |= NameUsername
	}
	if clientID {
		names |= NameClientID
	}
	return names
}

// A Proof states what a successful login proves. The production checklist reads it, and it has no effect on clients.
// The zero value means that valid credentials work with any names.
type Proof struct {
	// Verified has the names that a client can use only with credentials for them.
	Verified Names
	// Uncertain has the names about which the authenticator cannot tell.
	Uncertain Names
	// AtLeastOne means that one of the Uncertain names is verified, which suffices where both names are equal.
	AtLeastOne bool
	// Advice optionally tells operators how to have a name verified.
	Advice string
	// IsSuperuser, if not nil, reports whether a client with valid credentials would be a superuser. It may block until ctx is done.
	IsSuperuser func(ctx context.Context, r *ConnectRequest) (bool, error)
}

// A Prover is an Authenticator or AuthMethod that states what its logins prove. For any other, both names are uncertain.
type Prover interface {
	// Proof takes a ConnectRequest.Listener. admits is false if the authenticator never allows a client of that listener.
	Proof(listener string) (p Proof, admits bool)
}

// NamedProof is the Proof of one authenticator or method.
type NamedProof struct {
	Name string
	Proof
}

// ListProofs returns the proofs of the authenticators and methods that can admit a client of the listener.
func ListProofs(l *Listener) (all []NamedProof) {
	add := func(name string, authenticator any) {
		if prover, ok := authenticator.(Prover); !ok {
			all = append(all, NamedProof{name, Proof{Uncertain: BothNames}})
		} else if p, admits := prover.Proof(l.name()); admits {
			all = append(all, NamedProof{name, p})
		}
	}
	z := l.opts.Load().zone.load()
	for _, a := range l.e.authenticators.get() {
		if z.usesAuthenticator(a.name) {
			add(a.name, a.value.a)
		}
	}
	methods := l.e.methods.all()
	for _, name := range slices.Sorted(maps.Keys(methods)) {
		if m := methods[name].AuthMethod; z.usesMethod(m) {
			add(name, m)
		}
	}
	return all
}

// NameDependent is implemented by an Authorizer that can tell which names its rules rely on.
type NameDependent interface {
	// GrantsByName reports whether a client can gain a right by choosing the given names.
	GrantsByName(chosen Names) bool
}

// FindGrantByName reports whether a client can gain a right by choosing the given names. It examines the authorizers, and the rules that
// logins and sources have provided for the given connected clients. If it finds no such rule, opaque names an entry of the authorization
// chain whose rules it cannot list, if there is one.
func FindGrantByName(e *Engine, chosen Names, clients []ClientInfo) (found bool, opaque string) {
	var all []Authorizer
	for _, entry := range e.authorizers.get() {
		if _, ok := entry.value.Rules.(NameDependent); !ok {
			opaque = entry.name
		}
		all = append(all, entry.value.Rules)
	}
	for _, client := range clients {
		if c := e.connOf(client.ClientID); c != nil {
			all = append(all, c.listOwnRules()...)
		}
	}
	for _, a := range all {
		if rules, ok := a.(NameDependent); ok && rules.GrantsByName(chosen) {
			return true, ""
		}
	}
	return false, opaque
}

// listOwnRules returns the rules from the connection's login and from sources. Some may be nil.
func (c *Conn) listOwnRules() []Authorizer {
	return append(c.acl.Rules(), c.login().rules)
}
