// Package plugintest starts a broker with one plugin for a test. The broker has an engine on a simulated clock, a
// metadata store, and in-process clients.
//
//	b := plugintest.Start(t, Descriptor(), "auth.user.1.username=ann", "auth.user.1.password=secret")
//	c := b.Connect(plugintest.User("c", "ann", "secret"))
//	c.Subscribe("a/#")
//	c.Publish("a/b", "hello", false)
//	c.Want("a/b", "hello")
package plugintest

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Node is the name of the node.
const Node = "emqx@127.0.0.1"

// Broker is a broker with one active plugin.
type Broker struct {
	Engine  *engine.Engine
	Store   *raftstore.Store
	Plugins *plugins.Set

	t        testing.TB
	name     string
	states   *states
	messages engine.Store // may be nil
	clock    *engine.Clock
	listener *engine.Listener
}

// Start starts a plugin with settings (key=value) and stops it when the test ends. Settings may name the plugin's keys
// and core keys. Of the core keys, only mqtt.allow_anonymous, mqtt.acl_nomatch and mqtt.max_packet_size affect
// the engine.
func Start(t testing.TB, d plugins.Descriptor, settings ...string) *Broker {
	t.Helper()
	return StartWithStore(t, nil, d, settings...)
}

// StartWithStore is like Start for an engine with a message store.
func StartWithStore(t testing.TB, store engine.Store, d plugins.Descriptor, settings ...string) *Broker {
	t.Helper()
	b := &Broker{t: t, messages: store, name: d.Name, clock: engine.NewClock(time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC))}
	var err error
	b.Store, err = raftstore.Open(raftstore.Options{Dir: t.TempDir()})
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := b.Store.Close(); err != nil {
			t.Errorf("close the store: %v", err)
		}
	})
	cfg, log := b.startEngine(d, settings, b.clock.Now)

	d.Default = false
	b.states = &states{cfg: cfg, active: map[string]bool{d.Name: true}}
	b.Plugins = plugins.NewSet(plugins.Options{
		Node: Node, Engine: b.Engine, Store: b.Store, Logger: log, States: b.states,
	}, d)
	testkit.Must(t, b.Plugins.Start(t.Context()))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		if err := b.Engine.Close(ctx); err != nil {
			t.Errorf("close the engine: %v", err)
		}
		if err := b.Plugins.Close(ctx); err != nil {
			t.Errorf("close the plugin: %v", err)
		}
	})
	return b
}

// startEngine loads the settings and creates the engine with a listener for the test's clients.
func (b *Broker) startEngine(d plugins.Descriptor, settings []string, now func() time.Time) (*config.Config, *slog.Logger) {
	t := b.t
	t.Helper()
	table, err := config.NewTable(config.Core(), d.Keys)
	testkit.Must(t, err)
	cfg, err := config.Load(table, config.LoadOptions{Set: settings})
	testkit.Must(t, err)
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))

	s := engine.DefaultSettings()
	s.SysInterval, s.SysHeartbeat, s.AllowAnonymous = 0, 0, cfg.Text(config.AnonymousKey) != "false" // the tests of nodes cover auto
	s.VerifyUsernames = !cfg.Bool(config.TrustUsernamesKey)
	s.ACLAllowLists = cfg.IsAuto(config.NoMatchKey)
	if cfg.String("mqtt.acl_nomatch") == "deny" {
		s.ACLNoMatch = engine.Deny
	}
	z := engine.DefaultZone()
	z.MaxPacketSize = cfg.Size("mqtt.max_packet_size")
	z.SessionExpiry = 2 * time.Hour // short enough for the tests of gateways to outlast it
	b.Engine, err = engine.New(engine.Options{Node: Node, Store: b.messages, Now: now, Settings: &s, Logger: log, Zones: map[string]engine.Zone{engine.DefaultZoneName: z}})
	testkit.Must(t, err)
	b.listener, err = b.Engine.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:test"})
	testkit.Must(t, err)
	return cfg, log
}

// Pass advances the engine's clock. A simulated day takes about a millisecond.
func (b *Broker) Pass(d time.Duration) { b.clock.Pass(b.Engine, d) }

// Now returns the time on the engine's clock.
func (b *Broker) Now() time.Time { return b.clock.Now() }

// Probe tries the plugin's settings against its server.
func (b *Broker) Probe(depth plugins.ProbeDepth) []plugins.Check {
	return b.Plugins.Probe(b.t.Context(), b.name, b.states.Config(), depth)
}

// Configure replaces the plugin's whole configuration, as the APIs do. An omitted key has its default.
func (b *Broker) Configure(set map[string]string) {
	b.t.Helper()
	testkit.Must(b.t, b.TryConfigure(set))
}

// WhileConfiguring calls check again and again, while another goroutine gives a key each of the values many times. The plugin's other
// keys have the values in rest.
func (b *Broker) WhileConfiguring(key string, values []string, rest map[string]string, check func()) {
	b.t.Helper()
	var changing sync.WaitGroup
	var done atomic.Bool
	defer changing.Wait()
	changing.Go(func() {
		defer done.Store(true)
		for _, value := range slices.Repeat(values, 50) {
			set := map[string]string{key: value}
			maps.Copy(set, rest)
			if err := b.TryConfigure(set); err != nil {
				b.t.Error(err)
				return
			}
		}
	})
	for !done.Load() {
		check()
	}
	check()
}

// TryConfigure is like Configure, but returns the error of a configuration that is rejected.
func (b *Broker) TryConfigure(set map[string]string) error {
	set, err := b.states.Config().CheckPlugin(b.name, set)
	if err != nil {
		return err
	}
	next, err := b.states.Config().With(config.Overrides{Node: set, Replaced: []string{b.name}})
	if err != nil {
		return err
	}
	return b.Plugins.Reconfigure(b.t.Context(), func(refresh plugins.Refresh) error {
		if err := refresh(b.t.Context(), next); err != nil {
			return err
		}
		b.states.mu.Lock()
		defer b.states.mu.Unlock()
		b.states.cfg = next
		return nil
	})
}

// Login sends a CONNECT and returns the code of the CONNACK. The client is nil if the login was rejected.
func (b *Broker) Login(p *packet.Connect) (*Client, packet.ReasonCode) {
	b.t.Helper()
	c := &Client{t: b.t, more: make(chan struct{}, 1)}
	var err error
	c.Client, err = inproc.Dial(b.listener, engine.ConnInfo{Peer: netip.MustParseAddrPort("192.0.2.7:1883")}, func() {
		select {
		case c.more <- struct{}{}:
		default: // a signal is already pending
		}
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(c.Close)
	c.send(p)
	ack := next[*packet.Connack](c)
	if ack.Code != packet.Success {
		return nil, ack.Code
	}
	return c, packet.Success
}

// Connect connects a client, and fails the test if the login is rejected.
func (b *Broker) Connect(p *packet.Connect) *Client {
	b.t.Helper()
	c, code := b.Login(p)
	if c == nil {
		b.t.Fatalf("client %q: got %v, want success", p.ClientID, code)
	}
	return c
}

// User returns an MQTT 5.0 CONNECT with a username and a password.
func User(clientID, name, password string) *packet.Connect {
	return &packet.Connect{
		ClientID: clientID, CleanStart: true, Username: name, HasUsername: true, Password: []byte(password), HasPassword: true,
	}
}

// Anonymous returns an MQTT 5.0 CONNECT without a username.
func Anonymous(clientID string) *packet.Connect {
	return &packet.Connect{ClientID: clientID, CleanStart: true}
}

// Client is a connected client. An unexpected packet fails the test.
type Client struct {
	*inproc.Client
	t        testing.TB
	more     chan struct{}
	id       uint16
	messages []*packet.Publish // received while waiting for another packet
}

func (c *Client) send(p packet.Packet) {
	c.t.Helper()
	deadline := time.After(testkit.Timeout)
	for {
		err := c.Send(p)
		if err == nil {
			return
		}
		if !errors.Is(err, inproc.ErrBusy) { // ErrBusy means that an authorization lookup is pending
			c.t.Fatal(err)
		}
		select {
		case <-c.more:
		case <-time.After(time.Millisecond): // another goroutine may have consumed the signal
		case <-deadline:
			c.t.Fatalf("%v for %v", err, testkit.Timeout)
		}
	}
}

// next returns the next packet, which must be of type T. It buffers messages that arrive first.
func next[T packet.Packet](c *Client) T {
	c.t.Helper()
	deadline := time.After(testkit.Timeout)
	for {
		if p := c.Next(); p != nil {
			if got, ok := p.(T); ok {
				return got
			}
			m, ok := p.(*packet.Publish)
			if !ok {
				c.t.Fatalf("got %T %+v, want %T", p, p, *new(T))
			}
			c.messages = append(c.messages, m)
			continue
		}
		if c.Closed() {
			c.t.Fatalf("the connection has ended, want %T", *new(T))
		}
		select {
		case <-c.more:
		case <-deadline:
			c.t.Fatalf("no answer within %v, want %T", testkit.Timeout, *new(T))
		}
	}
}

// Subscribe subscribes to a filter with QoS 0 and returns the code of the SUBACK.
func (c *Client) Subscribe(filter string) packet.ReasonCode {
	c.t.Helper()
	return c.SubscribeWithQoS(filter, 0)
}

// SubscribeWithQoS is like Subscribe. The client does not acknowledge the messages that it receives.
func (c *Client) SubscribeWithQoS(filter string, qos packet.QoS) packet.ReasonCode {
	c.t.Helper()
	c.id++
	c.send(&packet.Subscribe{PacketID: c.id, Filters: []packet.Subscription{{Filter: filter, QoS: qos}}})
	return next[*packet.Suback](c).Codes[0]
}

// Publish publishes with QoS 1 and returns the code of the PUBACK.
func (c *Client) Publish(topic, payload string, retain bool) packet.ReasonCode {
	c.t.Helper()
	return c.PublishWithQoS(topic, payload, 1, retain)
}

// PublishWithQoS publishes with QoS 1 or 2, and returns the code of the PUBACK or PUBREC. It sends no PUBREL.
func (c *Client) PublishWithQoS(topic, payload string, qos packet.QoS, retain bool) packet.ReasonCode {
	c.t.Helper()
	c.id++
	c.send(&packet.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, PacketID: c.id, Retain: retain})
	return next[*packet.Ack](c).Code
}

// Want fails the test unless the next message has this topic and payload.
func (c *Client) Want(topic, payload string) {
	c.t.Helper()
	if got := c.Message(); string(got.Topic) != topic || string(got.Payload) != payload {
		c.t.Fatalf("got %.200q on %q, want %.200q on %q", got.Payload, got.Topic, payload, topic)
	}
}

// Message waits for the next message.
func (c *Client) Message() *packet.Publish {
	c.t.Helper()
	if len(c.messages) == 0 {
		return next[*packet.Publish](c)
	}
	m := c.messages[0]
	c.messages = c.messages[1:]
	return m
}

// WantNothing fails the test if a packet is pending.
func (c *Client) WantNothing(why string) {
	c.t.Helper()
	if len(c.messages) > 0 {
		c.t.Fatalf("got %+v, want nothing: %s", c.messages[0], why)
	}
	if p := c.Next(); p != nil {
		c.t.Fatalf("got %T %+v, want nothing: %s", p, p, why)
	}
}

// states is an in-memory plugins.States.
type states struct {
	mu     sync.Mutex
	cfg    *config.Config // guarded by mu, as are the fields below
	active map[string]bool
	loads  []string
}

func (s *states) Active(name string) (active, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	active, known = s.active[name]
	return active, known
}

func (s *states) SetActive(_ context.Context, name string, active bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active[name] = active
	return nil
}

func (s *states) Loads() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.loads)
}

func (s *states) PutFirst(_ context.Context, name string, _ bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loads = append([]string{name}, slices.DeleteFunc(s.loads, func(n string) bool { return n == name })...)
	return nil
}

func (s *states) Config() *config.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg
}

var _ plugins.States = (*states)(nil)
