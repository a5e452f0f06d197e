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
	Role    Role
	Address string // IP address of the connection; empty for the control socket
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
