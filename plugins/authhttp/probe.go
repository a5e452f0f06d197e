package authhttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// Probe implements [plugins.Prober].
func (a *authHTTP) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	if err := a.prepare(env); err != nil {
		return nil, err
	}
	defer a.service.stop()
	var checks []plugins.Check
	if a.auth == nil && a.acl == nil {
		checks = append(checks, backend.IdleCheck(requestKeys[loginRequest]))
	}
	for _, r := range a.service.requests {
		if !r.isExample && (depth == plugins.ProbeQueries || r.hasOwnLogin()) {
			checks = append(checks, backend.NewCheck(r.key, r.try(ctx)))
		}
	}
	return checks, nil
}

// hasOwnLogin reports whether the request uses HTTP authentication with credentials that do not come from the client.
func (r *request) hasOwnLogin() bool {
	return r.url.User != nil || slices.ContainsFunc(r.headers, func(h field) bool { return strings.EqualFold(h.name, "Authorization") && h.value.IsLiteral() })
}

// try sends the request for a made-up client. Services also deny clients with 401 and 403, so neither shows that the broker
// itself is rejected.
func (r *request) try(ctx context.Context) error {
	q, _, err := r.build(backend.ProbeValues())
	if err != nil {
		return err
	}
	a, err := r.service.send(ctx, q)
	switch {
	case a.status == http.StatusProxyAuthRequired:
		return backend.LoginRejected(statusError(a.status))
	case err != nil:
		return err
	case a.status == http.StatusUnauthorized, a.status == http.StatusForbidden:
		return backend.Inconclusive(fmt.Errorf("%w, which may deny the made-up client or the broker itself", statusError(a.status)))
	case a.status == http.StatusNotFound && r.isUnexpected(a.status):
		return backend.Inconclusive(fmt.Errorf("%w, which may deny the made-up client or mean that the URL is wrong", statusError(a.status)))
	case a.status >= http.StatusMultipleChoices && r.isUnexpected(a.status):
		return statusError(a.status)
	}
	d, err := r.interpret(a)
	if d.Result == engine.Allow && r.kind != topicRequest {
		return errors.New("the HTTP service allows a made-up client")
	}
	return err
}
