package plugins

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
)

// orderKey is the configuration key with the order in which plugins are asked.
const orderKey = "auth.order"

// orderState is in which order the engine asks the plugins. Its lock is held while the engine
// is told, so that the latest holds.
type orderState struct {
	mu  sync.Mutex
	cfg *config.Config // under mu
}

// Arrange tells the engine in which order plugins are asked about a client, after Loads
// has changed.
func (s *Set) Arrange() { s.applyAuthOrder(nil) }

// applyAuthOrder is Arrange with another configuration from now on, unless it is nil.
func (s *Set) applyAuthOrder(cfg *config.Config) {
	if s.opt.Engine == nil {
		return
	}
	a := &s.chain
	a.mu.Lock()
	defer a.mu.Unlock()
	if cfg != nil {
		s.warnUnknownNames(a.cfg, cfg)
		a.cfg = cfg
	}
	if a.cfg != nil {
		s.opt.Engine.SetAuthOrder(s.authOrder(a.cfg)...)
	}
}

// authOrder gives the names of all plugins, first asked first. Names of auth.order that
// are no plugins may be authenticators of the program around the node.
func (s *Set) authOrder(cfg *config.Config) []string {
	var order []string
	add := func(names ...string) {
		for _, name := range names {
			if !slices.Contains(order, name) {
				order = append(order, name)
			}
		}
	}
	for _, name := range configuredOrder(cfg) {
		add(s.resolveName(name))
	}
	add(s.opt.States.Loads()...)
	listed, _ := cfg.LoadedPlugins()
	for _, name := range slices.Backward(listed) {
		add(BareName(name))
	}
	for _, name := range slices.Backward(s.order) {
		add(name)
	}
	return order
}

func configuredOrder(cfg *config.Config) []string {
	if cfg == nil || !cfg.Has(orderKey) {
		return nil
	}
	return cfg.List(orderKey)
}

// warnUnknownNames tells the operator once about names in a new auth.order that mean nobody.
func (s *Set) warnUnknownNames(from, to *config.Config) {
	names := configuredOrder(to)
	if slices.Equal(names, configuredOrder(from)) {
		return
	}
	for _, name := range names {
		if meant := s.resolveName(name); s.entries[meant] == nil && !slices.Contains(s.opt.Engine.AuthOrder(), meant) {
			s.opt.Logger.Warn("auth.order names a plugin that does not exist here", "plugin", name)
		}
	}
}

// authAliases are names that people give to plugins after what they ask.
var authAliases = map[string]string{
	"postgres": "pgsql", "postgresql": "pgsql", "mongodb": "mongo", "user": "username", "client": "clientid", "client_id": "clientid",
}

// resolveName is the plugin for authentication that a name in auth.order means: emqx_auth_mysql,
// emqx-auth-mysql, auth_mysql and mysql are one. A name that means none stays as it is.
func (s *Set) resolveName(name string) string {
	bare := BareName(strings.ReplaceAll(strings.ToLower(name), "-", "_"))
	short := strings.TrimPrefix(bare, "auth_")
	if other, ok := authAliases[short]; ok {
		short = other
	}
	for _, plugin := range []string{"auth_" + short, bare} {
		if documented[plugin] {
			return plugin
		}
	}
	return name
}

// putFirst has a plugin that is about to be loaded asked before all others, unless it has
// its place because another node runs it. It is done before the start: a plugin that does
// not start after all runs nowhere, and its place is nobody's concern.
func (s *Set) putFirst(ctx context.Context, e *entry) error {
	if !Protects(e.Name) {
		return nil
	}
	activeByDefault := parseLoadedList(s.opt.States.Config().LoadedPlugins()).active(e)
	if err := s.opt.States.PutFirst(ctx, e.Name, activeByDefault); err != nil {
		return fmt.Errorf("record its place: %w", err)
	}
	s.Arrange()
	return nil
}
