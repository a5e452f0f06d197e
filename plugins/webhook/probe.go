package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/httpsender"
)

// Probe implements [plugins.Prober]. Only a test that an operator has asked for posts an event.
func (w *webHook) Probe(ctx context.Context, env plugins.Env, depth plugins.ProbeDepth) ([]plugins.Check, error) {
	s, err := readSettings(env.Config)
	if err != nil {
		return nil, err
	}
	if err := backend.CheckNotSelf(env, env.Config, urlKey, s.url); err != nil {
		return nil, err
	}
	q, err := s.request(ctx, []*httpsender.Event{{ID: w.idPrefix + "-test", Body: []byte(`{"action":"test"}`)}})
	if err != nil {
		return nil, err
	}
	if depth == plugins.ProbeLogin {
		hasLogin := s.url.User != nil || s.header.Get("Authorization") != ""
		if !hasLogin || len(s.secret) > 0 { // an endpoint that checks signatures would reject any request without an event
			return nil, nil
		}
		q.Method, q.Body, q.GetBody, q.ContentLength = http.MethodHead, nil, nil, 0
	}
	return []plugins.Check{backend.NewCheck(urlKey, s.try(q))}, nil
}

// try sends one request.
func (s *settings) try(q *http.Request) error {
	client := httpsender.NewClient(s.sending.TLS, s.sending.Timeout, 1)
	defer client.CloseIdleConnections()
	a, err := client.Do(q)
	if u, ok := errors.AsType[*url.Error](err); ok { // its text has the URL, whose path may be a token
		return u.Err
	}
	defer a.Body.Close()
	if a.StatusCode/100 == 2 {
		return nil
	}
	err = fmt.Errorf("the endpoint answered %s", a.Status)
	if q.Method == http.MethodHead && a.StatusCode != http.StatusUnauthorized { // it may only forbid the method
		return backend.Inconclusive(err)
	}
	return backend.WithStatus(a.StatusCode, err)
}
