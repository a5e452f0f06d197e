package plugins

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestStandIn connects clients while a plugin that would decide about them does not run.
// Anonymous clients may connect, so without it all would be let in.
func TestStandIn(t *testing.T) {
	ctx, fail, meanwhile := t.Context(), error(nil), func() {}
	s, _, _ := newBroker(t, nil, guards(func() error { meanwhile(); return fail }, "auth_mysql")...)
	l, err := s.opt.Engine.AddListener(engine.ListenerOptions{Name: "test"})
	wantError(t, err, nil)
	want := func(when string, code packet.ReasonCode, alarms int) {
		t.Helper()
		c, err := inproc.Dial(l, engine.ConnInfo{}, nil)
		wantError(t, err, nil)
		defer c.Close()
		wantError(t, c.Send(&packet.Connect{ClientID: "c", CleanStart: true}), nil)
		if ack, ok := c.Next().(*packet.Connack); !ok || ack.Code != code {
			t.Errorf("%s: got %+v, want code %v", when, ack, code)
		}
		if got := s.opt.Engine.Alarms().List(); len(got) != alarms {
			t.Errorf("%s: got alarms %v, want %d", when, got, alarms)
		}
	}
	wantError(t, s.Load(ctx, "auth_mysql"), nil)
	want("it runs", packet.Success, 0)
	meanwhile = func() { want("it is being restarted", packet.ServerUnavailable, 0) }
	wantError(t, s.Reload(ctx, "auth_mysql"), nil)
	want("it was restarted", packet.Success, 0)
	meanwhile = func() {}
	fail = errors.New("broken")
	wantError(t, s.Reload(ctx, "auth_mysql"), fail)
	want("it did not come back", packet.ServerUnavailable, 1)
	if row := s.List()[0]; row.Active || len(row.Outages) != 1 {
		t.Errorf("got %+v, want it not active, and why", row)
	}
	wantError(t, s.Load(ctx, "auth_mysql"), fail)
	want("it does not start either", packet.ServerUnavailable, 1)
	fail = nil
	wantError(t, s.Load(ctx, "auth_mysql"), nil)
	want("it runs again", packet.Success, 0)
	fail = errors.New("broken")
	wantError(t, s.Reload(ctx, "auth_mysql"), fail)
	wantError(t, s.Sync(ctx), fail)
	want("it was tried again", packet.ServerUnavailable, 1)
	fail = nil
	wantError(t, s.Sync(ctx), nil)
	want("it runs by itself", packet.Success, 0)
	fail = errors.New("broken")
	wantError(t, s.Reload(ctx, "auth_mysql"), fail)
	wantError(t, s.Unload(ctx, "auth_mysql"), nil)
	want("it is unloaded", packet.Success, 0)
	wantError(t, s.Unload(ctx, "auth_mysql"), ErrNotStarted)
}

// TestDeclarationDecidesProtection connects a client while a plugin restarts whose name suggests the opposite.
func TestDeclarationDecidesProtection(t *testing.T) {
	for name, want := range map[string]packet.ReasonCode{"gatekeeper": packet.ServerUnavailable, "oracle": packet.Success} {
		meanwhile := func() {}
		d := guards(func() error { meanwhile(); return nil }, name)[0]
		d.NoAccessControl = name == "oracle"
		s, _, _ := newBroker(t, nil, d)
		l, err := s.opt.Engine.AddListener(engine.ListenerOptions{Name: "test"})
		wantError(t, err, nil)
		wantError(t, s.Load(t.Context(), name), nil)
		var ack *packet.Connack
		meanwhile = func() {
			c, err := inproc.Dial(l, engine.ConnInfo{}, nil)
			wantError(t, err, nil)
			defer c.Close()
			wantError(t, c.Send(&packet.Connect{ClientID: "c", CleanStart: true}), nil)
			ack, _ = c.Next().(*packet.Connack)
		}
		wantError(t, s.Reload(t.Context(), name), nil)
		if ack == nil || ack.Code != want {
			t.Errorf("%s: got %+v, want code %v", name, ack, want)
		}
		for asked, want := range map[string]bool{"emqx_" + name: !d.NoAccessControl, "auth_missing": true, "missing_acl": true, "missing": false} {
			if got := s.Protects(asked); got != want {
				t.Errorf("Protects(%q) = %v, want %v", asked, got, want)
			}
		}
	}
}

// ruler is a plugin whose rules deny everything.
type ruler struct {
	guard
	rules func()
}

func (r *ruler) Start(ctx context.Context, env Env) error {
	if err := r.guard.Start(ctx, env); err != nil {
		return err
	}
	r.rules = env.Engine.AddRuleSource(r.name, 0, r)
	return nil
}
func (r *ruler) Stop(ctx context.Context) error { r.rules(); return r.guard.Stop(ctx) }
func (r *ruler) OnFailure() engine.Verdict      { return engine.Deny }
func (r *ruler) FetchRules(context.Context, *engine.ClientInfo) (engine.Authorizer, error) {
	return r, nil
}
func (r *ruler) Authorize(*engine.ClientInfo, engine.Action, string) engine.Verdict {
	return engine.Deny
}

// TestStandInForRules publishes while the plugin with the access rules is restarted, and
// after it did not come back. Without it nobody would say no.
func TestStandInForRules(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		ctx, fail, meanwhile := t.Context(), error(nil), func() {}
		s, _, _ := newBroker(t, nil, Descriptor{Name: "auth_mysql", New: func() Plugin {
			return &ruler{name: "auth_mysql", start: func() error { meanwhile(); return fail }}
		}})
		wantError(t, s.Load(ctx, "auth_mysql"), nil)
		l, err := s.opt.Engine.AddListener(engine.ListenerOptions{Name: "test"})
		wantError(t, err, nil)
		c, err := inproc.Dial(l, engine.ConnInfo{}, nil)
		wantError(t, err, nil)
		defer c.Close()
		wantError(t, c.Send(&packet.Connect{ClientID: "c", CleanStart: true}), nil)
		c.Next()
		publish := func() {
			t.Helper()
			wantError(t, c.Send(&packet.Publish{Topic: []byte("secret"), QoS: 1, PacketID: 1}), nil)
			synctest.Wait()
		}
		denied := func(when string) {
			t.Helper()
			synctest.Wait()
			if ack, ok := c.Next().(*packet.Ack); !ok || ack.Code != packet.NotAuthorized {
				t.Errorf("%s: got %+v, want not authorized", when, ack)
			}
		}
		publish()
		denied("it runs")
		meanwhile = func() {
			publish()
			if p := c.Next(); p != nil {
				t.Errorf("it is being restarted: got %+v, want no answer yet", p)
			}
		}
		wantError(t, s.Reload(ctx, "auth_mysql"), nil)
		denied("it was restarted")
		meanwhile, fail = func() {}, errors.New("broken")
		wantError(t, s.Reload(ctx, "auth_mysql"), fail)
		publish()
		time.Sleep(engine.DefaultAuthLimits().Timeout + time.Second) // in the bubble
		s.opt.Engine.Advance(time.Now())
		synctest.Wait()
		if ack, ok := c.Next().(*packet.Ack); !ok || ack.Code != packet.QuotaExceeded {
			t.Errorf("it did not come back: got %+v, want the code for unknown authorization", ack)
		}
		wantError(t, s.Close(ctx), nil)
	})
}

// A client that logs in by certificate meets no authenticator, so the stand-in has to hold
// the place of the rules of a plugin that has never run.
func TestStandInForRulesOfPluginThatNeverRan(t *testing.T) {
	broken := errors.New("broken")
	s, states, _ := newBroker(t, nil, Descriptor{
		Name: "auth_mysql", Keys: []config.Key{{Name: "auth.mysql.acl_fail_open"}},
		New: func() Plugin { return &ruler{name: "auth_mysql", start: func() error { return broken }} },
	})
	states.active["auth_mysql"] = true
	wantError(t, s.Sync(t.Context()), broken)
	if allowed, steps := s.opt.Engine.ExplainAccess(t.Context(), &engine.ClientInfo{ClientID: "c"}, engine.ActionPublish, "a"); allowed {
		t.Errorf("allowed by %+v", steps)
	}
}
