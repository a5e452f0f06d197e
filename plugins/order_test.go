package plugins

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
)

// guard is an authenticator that knows nobody. start is called when it is to start.
type guard struct {
	name   string
	start  func() error
	remove func()
}

func (g *guard) Start(_ context.Context, env Env) error {
	if err := g.start(); err != nil {
		return err
	}
	g.remove = env.Engine.AddAuthenticator(g.name, 0, g)
	return nil
}
func (g *guard) Stop(context.Context) error { g.remove(); return nil }
func (g *guard) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	return engine.Decision{}
}

func guards(start func() error, names ...string) (out []Descriptor) {
	for _, name := range names {
		out = append(out, Descriptor{Name: name, New: func() Plugin { return &guard{name: name, start: start} }})
	}
	return out
}

// TestOrder loads plugins in every way and looks who is asked first.
func TestOrder(t *testing.T) {
	ctx := t.Context()
	all := guards(func() error { return nil }, "auth_clientid", "auth_username", "auth_http", "auth_mysql")
	s, states, log := newBroker(t, []string{"plugins.loaded=emqx_auth_username,emqx_auth_clientid"}, all...)
	want := func(when, names string) {
		t.Helper()
		var got []string
		for _, name := range s.opt.Engine.AuthOrder() {
			got = append(got, strings.TrimPrefix(name, "auth_"))
		}
		if !slices.Equal(got, strings.Fields(names)) {
			t.Errorf("%s: got %q, want %q", when, got, names)
		}
		for _, row := range s.List() {
			if place := slices.Index(got, strings.TrimPrefix(row.Name, "auth_")) + 1; row.AuthOrder != place {
				t.Errorf("%s: the list has %s at place %d, want %d", when, row.Name, row.AuthOrder, place)
			}
		}
	}
	want("the last line of the list first", "clientid username")
	wantError(t, s.Load(ctx, "auth_mysql"), nil)
	wantError(t, s.Load(ctx, "auth_http"), nil)
	want("the last load first", "http mysql clientid username")
	wantError(t, s.Reload(ctx, "auth_username"), nil)
	want("a reload changes nothing", "http mysql clientid username")
	wantError(t, s.Unload(ctx, "auth_username"), nil)
	wantError(t, s.Load(ctx, "auth_username"), nil)
	want("unloaded and loaded", "username http mysql clientid")

	states.elsewhere = map[string]bool{"auth_mysql": true}
	wantError(t, s.Unload(ctx, "auth_mysql"), nil)
	wantError(t, s.Load(ctx, "auth_mysql"), nil)
	want("loaded where others have it", "username http mysql clientid")

	again := NewSet(s.opt, all...)
	wantError(t, s.Close(ctx), nil)
	s = again
	wantError(t, s.Start(ctx), nil)
	want("started again", "username http mysql clientid")

	set := func(order string) {
		t.Helper()
		cfg, err := states.now.With(config.Overrides{Cluster: map[string]string{orderKey: order}})
		wantError(t, err, nil)
		wantError(t, s.refresh(ctx, cfg), nil)
	}
	log.take()
	set("emqx-auth-clientid, HTTP")
	want("auth.order", "clientid http username mysql")
	wantError(t, s.Unload(ctx, "auth_username"), nil)
	wantError(t, s.Load(ctx, "auth_username"), nil)
	want("loaded with auth.order", "clientid http username mysql")
	if text := log.take(); text != "" {
		t.Errorf("got the lines %q, want none", text)
	}
	set("emq_auth_usernme,emq_auth_mysql")
	want("a typing error", "mysql username http clientid")
	if text := log.take(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "emq_auth_usernme") {
		t.Errorf("got the lines %q, want one about the typing error", text)
	}
	set("")
	want("without auth.order", "username http mysql clientid")
}

func TestMeant(t *testing.T) {
	s := &Set{}
	for name, want := range map[string]string{
		"emqx_auth_mysql": "auth_mysql", "emq_auth_pgsql": "auth_pgsql", "emqx-auth-http": "auth_http", "auth_jwt": "auth_jwt", "LDAP": "auth_ldap",
		"postgresql": "auth_pgsql", "emqx_auth_mongodb": "auth_mongo", "plugin_template": "plugin_template", "Own": "Own", "": "",
	} {
		if got := s.resolveName(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
