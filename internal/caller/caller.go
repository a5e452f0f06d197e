// Package caller identifies who makes a management request. The HTTP server puts the authorized [Actor] into the
// request's context, and [Of] is the only way in which the code below it learns who is calling.
package caller

import "context"

// Kind says how a caller was identified.
type Kind string

// The kinds of callers.
const (
	User      Kind = "user"      // an admin user
	OIDC      Kind = "oidc"      // a user of the OpenID Connect provider
	APIKey    Kind = "api_key"   // an API key
	Control   Kind = "ctl"       // an operating system user on the control socket
	Anonymous Kind = "anonymous" // a caller without valid credentials
)

// Actor is the caller of a request.
type Actor struct {
	Kind    Kind
	Name    string
	Role    Role   // with a Scope, the widest of its roles that allows the operation
	Scope   *Scope // nil unless the caller is an API key with several roles, or with topics
	Address string // IP address of the connection; empty for the control socket
}

// Scope is what an API key may do, if one role cannot express that. It is immutable.
type Scope struct {
	Roles  []Role   // in the order of [Roles]
	Topics []string // topic filters; empty if the key is not limited to any
}

// Roles returns all roles of the caller, from the narrowest to the widest.
func (a Actor) Roles() []Role {
	if a.Scope == nil {
		return []Role{a.Role}
	}
	return a.Scope.Roles
}

// Topics returns the topic filters to which the caller is limited, or nil if there is no such limit.
func (a Actor) Topics() []string {
	if a.Scope == nil {
		return nil
	}
	return a.Scope.Topics
}

type actorKey struct{}

// With records the authorized caller in the context.
func With(ctx context.Context, a Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, a)
}

// Of returns the caller of the request, or the zero Actor outside a request.
func Of(ctx context.Context) Actor {
	a, _ := ctx.Value(actorKey{}).(Actor)
	return a
}
