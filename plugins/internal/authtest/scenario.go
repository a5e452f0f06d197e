package authtest

import (
	"context"
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// scenario is one subtest: a backend, a broker that asks it, and clients.
type scenario struct {
	t      *testing.T
	plugin Plugin
	fault  Fault

	backend  Backend
	broker   *plugintest.Broker
	address  string
	observer *plugintest.Client // receives every message that the broker delivers
}

const observerID = "authtest-observer"

// observerLogin admits the observer as a superuser, whatever state the backend is in.
type observerLogin struct{}

func (observerLogin) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.ClientID != observerID {
		return engine.Decision{Result: engine.Ignore}
	}
	return engine.Decision{Result: engine.Allow, Superuser: true}
}

// prepare fills the backend and applies the fault.
func (s *scenario) prepare(users ...User) {
	s.backend = s.plugin.Setup(s.t, users)
	if s.fault.Apply != nil {
		s.fault.Apply(s.t)
	}
}

// start starts a broker, which takes the place of the previous one.
func (s *scenario) start(settings ...string) {
	s.t.Helper()
	permissive := []string{"mqtt.allow_anonymous=true", "mqtt.acl_nomatch=allow"}
	s.broker = plugintest.Start(s.t, s.plugin.Descriptor, slices.Concat(s.backend.Settings, s.fault.Settings, permissive, settings)...)
	s.address = s.broker.Listen()
	s.broker.Engine.AddAuthenticator(observerID, math.MaxInt, observerLogin{})
	s.observer = s.broker.Connect(plugintest.Anonymous(observerID))
	if code := s.observer.Subscribe("#"); code.Failed() {
		s.t.Fatalf("subscription of the observer: got %v", code)
	}
}

// withAndWithoutFailOpen runs a test on a broker with the default settings, and on one with the fail-open setting.
func (s *scenario) withAndWithoutFailOpen(test func(), settings ...string) {
	s.t.Helper()
	s.start(settings...)
	test()
	if s.plugin.FailOpen != "" {
		s.t.Logf("the rest runs with %s", s.plugin.FailOpen)
		s.start(append(slices.Clone(settings), s.plugin.FailOpen)...)
		test()
	}
}

func (s *scenario) stopServer() {
	s.t.Helper()
	if s.backend.Stop == nil {
		s.t.Fatal("the case needs Backend.Stop, or a reason in NotApplicable")
	}
	s.backend.Stop()
}

// hello returns the MQTT 5 CONNECT packet of a user.
func (s *scenario) hello(clientID string, u User) packet.Connect {
	password := u.Password
	if s.backend.Password != nil {
		password = s.backend.Password(u)
	}
	return *plugintest.User(clientID, u.Name, password)
}

// login returns the connected client, or nil and the code of the refusal.
func (s *scenario) login(hello packet.Connect) (*client, packet.ReasonCode) {
	s.t.Helper()
	c, err := testclient.Dial(s.address, hello)
	_, isUnreadable := errors.AsType[*packet.Error](err) // it wraps a reason code too
	if code, ok := errors.AsType[packet.ReasonCode](err); ok && !isUnreadable {
		return nil, code
	}
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() }) // the broker may have closed it
	return &client{Client: c, s: s, hello: hello}, packet.Success
}

// connect returns a client that must be admitted.
func (s *scenario) connect(hello packet.Connect) *client {
	s.t.Helper()
	c, code := s.login(hello)
	if c == nil {
		s.t.Fatalf("login of user %q as client %q: got %v, want success", hello.Username, hello.ClientID, code)
	}
	return c
}

// connectEventually is connect for a broker with Plugin.ShortTimeout, which a busy machine may exceed.
func (s *scenario) connectEventually(hello packet.Connect) (c *client) {
	s.t.Helper()
	testkit.Eventually(s.t, "the login succeeds", func() bool {
		c, _ = s.login(hello)
		return c != nil
	})
	return c
}

func (s *scenario) wantRefused(why string, hello packet.Connect) {
	s.t.Helper()
	if c, _ := s.login(hello); c != nil {
		s.t.Errorf("user %q is admitted %s", hello.Username, why)
	}
}

// await runs a request of a client. The engine retries failed lookups until a deadline on its simulated clock, so the
// clock is advanced meanwhile. It stands still during a lookup, because a timeout would hide the backend's answer.
func (s *scenario) await(request func() error) error {
	done := make(chan error, 1)
	go func() { done <- request() }()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-tick.C:
			if !slices.ContainsFunc(s.broker.Engine.AccessWaits(), func(w engine.AuthWait) bool { return w.Asked > 0 }) {
				s.broker.Pass(time.Second)
			}
		}
	}
}

// client is a connected MQTT client.
type client struct {
	*testclient.Client
	s     *scenario
	hello packet.Connect
}

func (c *client) publish(topic string) error {
	return c.s.await(func() error { return c.Publish(topic, 1, false, "payload") })
}

func (c *client) subscribe(filter string) error {
	return c.s.await(func() error { return c.Subscribe(filter, 1) })
}

func (c *client) wantAllowed(topics ...string) {
	c.s.t.Helper()
	for _, topic := range topics {
		if err := errors.Join(c.publish(topic), c.subscribe(topic)); err != nil {
			c.s.t.Fatalf("user %q as client %q: got %v, want access", c.hello.Username, c.hello.ClientID, err)
		}
		c.s.observer.Want(topic, "payload")
	}
}

func (c *client) wantNoAccess(topics ...string) {
	c.s.t.Helper()
	for _, topic := range topics {
		if c.publish(topic) == nil {
			c.s.t.Errorf("user %q as client %q: a message to %q is acknowledged", c.hello.Username, c.hello.ClientID, topic)
		}
		if c.subscribe(topic) == nil {
			c.s.t.Errorf("user %q as client %q: a subscription to %q is granted", c.hello.Username, c.hello.ClientID, topic)
		}
		c.s.observer.WantNothing("the publisher has no access")
	}
}

// wantDisconnected checks that an MQTT 3.1.1 client loses its connection instead of getting an acknowledgement, so that
// it sends the message again.
func (c *client) wantDisconnected(topic string) {
	c.s.t.Helper()
	if c.publish(topic) == nil {
		c.s.t.Fatalf("MQTT 3.1.1: a message to %q is acknowledged although its authorization is unknown", topic)
	}
	select {
	case <-c.Over():
	default:
		c.s.t.Error("MQTT 3.1.1: the client is still connected")
	}
	c.s.observer.WantNothing("the authorization is unknown")
}
