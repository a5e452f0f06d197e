// Package authhttp is the plugin that asks a web service who may connect, who is a superuser, and
// who may publish and subscribe to what.
package authhttp

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

const name = "auth_http"

// Descriptor describes the plugin.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name: name,
		V2:   plugins.Listing{Version: "2.3", Description: "Authentication/ACL with HTTP API"},
		V3:   plugins.Listing{Version: "3.0", Description: "EMQ X Authentication/ACL with HTTP API"},
		Keys: keys(),
		New:  func() plugins.Plugin { return &authHTTP{} },
	}
}

// keys begins with those that the APIs document, in that order.
func keys() []config.Key {
	var list, more []config.Key
	for _, q := range []struct{ key, path, method, params, what string }{
		{"auth_req", "auth", "post", "clientid=%c,username=%u,password=%P", "whether a client may connect: 200 is yes, 200 with the body ignore leaves it to others, all else is no"},
		{"super_req", "superuser", "post", "clientid=%c,username=%u", "whether it is a superuser, whom no access rule holds: 200 is yes"},
		{"acl_req", "acl", "get", "access=%A,username=%u,clientid=%c,ipaddr=%a,topic=%t", "whether it may publish or subscribe to a topic: as for auth_req"},
	} {
		key := "auth.http." + q.key
		list = append(list, config.Key{
			Name: key, Type: config.String, Plugin: name, Sole: true, Check: checkAddress,
			Default: "http://127.0.0.1:8080/mqtt/" + q.path, Compat: map[config.Release]string{config.Release3: "http://127.0.0.1:8991/mqtt/" + q.path},
			Doc: "Address that is asked " + q.what + ". Without a value nobody is asked.",
		}, config.Key{
			Name: key + ".method", Type: config.Enum, Enum: []string{"post", "get", "put"}, Default: q.method, Sole: true, Plugin: name,
			Doc: "Method of that request; post where other keys of auth.http are set and this one is not. get has the parameters in the address.",
		}, config.Key{
			Name: key + ".params", Type: config.String, Default: q.params, Plugin: name,
			Doc: "Parameters of that request. A value that is one of these is replaced: %u user name, %c client id, %a address, %l port of the listener, %C common name and %d subject of the certificate, %P password (not for acl_req); for acl_req %A 1 to subscribe and 2 to publish, %t topic, %m mount point, and %{x} the attribute x of a token.",
		})
		more = append(more, config.Key{
			Name: key + ".content_type", Type: config.Enum, Enum: []string{"x-www-form-urlencoded", "json"}, Default: "x-www-form-urlencoded", Plugin: name,
			Doc: "What the body of that request is. json is an object whose members are the parameters.",
		})
	}
	more = append(more,
		config.Key{
			Name: "auth.http.auth_req.answer", Type: config.Enum, Enum: []string{"status", "json"}, Default: "status", Plugin: name,
			Doc: "What decides in the answer to auth_req: its status, or with the status 200 the object in its body, as services for EMQX 5 have it: result (allow, deny or ignore), is_superuser, acl, expire_at and client_attrs.",
		},
		backend.AnonymousKey(name, "auth.http.anonymous"),
		config.Key{
			Name: "auth.http.header.$name", Type: config.SecretT, Plugin: name,
			Doc: "A header of all requests, such as Authorization. The placeholders of the parameters may stand anywhere in it; where the client has no such value the header is left out.",
		},
		config.Key{
			Name: "auth.http.request.timeout", Type: config.Duration, Default: "5s", Plugin: name,
			Doc: "Longest time for an answer. 0 leaves it to auth.timeout.",
		},
		config.Key{
			Name: "auth.http.request.connect_timeout", Aliases: []string{"auth.http.request.connect_timout"}, Type: config.Duration, Default: "0", Plugin: name,
			Doc: "Longest time for a connection. 0 is that for the answer.",
		},
		config.Key{
			Name: "auth.http.pool_size", Type: config.Integer, Default: "64", Min: 1, Max: 10000, Plugin: name,
			Doc: "Requests that are sent at a time about logins, and as many about topics; their connections are kept.",
		},
		config.Key{
			Name: "auth.http.max_failures", Type: config.Integer, Default: "10", Min: 0, Max: 1000000, Plugin: name,
			Doc: "Requests to an address that may fail in a row. Then one a second is sent, and the others fail at once until that is answered. 0 sends all.",
		},
		config.Key{
			Name: "auth.http.cache.ttl", Type: config.Duration, Default: "0", Plugin: name,
			Doc: "How long an answer holds for the same question again. 0 asks each time. A client that the service shuts out may come back for so long.",
		},
		config.Key{
			Name: "auth.http.cache.size", Type: config.Integer, Default: "10000", Min: 2, Max: 10000000, Plugin: name,
			Doc: "Answers that are kept. Of more the oldest go.",
		},
	)
	return append(append(list, more...), backend.TLSKeys(name, "auth.http.ssl")...)
}

type authHTTP struct {
	log     *backend.Seldom
	limits  engine.AuthLimits
	service *service

	auth, super, acl *request // nil: not asked
	anonymous        backend.Anonymous
	remove           []func()
}

// Start implements plugins.Plugin.
func (a *authHTTP) Start(_ context.Context, env plugins.Env) (err error) {
	cfg := env.Config
	a.log = backend.NewSeldom(env.Logger, cfg)
	if a.service, err = newService(cfg); err != nil {
		return err
	}
	a.limits = engine.AuthLimits{Concurrent: cfg.Int("auth.http.pool_size")}
	if t := a.service.timeout; t > 0 { // the request ends first, and says why
		a.limits.Timeout, a.limits.TimeoutKey = t+time.Second, "auth.http.request.timeout"
	}
	login := append([]string{"%l"}, placeholder.Login...)
	access := append([]string{"%l", "%A", "%t", "%m"}, placeholder.Access...)
	for _, q := range []struct {
		to    **request
		key   string
		known []string
	}{{&a.auth, "auth_req", login}, {&a.super, "super_req", login}, {&a.acl, "acl_req", access}} {
		if *q.to, err = newRequest(a.service, cfg, "auth.http."+q.key, q.known); err != nil {
			return err
		}
	}
	a.anonymous = backend.Anonymous(cfg.String("auth.http.anonymous"))
	if a.auth != nil {
		a.auth.grants = cfg.String("auth.http.auth_req.answer") == "json"
	}
	a.tell(env.Logger)
	a.service.watch()
	if a.auth != nil {
		a.remove = append(a.remove, env.Engine.AddAuthenticator(name, 0, a))
	}
	if a.acl != nil {
		a.remove = append(a.remove, env.Engine.AddTopicSource(name, 0, a))
	}
	return nil
}

// tell says what is on: a key that is left out switches its part off.
func (a *authHTTP) tell(log *slog.Logger) {
	where := func(r *request) string {
		if r == nil {
			return "off"
		}
		return r.shown
	}
	if a.service.unchecked() {
		log.Error("the certificate of the web service is not checked, so that somebody between may let clients in: set auth.http.ssl.verify = verify_peer")
	}
	log.Info("asks a web service", "logins", where(a.auth), "superusers", where(a.super), "topics", where(a.acl))
}

// Stop implements plugins.Plugin.
func (a *authHTTP) Stop(context.Context) error {
	for _, remove := range a.remove {
		remove()
	}
	a.service.stop()
	return nil
}

// Health implements plugins.Health.
func (a *authHTTP) Health() []plugins.Away {
	away := a.service.health()
	if a.auth == nil && a.acl == nil {
		away = append(away, backend.Idle("auth.http.auth_req"))
	}
	return away
}

// Strict implements plugins.Strict: the service says yes or no.
func (a *authHTTP) Strict() bool { return a.auth != nil && a.anonymous.Refuses() }

// Blocking implements engine.Blocking.
func (a *authHTTP) Blocking() bool { return true }

// AuthLimits implements engine.Limited.
func (a *authHTTP) AuthLimits() engine.AuthLimits { return a.limits }

// Screen implements engine.Screener: who has no name or no password is refused without a
// request.
func (a *authHTTP) Screen(r *engine.ConnectRequest) (engine.Decision, bool) {
	return a.anonymous.Screen(r)
}

// afterNo is how long the connection of the second question is waited for once the first is
// answered by no: it can be used again then.
const afterNo = 100 * time.Millisecond

// Authenticate implements engine.Authenticator. Both questions go out together; whether the
// client is a superuser matters only if it may come in.
func (a *authHTTP) Authenticate(ctx context.Context, r *engine.ConnectRequest) engine.Decision {
	ctx, cancel := context.WithCancel(ctx)
	values := withPort(placeholder.OfLogin(r), r.Local.Port())
	super, done := false, make(chan struct{})
	go func() {
		defer close(done)
		super = a.super != nil && a.isSuper(ctx, values)
	}()
	defer func() { // nothing of it goes on when its place in the pool is free
		select {
		case <-done:
		case <-time.After(afterNo):
		}
		cancel()
		<-done
	}()
	answer, err := a.auth.ask(ctx, values)
	switch {
	case err != nil:
		a.warn(ctx, "login refused: the web service does not answer", err)
		return backend.Unavailable("the web service does not answer")
	case answer.status == ignores:
		return engine.Decision{Why: "the web service ignores the client"}
	case answer.status != http.StatusOK && !(a.auth.grants && answer.status == http.StatusNoContent):
		return engine.Decision{Result: engine.Deny, Why: fmt.Sprintf("the web service answers %d", answer.status)}
	}
	d := engine.Decision{Result: engine.Allow}
	if a.auth.grants {
		if d, err = granted(answer); err != nil {
			a.warn(ctx, "login refused: the web service answers what is not understood", err)
			return backend.Unavailable("the web service answers what is not understood")
		}
	}
	if d.Result == engine.Allow {
		<-done
		d.Superuser = d.Superuser || super
	}
	return d
}

func (a *authHTTP) isSuper(ctx context.Context, values placeholder.Values) bool {
	answer, err := a.super.ask(ctx, values)
	if err != nil && !a.super.example {
		a.warn(ctx, "clients are no superusers: the web service does not answer", err)
	}
	return err == nil && (answer.status == http.StatusOK || answer.status == ignores)
}

// warn tells of a failure, unless the client has left.
func (a *authHTTP) warn(ctx context.Context, message string, err error) {
	if !left(ctx) {
		a.log.Error(message, err)
	}
}

// AskTopic implements engine.TopicSource.
func (a *authHTTP) AskTopic(ctx context.Context, c *engine.ClientInfo, action engine.Action, topic string) (engine.Verdict, error) {
	of := withPort(placeholder.OfClient(c), c.Local.Port())
	answer, err := a.acl.ask(ctx, func(name string) (string, bool) {
		switch name {
		case "%A":
			if action == engine.ActionSubscribe {
				return "1", true
			}
			return "2", true
		case "%t":
			return topic, true
		case "%m":
			return c.Mountpoint, true
		}
		return of(name)
	})
	switch {
	case err != nil && a.acl.example && !left(ctx):
		return engine.Ignore, nil
	case err != nil:
		return engine.Deny, err
	case answer.status == ignores:
		return engine.Ignore, nil
	case answer.status == http.StatusOK:
		return engine.Allow, nil
	}
	return engine.Deny, nil
}

// OnFailure implements engine.TopicSource. Where the address is an example others decide, as
// in EMQ 3.2: nobody may be there.
func (a *authHTTP) OnFailure() engine.Verdict {
	if a.acl.example {
		return engine.Ignore
	}
	return engine.Deny
}

func withPort(v placeholder.Values, port uint16) placeholder.Values {
	return func(name string) (string, bool) {
		if name == "%l" {
			return fmt.Sprint(port), true
		}
		return v(name)
	}
}

func checkAddress(text string) error {
	if text == "" {
		return nil
	}
	if _, err := parseAddress(text); err != nil {
		return errors.New("is no address such as http://127.0.0.1:8080/mqtt/auth")
	}
	return nil
}

var (
	_ plugins.Plugin       = (*authHTTP)(nil)
	_ plugins.Health       = (*authHTTP)(nil)
	_ plugins.Strict       = (*authHTTP)(nil)
	_ engine.Authenticator = (*authHTTP)(nil)
	_ engine.Blocking      = (*authHTTP)(nil)
	_ engine.Limited       = (*authHTTP)(nil)
	_ engine.Screener      = (*authHTTP)(nil)
	_ engine.TopicSource   = (*authHTTP)(nil)
)
