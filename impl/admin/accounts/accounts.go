// Package accounts manages who may use the APIs and the console: admin users, API keys, roles, login tokens and single
// sign-on.
//
// Most of its tests call it through the APIs, in impl, node and conformance/sso.
package accounts

import (
	"context"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
)

// Service manages accounts and checks their credentials. It is safe for concurrent use.
type Service struct {
	cluster  *admin.Cluster
	logins   *logins
	tokens   tokens
	oidc     *OIDC
	defaults defaultPasswordCache

	defaultRefused loglimit.Limiter // warnings about the default password
}

// New returns a Service, and registers its queries.
func New(c *admin.Cluster) *Service {
	s := &Service{cluster: c, logins: newLogins()}
	s.oidc = &OIDC{s: s, alarms: c.Engine.Alarms(), discovering: make(chan struct{}, 1)}
	endToken.Answer(c.Queries, func(_ context.Context, t Token) (bool, error) {
		s.tokens.end(t, c.Now())
		return true, nil
	})
	return s
}
