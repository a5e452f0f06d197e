// Package modules is the plugin that provides three small features of EMQ. Presence publishes a message when a client
// connects or disconnects. Subscription subscribes every client to configured filters. Rewrite replaces the topics of
// incoming packets.
package modules

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/topic"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// Descriptor describes the plugin. EMQ X 3.0 has the modules in the broker itself, so the v3 API does not list it.
func Descriptor() plugins.Descriptor {
	return plugins.Descriptor{
		Name:        "modules",
		Description: "EMQ Modules",
		Default:     true,
		Keys:        keys,
		New:         func() plugins.Plugin { return new(plugin) },

		NoAccessControl: true,
	}
}

var keys = []config.Key{
	{
		Name: "module.presence", Type: config.Flag, Default: "on", Plugin: "modules",
		Doc: "Whether to publish a JSON message to $SYS/brokers/{node}/clients/{clientid}/connected or .../disconnected when a client connects or disconnects. It has no effect while broker.sys_emq is off.",
	},
	{
		Name: "module.presence.qos", Type: config.Integer, Default: "1", Max: 2, Plugin: "modules",
		Doc: "QoS of the presence messages.",
	},
	{
		Name: "module.presence.format", Plugin: "modules", Type: config.Enum, Enum: []string{"3", "4"}, Default: "3",
		Compat: map[config.Release]string{config.Release4: "4", config.Release5: "4"},
		Doc:    "Format of the presence messages: 3 has the fields of EMQ 2 and 3, and 4 has those of EMQX 4 and 5, with times in milliseconds.",
	},
	{
		Name: "module.subscription", Type: config.Flag, Default: "off", Plugin: "modules",
		Doc: "Whether to subscribe every client to the filters in module.subscription.$N.topic when it connects.",
	},
	{
		Name: "module.subscription.$N.topic", Type: config.String, Plugin: "modules", Check: checkFilter,
		Doc: "Topic filter to which every client is subscribed, within its mountpoint. A level that is %c or %u is replaced by the client ID or the username. A client is not subscribed if that value is missing or contains + or #.",
	},
	{
		Name: "module.subscription.$N.qos", Type: config.Integer, Default: "1", Max: 2, Plugin: "modules",
		Doc: "QoS of the subscription with the same number.",
	},
	{
		Name: "module.rewrite", Type: config.Flag, Default: "off", Plugin: "modules",
		Doc: "Whether to rewrite the topics of PUBLISH, SUBSCRIBE and UNSUBSCRIBE packets by the rules in module.rewrite.rule.$N.",
	},
	{
		Name: "module.rewrite.rule.$N", Type: config.String, Plugin: "modules", Check: checkRule,
		Doc: "Rewrite rule: a topic filter, a regular expression and a destination, separated by spaces. In the destination, $1, $2 and so on are the groups of the expression, %c is the client ID and %u is the username. The first rule whose filter matches a topic applies. If its expression does not match, the topic is unchanged. Rules see topics with their mountpoint.",
	},
}

func checkFilter(text string) error {
	if _, _, _, ok := topic.ParseShare(text); !ok {
		return fmt.Errorf("is not a valid topic filter")
	}
	return nil
}

func checkRule(text string) error {
	_, err := parseRule(text)
	return err
}

type plugin struct {
	env     plugins.Env
	current atomic.Pointer[modules]
	remove  map[string]func() // unregisters the hooks of each enabled module, by its key
}

// modules is the immutable configuration of the modules. The hooks read the current one at each event.
type modules struct {
	engine   *engine.Engine
	log      *slog.Logger
	errorLog *slog.Logger

	presence      engine.Hooks
	subscriptions []engine.Subscription // their filters may contain %c and %u
	rules         []rule
}

// Start registers the hooks of the enabled modules.
func (p *plugin) Start(ctx context.Context, env plugins.Env) error {
	p.env, p.remove = env, map[string]func(){}
	return p.Configure(ctx, env.Config)
}

// Configure implements plugins.Configurer. The hooks of a module stay registered while its settings change, so no event is missed or
// seen twice.
func (p *plugin) Configure(_ context.Context, cfg *config.Config) error {
	m, err := readModules(p.env, cfg)
	if err != nil {
		return err
	}
	p.current.Store(m)
	e, current := p.env.Engine, p.current.Load
	enable := func(key string, on bool, add func() (remove func())) {
		if remove := p.remove[key]; on && remove == nil {
			p.remove[key] = add()
		} else if !on && remove != nil {
			remove()
			delete(p.remove, key)
		}
	}
	hook := func(key string, h engine.Hooks) {
		enable(key, cfg.Bool(key), func() func() { return e.AddHooks("modules", h) })
	}
	hook("module.presence", engine.Hooks{
		ClientConnected:    func(c engine.ClientInfo) { current().presence.ClientConnected(c) },
		ClientDisconnected: func(c engine.ClientInfo, reason string) { current().presence.ClientDisconnected(c, reason) },
	})
	hook("module.subscription", engine.Hooks{ClientConnected: func(c engine.ClientInfo) { current().subscribe(c) }})
	hook("module.rewrite", rewriteHooks(current))
	enable("module.subscription.$N.topic", len(m.subscriptions) > 0, func() func() {
		return e.ExemptSubscriptions(func(c *engine.ClientInfo, s engine.Subscription) bool { return current().isAutomatic(c, s) })
	})
	return nil
}

func readModules(env plugins.Env, cfg *config.Config) (*modules, error) {
	m := &modules{engine: env.Engine, log: env.Logger, errorLog: backend.LimitedLogger(env.Logger, cfg)}
	m.presence = presence{engine: env.Engine, node: env.Node, qos: packet.QoS(cfg.Int("module.presence.qos"))}.hooks(cfg.String("module.presence.format"))
	for _, n := range cfg.Instances("module.subscription.$N.topic") {
		filter := cfg.String("module.subscription." + n + ".topic")
		if filter == "" || !cfg.Bool("module.subscription") {
			continue
		}
		group, filter, _, ok := topic.ParseShare(filter)
		if !ok {
			return nil, fmt.Errorf("module.subscription.%s.topic is not a valid topic filter", n)
		}
		m.subscriptions = append(m.subscriptions, engine.Subscription{Filter: filter, Share: group, QoS: packet.QoS(cfg.Int("module.subscription." + n + ".qos"))})
	}
	for _, n := range cfg.Instances("module.rewrite.rule.$N") {
		text := cfg.String("module.rewrite.rule." + n)
		if text == "" || !cfg.Bool("module.rewrite") {
			continue
		}
		r, err := parseRule(text)
		if err != nil {
			return nil, fmt.Errorf("module.rewrite.rule.%s: %w", n, err)
		}
		m.rules = append(m.rules, r)
	}
	return m, nil
}

// Stop unregisters the hooks. Existing automatic subscriptions remain in their sessions.
func (p *plugin) Stop(context.Context) error {
	for _, remove := range p.remove {
		remove()
	}
	return nil
}

// subscribe subscribes a client to the configured filters.
func (m *modules) subscribe(c engine.ClientInfo) {
	for _, s := range m.subscriptions {
		template := s.Filter
		if !fill(&s, &c) {
			m.log.Debug("automatic subscription skipped: no usable value for a placeholder", "clientid", c.ClientID, "topic", s.Filter)
			continue
		}
		if bypassesRules(template, s.Filter, &c) {
			m.add(c.ClientID, s)
			continue
		}
		m.engine.WhenAuthorized(&c, engine.ActionSubscribe, s.Filter, func(allowed bool) {
			if !allowed {
				m.log.Debug("automatic subscription skipped: access denied", "clientid", c.ClientID, "topic", s.Filter)
				return
			}
			m.add(c.ClientID, s)
		})
	}
}

// bypassesRules reports whether a client gets the filter that a template gives it regardless of the access rules. It does not if it could
// read the topics of others: with an unverified username, or with a name such as a/b, which adds a level below the topics of the client a.
func bypassesRules(template, filter string, c *engine.ClientInfo) bool {
	isChosen := c.UnverifiedUsername && strings.Contains(template, "%u")
	return !isChosen && topic.Levels(filter) == topic.Levels(template)+strings.Count(c.Mountpoint, "/")
}

// isAutomatic reports whether subscribe gives the client the subscription x regardless of the access rules.
func (m *modules) isAutomatic(c *engine.ClientInfo, x engine.Subscription) bool {
	for _, s := range m.subscriptions {
		if template := s.Filter; fill(&s, c) && bypassesRules(template, s.Filter, c) && s.Name() == x.Name() {
			return true
		}
	}
	return false
}

func (m *modules) add(clientID string, s engine.Subscription) {
	if err := m.engine.SubscribeAsClient(clientID, s); err != nil {
		m.errorLog.Error("automatic subscription failed", "clientid", clientID, "topic", s.Filter, "err", err)
	}
}

// fill replaces the placeholders in a subscription, and adds the client's mountpoint. It returns false and leaves s
// unchanged if the client has no usable value for a placeholder.
func fill(s *engine.Subscription, c *engine.ClientInfo) bool {
	o := c.OwnNames()
	rest, local := topic.CutLocal(s.Filter)
	filter, ok := topic.Fill(nil, rest, o, topic.Making)
	group, fits := topic.Fill(nil, s.Share, o, topic.Grouping)
	if !ok || !fits {
		return false
	}
	s.Filter, s.Share = c.Mountpoint+string(filter), string(group)
	if local {
		s.Filter = topic.LocalPrefix + s.Filter
	}
	return true
}

var _ plugins.Configurer = (*plugin)(nil)
