package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/node/internal/listen"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/lacewing-mqtt/lacewing/plugins/rules"
	"github.com/lacewing-mqtt/lacewing/plugins/statsd"
)

// checkPlugins checks the plugins that a start would load. A plugin validates its keys as it starts, so each one is
// started on an engine without clients, with its listeners off, and is stopped at once.
func (c *checker) checkPlugins(ctx context.Context) error {
	layers := c.layers
	listeners := listen.New(listen.Options{Config: layers.current.Load, Log: c.log, Serving: func() error { return errStarting }})
	descriptors := slices.Clone(layers.plugins)
	for i, d := range descriptors {
		descriptors[i].New = func() plugins.Plugin { return trialPlugin{c, d} }
	}
	set := plugins.NewSet(plugins.Options{
		Node: layers.node, Engine: c.engine, Store: layers.meta, Logger: c.log, States: &pluginStates{layers.meta, layers.current.Load, func() []admin.Node { return nil }},
		Sockets: func(name string) plugins.Sockets { return trialSockets{listeners.PluginSockets(name), c} },
		Lacking: func(names []string) {
			c.log.Warn("plugins.loaded lists plugins that do not exist in this build; if one is for authentication, the node rejects all clients", "plugins", strings.Join(names, ","))
		},
	}, descriptors...)
	for _, ignored := range set.ListIgnoredKeys(c.cfg) {
		c.log.Warn("check the configuration", "detail", ignored)
	}
	return errors.Join(set.Start(ctx), set.Close(ctx))
}

// trialPlugin stands for a plugin during a check. It records errors instead of returning them, so that all plugins are checked.
type trialPlugin struct {
	checker *checker
	plugins.Descriptor
}

// Start implements plugins.Plugin.
func (t trialPlugin) Start(ctx context.Context, env plugins.Env) error {
	t.checker.checkServiceFiles(t.Name)
	if !t.checker.faulty[t.Name] {
		if err := t.try(ctx, env); err != nil {
			t.checker.add(fmt.Errorf("plugin %s: %w", t.Name, err))
		}
	}
	return nil
}

// Stop implements plugins.Plugin.
func (trialPlugin) Stop(context.Context) error { return nil }

func (t trialPlugin) try(ctx context.Context, env plugins.Env) error {
	layers, cfg, create := t.checker.layers, env.Config, t.New
	changes, layer := layers.overrides(), layers.withOverrides
	switch t.Name {
	case "reloader": // it would write a log
		return nil
	case plugins.BridgePlugin: // it would connect
		t.warn("a connector cannot connect with its settings or files", bridge.CheckFiles(env))
		return nil
	case luahook.Name: // it would run the scripts
		warnings, err := luahook.Compile(cfg)
		t.warn("a Lua file is unreadable or does not compile", warnings)
		if errors.Is(errors.Join(t.checker.errs...), luahook.ErrNoChoice) { // the upgrade has asked already
			return err
		}
		return errors.Join(luahook.CheckChoice(cfg), err)
	case "management", "dashboard":
		t.checker.checkHTTP(t.Name)
		return nil
	case "statsd": // without metrics, it pushes nothing
		create = statsd.Descriptor(func(ctx context.Context) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() }).New
	case rules.Name: // its sinks would connect, so it gets them only after it has stopped
		changes, layer = config.Overrides{Replaced: []string{rules.Name}}, cfg.With
	}
	if changes.Node == nil {
		changes.Node = map[string]string{}
	}
	for _, k := range t.Keys {
		if k.Type == config.Address && !strings.Contains(k.Name, "$") {
			changes.Node[k.Name] = "off"
		}
	}
	env.Config, _ = layer(changes) // the check has already warned of invalid stored values
	p := create()
	if err := p.Start(ctx, env); err != nil {
		return err
	}
	if err := p.Stop(ctx); err != nil || t.Name != rules.Name {
		return err
	}
	if err := p.(plugins.Configurer).Configure(ctx, cfg); err != nil {
		return err
	}
	t.warn("a connector cannot connect with its settings or files", rules.CheckSinkFiles(cfg, t.checker.stored.SinkDefinitions()))
	return nil
}

// warn reports problems with which the node would still start and serve.
func (t trialPlugin) warn(message string, problems []error) {
	for _, err := range problems {
		t.checker.log.Warn(message, "err", err)
	}
}

// checkHTTP checks the listeners of the plugin management or dashboard.
func (c *checker) checkHTTP(plugin string) {
	for _, scheme := range []string{"http", "https"} {
		key := plugin + ".listener." + scheme
		l := config.Listener{Address: c.cfg.String(key)}
		if scheme == "https" {
			l.TLS = new(c.cfg.TLS(key))
		}
		if l.Address != "" && l.Address != "off" {
			c.checkListener(key, key, "tcp", l)
		}
	}
}

// trialSockets checks the configured listeners of a plugin, which asks for them with a configuration that turns them off.
type trialSockets struct {
	plugins.Sockets
	checker *checker
}

// Listen implements plugins.Sockets.
func (t trialSockets) Listen(cfg *config.Config, s config.Socket, serve func(*plugins.Conn)) (plugins.Socket, error) {
	if l, on := t.checker.cfg.Socket(s); on {
		t.checker.checkListener(s.Key, s.Prefix(), "tcp", l)
	}
	return t.Sockets.Listen(cfg, s, serve)
}

// ListenPacket implements plugins.Sockets.
func (t trialSockets) ListenPacket(cfg *config.Config, s config.Socket) (plugins.PacketSocket, error) {
	if l, on := t.checker.cfg.Socket(s); on {
		t.checker.checkListener(s.Key, s.Prefix(), "udp", l)
	}
	return t.Sockets.ListenPacket(cfg, s)
}
