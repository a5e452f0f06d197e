// Package adopt takes the queue of a device from the broker that a fleet is leaving, at the moment that the device
// connects here: it logs in there as the device, stores what waits, and ends that session. See DESIGN.md.
package adopt

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/internal/mqttclient"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const name = "adopt"

// Descriptor describes the plugin. No document lists it, and without adopt.from it does nothing.
func Descriptor() plugins.Descriptor {
	keys := append([]config.Key{
		{
			Name: "adopt.from", Type: config.String,
			Check: func(text string) error { _, _, err := parseAddress(cmp.Or(text, "any")); return err },
			Doc:   "The broker that devices come from: mqtt://HOST:PORT or mqtts://HOST:PORT. The node logs in there with the name and password of each device that asks for a durable session, takes its queue, and ends that session.",
		},
		{
			Name: "adopt.on_error", Type: config.Enum, Enum: []string{"admit", "refuse"}, Default: "admit",
			Doc: "What becomes of a device whose queue cannot be taken now. admit lets it in, and the rest comes when it connects again; refuse keeps the order, and the device out.",
		},
		{Name: "adopt.timeout", Type: config.Duration, Default: "5s", Min: 100, Doc: "Longest wait for an answer of that broker."},
		{
			Name: "adopt.quiet", Type: config.Duration, Default: "200ms", Max: 10000,
			Doc: "How long that broker has to send nothing for a queue to count as empty. Raise it for an EMQ 2 that is overloaded.",
		},
		{Name: "adopt.max_parallel", Type: config.Integer, Default: "200", Min: 1, Max: 10000, Doc: "Devices that are adopted at a time; others wait."},
		{
			Name: "adopt.max_queue", Type: config.Bytesize, Default: "256MB", Min: 1 << 10, Max: 1 << 30,
			Doc: "Most that is taken for a device at one connection; a message counts 256 bytes more than it has. The rest stays there.",
		},
	}, backend.TLSKeys(name, "adopt.ssl")...)
	for i := range keys {
		if keys[i].Plugin = name; keys[i].Name == "adopt.ssl.verify" {
			keys[i].Default, keys[i].Doc = "verify_peer", "verify_peer checks that broker's certificate and name; verify_none gives passwords to whoever answers."
		}
	}
	return plugins.Descriptor{
		Name: name, V3: plugins.Listing{Description: "Takes queues from the broker that devices come from"}, Default: true, Keys: keys,
		New: func() plugins.Plugin { return new(plugin) },
	}
}

// parseAddress gives HOST:PORT of an address, whose scheme and port may be left out.
func parseAddress(text string) (address string, secure bool, err error) {
	if !strings.Contains(text, "://") {
		text = "mqtt://" + text
	}
	u, err := url.Parse(text)
	if err == nil && u.User == nil && len(u.Path) <= 1 {
		if address, secure, ok := mqttclient.Endpoint(u); ok {
			return address, secure, nil
		}
	}
	return "", false, errors.New("is not mqtt://HOST:PORT or mqtts://HOST:PORT, without a user")
}

type plugin struct {
	env    plugins.Env
	source atomic.Pointer[source] // nil: there is none
}

func (p *plugin) Start(ctx context.Context, env plugins.Env) error {
	p.env = env
	return p.Configure(ctx, env.Config)
}

// Configure implements plugins.Configurer. Adoptions in progress end as they have begun.
func (p *plugin) Configure(ctx context.Context, cfg *config.Config) error {
	from := cfg.String("adopt.from")
	if from == "" || from == "off" {
		return p.Stop(ctx)
	}
	address, secure, err := parseAddress(from)
	s := &source{
		address: address, timeout: cfg.Duration("adopt.timeout"), quiet: cfg.Duration("adopt.quiet"),
		maxQueue: int(cfg.Bytes("adopt.max_queue")), turns: make(chan struct{}, cfg.Int("adopt.max_parallel")), log: p.env.Logger,
	}
	if secure {
		s.tls, err = backend.TLS(cfg, "adopt.ssl")
	}
	if err != nil {
		return err
	}
	p.source.Store(s)
	p.env.Engine.SetPredecessor(&engine.Predecessor{Take: s.take, Strict: cfg.String("adopt.on_error") == "refuse", Link: link(cfg, address)})
	return nil
}

func (p *plugin) Stop(context.Context) error {
	p.env.Engine.SetPredecessor(nil)
	p.source.Store(nil)
	return nil
}

// Health implements plugins.Health. It knows what the last device has found.
func (p *plugin) Health() []plugins.Away {
	if s := p.source.Load(); s != nil {
		if o := s.outage.Load(); o != nil {
			return []plugins.Away{{What: s.address, Why: o.err}}
		}
	}
	return nil
}

// link names the outbox of the bridge to an address that leaves topics as they are; "" for none.
func link(cfg *config.Config, address string) string {
	if _, _, there := cfg.Table().Lookup("bridge.any.address"); !there {
		return ""
	}
	for _, bridge := range cfg.Instances("bridge.$name.address") {
		key := "bridge." + bridge
		if to, _, _ := parseAddress(cfg.String(key + ".address")); to == address && cfg.String(key+".mountpoint")+cfg.String(key+".receive_mountpoint") == "" {
			return "bridge/" + bridge
		}
	}
	return ""
}

// source is the old broker.
type source struct {
	address        string
	tls            *tls.Config // nil: none
	timeout, quiet time.Duration
	maxQueue       int
	turns          chan struct{} // holds one for each adoption in progress
	log            *slog.Logger
	outage         atomic.Pointer[outage] // nil: it has answered last
	logLimit       loglimit.Limiter
}

type outage struct {
	err   error
	until time.Time // it is not tried, so that no fleet waits in line for its time-outs
}

// take is engine.Predecessor.Take.
func (s *source) take(ctx context.Context, h *engine.Handover) error {
	select {
	case s.turns <- struct{}{}:
		defer func() { <-s.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if o := s.outage.Load(); o != nil && time.Now().Before(o.until) {
		return o.err
	}
	err := s.adopt(ctx, h)
	if err == nil {
		return nil
	}
	const message = "session adoption failed: queued messages remain on the old broker"
	if suppressed, ok := s.logLimit.Allow(time.Minute); ok {
		s.log.Error(message, "clientid", h.Hello.ClientID, "err", err, loglimit.Key, suppressed)
	} else {
		s.log.Debug(message, "clientid", h.Hello.ClientID, "err", err)
	}
	if errors.Is(err, errLoginRefused) { // it may never have been there
		return nil
	}
	return fmt.Errorf("adopt from %s: %w", s.address, err)
}

var (
	_ plugins.Configurer = (*plugin)(nil)
	_ plugins.Health     = (*plugin)(nil)
)
