// Package adopt moves a device's queued messages from the old broker during a migration. When the device connects to
// this node, the plugin logs in to the old broker as that device, stores the queued messages here, and ends the old
// session. DESIGN.md explains the design.
package adopt

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/mqttclient"
	"github.com/lacewing-mqtt/lacewing/internal/loglimit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const name = "adopt"

// Descriptor describes the plugin, which does nothing unless adopt.from is set. The EMQ API documents do not list it.
func Descriptor() plugins.Descriptor {
	keys := append([]config.Key{
		{
			Name: "adopt.from", Type: config.String,
			Check: func(text string) error { _, _, err := parseAddress(cmp.Or(text, "any")); return err },
			Doc:   "The old broker that devices are migrating from: mqtt://HOST:PORT or mqtts://HOST:PORT. When a device requests a persistent session, the node logs in to that broker with the device's credentials, moves its queued messages here, and ends the old session.",
		},
		{
			Name: "adopt.on_error", Type: config.Enum, Enum: []string{"admit", "refuse"}, Default: "admit",
			Doc: "What to do when a device's queue cannot be moved. admit accepts the connection, and the remaining messages are moved at the next one. refuse rejects the connection, which preserves message order.",
		},
		{Name: "adopt.timeout", Type: config.Duration, Default: "5s", Min: 100, Doc: "Timeout for each response from the old broker."},
		{
			Name: "adopt.quiet", Type: config.Duration, Default: "200ms", Max: 10000,
			Doc: "How long the old broker must send nothing before a queue counts as empty. Increase it for an overloaded EMQ 2.",
		},
		{Name: "adopt.max_parallel", Type: config.Integer, Default: "200", Min: 1, Max: 10000, Doc: "Maximum number of devices whose messages are fetched from the old broker concurrently. Further devices wait."},
		{
			Name: "adopt.max_queue", Type: config.Bytesize, Default: "256MB", Min: 1 << 10, Max: 1 << 30,
			Doc: "Maximum amount of data moved for a device per connection. Each message counts as its size plus 256 bytes. The remaining messages stay on the old broker.",
		},
	}, slices.Concat(locatorKeys, backend.TLSKeys(name, "adopt.ssl"))...)
	for i := range keys {
		keys[i].Plugin = name
		if keys[i].Name == "adopt.ssl.verify" {
			keys[i].Default, keys[i].Doc = "verify_peer", "verify_peer checks the old broker's certificate and host name. verify_ca checks only the certificate. verify_none skips the check, so device passwords are sent to any server that answers."
		}
	}
	return plugins.Descriptor{
		Name: name, Description: "Moves queued messages from the old broker during a migration", Default: true, Keys: keys,
		New: func() plugins.Plugin { return new(plugin) },

		NoAccessControl: true,
	}
}

// parseAddress returns HOST:PORT, and whether to use TLS. The scheme and the port are optional in text.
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
	return "", false, errors.New("must be mqtt://HOST:PORT or mqtts://HOST:PORT, without a username")
}

type plugin struct {
	env    plugins.Env
	source atomic.Pointer[source] // nil if adopt.from is not set
}

func (p *plugin) Start(ctx context.Context, env plugins.Env) error {
	p.env = env
	return p.Configure(ctx, env.Config)
}

// Configure implements plugins.Configurer. Adoptions in progress finish with the old settings.
func (p *plugin) Configure(ctx context.Context, cfg *config.Config) error {
	from := cfg.String("adopt.from")
	if from == "" || from == "off" {
		return p.Stop(ctx)
	}
	slots := make(chan struct{}, cfg.Int("adopt.max_parallel"))
	newSource := func(address string, secure bool) (s *source, err error) {
		s = &source{
			address: address, timeout: cfg.Duration("adopt.timeout"), quiet: cfg.Duration("adopt.quiet"),
			maxQueue: cfg.Size("adopt.max_queue"), slots: slots, log: p.env.Logger,
		}
		if secure {
			s.tls, err = backend.TLS(cfg, "adopt.ssl")
		}
		return s, err
	}
	address, secure, err := parseAddress(from)
	if err != nil {
		return err
	}
	s, err := newSource(address, secure)
	if err != nil {
		return err
	}
	if s.locator, err = newLocator(cfg, newSource); err != nil {
		return err
	}
	p.source.Store(s)
	p.env.Engine.Scheduler().Notify()
	p.env.Engine.SetPredecessor(&engine.Predecessor{Take: s.take, Strict: cfg.String("adopt.on_error") == "refuse", Link: bridgeOutbox(cfg, address)})
	return nil
}

func (p *plugin) Stop(context.Context) error {
	p.env.Engine.SetPredecessor(nil)
	p.source.Store(nil)
	return nil
}

// IsIdle reports whether there is no old broker.
func (p *plugin) IsIdle() bool { return p.source.Load() == nil }

// Health implements plugins.Health. It does not probe the old broker, but reports the result of the latest adoption.
func (p *plugin) Health() (all []plugins.Outage) {
	s := p.source.Load()
	if s == nil {
		return nil
	}
	sources := []*source{s}
	if s.locator != nil {
		sources = slices.AppendSeq(sources, maps.Values(s.locator.nodes))
	}
	for _, s := range sources {
		if o := s.outage.Load(); o != nil {
			all = append(all, plugins.Outage{What: s.address, Message: "old broker " + s.address + " is unreachable", Why: o.err})
		}
	}
	return all
}

// bridgeOutbox returns the outbox name of a bridge to address that does not rewrite topics, or "" if there is none.
func bridgeOutbox(cfg *config.Config, address string) string {
	if _, _, known := cfg.Table().Lookup("bridge.any.address"); !known {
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
	tls            *tls.Config // nil without TLS
	timeout, quiet time.Duration
	maxQueue       int
	slots          chan struct{} // semaphore for adopt.max_parallel
	log            *slog.Logger
	outage         atomic.Pointer[outage] // nil if the latest connection attempt got a response
	logLimit       loglimit.Limiter
	locator        *locator // nil without adopt.api
}

// outage records why the old broker is unreachable.
type outage struct {
	err   error
	until time.Time // until then adoptions fail at once, so that devices do not queue up behind timeouts
}

// take implements engine.Predecessor.Take.
func (s *source) take(ctx context.Context, h *engine.Handover) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := s.recentOutage(); err != nil {
		return err
	}
	err := s.adoptAtOwner(ctx, h)
	if err == nil {
		return nil
	}
	const message = "session adoption failed: queued messages remain on the old broker"
	if suppressed, ok := s.logLimit.Allow(time.Minute); ok {
		s.log.Error(message, "clientid", h.Hello.ClientID, "err", err, loglimit.Key, suppressed)
	} else {
		s.log.Debug(message, "clientid", h.Hello.ClientID, "err", err)
	}
	if errors.Is(err, errLoginRefused) { // the device may never have used the old broker, so admit it
		return nil
	}
	return fmt.Errorf("adopt from %s: %w", s.address, err)
}

// recentOutage returns the cause of an outage during which adoptions fail at once.
func (s *source) recentOutage() error {
	if o := s.outage.Load(); o != nil && time.Now().Before(o.until) {
		return o.err
	}
	return nil
}

// adoptAtOwner adopts the session at the old node that has it.
func (s *source) adoptAtOwner(ctx context.Context, h *engine.Handover) error {
	if s.locator == nil {
		return s.adopt(ctx, h)
	}
	owner, err := s.locator.locate(ctx, h.Hello.ClientID)
	if err != nil {
		return s.recordOutage(err)
	}
	s.outage.Store(nil)
	if owner == nil {
		return nil
	}
	if err := owner.recentOutage(); err != nil {
		return err
	}
	return owner.adopt(ctx, h)
}

var (
	_ plugins.Configurer = (*plugin)(nil)
	_ plugins.Health     = (*plugin)(nil)
)
