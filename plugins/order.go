package plugins

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/lacewing-mqtt/lacewing/config"
)

// orderKey is the configuration key that sets the order of the authentication chain.
const orderKey = "auth.order"

// aclFile is the name in auth.order of the node's own access rules, which are otherwise checked last.
const aclFile = "internal"

// orderState holds the configuration from which the order of the authentication chain is computed. Its lock is held
// while the order is passed to the engine, so that an older order cannot overwrite a newer one.
type orderState struct {
	mu  sync.Mutex
	cfg *config.Config // guarded by mu
}

// Arrange recomputes the order of the authentication chain and passes it to the engine. Call it after the result of
// [States.Loads] has changed.
func (s *Set) Arrange() { s.applyAuthOrder(nil) }

// applyAuthOrder passes the current order to the engine. If cfg is not nil, it replaces the previous configuration.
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

// authOrder returns the names of all plugins in the order in which they are consulted about a client: first those in
// auth.order, then those that an operator has loaded, then those in plugins.loaded, then the rest. Within each of the
// last three groups, the latest comes first.
//
// Unknown names in auth.order are kept, because a program that embeds the node may register authenticators under them.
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

// warnUnknownNames logs the names in auth.order that match no plugin or authenticator. It does so only when the key
// changes.
func (s *Set) warnUnknownNames(from, to *config.Config) {
	names := configuredOrder(to)
	if slices.Equal(names, configuredOrder(from)) {
		return
	}
	for _, name := range names {
		if plugin := s.resolveName(name); s.entries[plugin] == nil && plugin != aclFile && !slices.Contains(s.opt.Engine.AuthOrder(), plugin) {
			s.opt.Logger.Warn("auth.order names an unknown plugin", "plugin", name)
		}
	}
}

// authAliases maps common names of backends to the names of their plugins, without the prefix auth_.
var authAliases = map[string]string{
	"postgres": "pgsql", "postgresql": "pgsql", "mongodb": "mongo", "user": "username", "client": "clientid", "client_id": "clientid",
}

// resolveName returns the plugin that a name in auth.order refers to. For example, emqx_auth_mysql, emqx-auth-mysql and
// mysql all give auth_mysql. An unknown name is returned unchanged.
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

// putFirst moves an authentication plugin that is about to be loaded to the front of the chain. A plugin that another
// node already runs keeps its position. The position is recorded before the start; if the start fails, it has no
// effect, because the plugin runs nowhere.
func (s *Set) putFirst(ctx context.Context, e *entry) error {
	if e.NoAccessControl {
		return nil
	}
	activeByDefault := parseLoadedList(s.opt.States.Config().LoadedPlugins()).active(e)
	if err := s.opt.States.PutFirst(ctx, e.Name, activeByDefault); err != nil {
		return fmt.Errorf("record the position in the authentication chain: %w", err)
	}
	s.Arrange()
	return nil
}
