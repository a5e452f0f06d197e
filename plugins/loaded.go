package plugins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// loadedList is the parsed value of plugins.loaded. It determines which plugins are active until an operator loads or
// unloads them.
type loadedList struct {
	given bool            // false if the key is not set, so that each plugin's default applies
	names map[string]bool // without the prefix emq_ or emqx_
	old   bool            // the list is from EMQ 2.x, where "modules" is a plugin and "management" is not
	cfg   *config.Config  // its users load their plugin too
}

// listOf returns the plugins that a configuration makes active.
func listOf(cfg *config.Config) loadedList {
	l := parseLoadedList(cfg.LoadedPlugins())
	l.cfg = cfg
	return l
}

// parseLoadedList reads the names in plugins.loaded. It maps the separate module plugins of EMQ 2.0 to their
// successors.
func parseLoadedList(names []string, given bool) loadedList {
	l := loadedList{given: given, names: make(map[string]bool)}
	for _, name := range names {
		l.old = l.old || strings.HasPrefix(name, "emq_")
		bare := BareName(name)
		switch rest, module := strings.CutPrefix(bare, "mod_"); {
		case rest == "retainer":
			bare = "retainer"
		case module:
			bare = "modules"
		}
		l.names[bare] = true
	}
	return l
}

// active reports whether the list makes a plugin active. The plugins management, bridge_mqtt and adopt are active even
// if the list omits them. So is the plugin modules, unless the list is from EMQ 2.x. EMQ's lists omit these names,
// because EMQ has such features in the broker itself.
func (l loadedList) active(e *entry) bool {
	switch {
	case l.cfg != nil && l.cfg.HasUsersThatLoad(e.Name):
		return true
	case !l.given:
		return e.Default
	case e.Name == "management", e.Name == "bridge_mqtt", e.Name == "adopt", e.Name == "modules" && !l.old:
		return true
	}
	return l.names[e.Name]
}

// IsListedIn reports whether a configuration makes the plugin active, unless a recorded state says otherwise.
func (d Descriptor) IsListedIn(cfg *config.Config) bool {
	return d.Essential || listOf(cfg).active(&entry{Descriptor: d})
}

// shouldRun reports whether a plugin should run. Its recorded state takes precedence over the list.
func (s *Set) shouldRun(e *entry, l loadedList) bool {
	if e.Essential {
		return true
	}
	if active, known := s.opt.States.Active(e.Name); known {
		return active
	}
	return l.active(e)
}

// IsActive reports whether a plugin is running or is about to be started.
func (s *Set) IsActive(name string) bool {
	e := s.entries[name]
	return e != nil && s.shouldRun(e, listOf(s.opt.States.Config()))
}

// HasFailed reports whether an active plugin has failed to start. It never blocks.
func (s *Set) HasFailed(name string) bool {
	e := s.entries[name]
	return e != nil && e.failed.Load() != nil
}

// IsListed reports whether the node's configuration makes a plugin active, whatever its recorded state is.
func (s *Set) IsListed(name string) bool {
	e := s.entries[name]
	return e != nil && e.IsListedIn(s.opt.States.Config())
}

// isInherited reports whether a plugin is active only because the node has inherited it.
func (s *Set) isInherited(name string) bool { return s.hasInherited(name) && !s.IsListed(name) }

func (s *Set) hasInherited(name string) bool {
	store := s.opt.Store
	return store != nil && store.View().IsPluginInherited(store.NodeID(), name)
}

// runsOnlyForItsUsers reports whether a plugin is active only because the configuration states users for it.
func (s *Set) runsOnlyForItsUsers(name string) bool {
	cfg := s.opt.States.Config()
	_, isRecorded := s.opt.States.Active(name)
	isCommanded := isRecorded && !s.hasInherited(name)
	return !isCommanded && cfg.HasUsersThatLoad(name) && !cfg.ListsPlugin(name)
}

// describeContradiction says how the recorded state of a plugin differs from plugins.loaded, or returns "".
func (s *Set) describeContradiction(e *entry) string {
	_, hasList := s.opt.States.Config().LoadedPlugins()
	switch isActive := s.IsActive(e.Name); {
	case !hasList, isActive == s.IsListed(e.Name), !isActive && s.opt.States.Config().HasUsersThatLoad(e.Name): // see ListIgnoredKeys
		return ""
	case isActive:
		return "plugins.loaded omits the plugin, but its stored state loads it; to end that, run: lacewing ctl plugins unload " + e.Name
	}
	return "plugins.loaded includes the plugin, but a command has unloaded it; to end that, run: lacewing ctl plugins load " + e.Name
}

// ListIgnoredKeys returns a sentence for each plugin that cfg has keys for, and that is not loaded. EMQ ships a file for each plugin, so
// a node with its defaults has none.
func (s *Set) ListIgnoredKeys(cfg *config.Config) (all []string) {
	if cfg.HasOriginalDefaults() || cfg.IsTiebreaker() {
		return nil
	}
	list := listOf(cfg)
	for _, name := range s.order {
		keys := slices.DeleteFunc(cfg.StatedKeys(name), func(key string) bool { return cfg.Text(key) == "off" || cfg.Text(key) == "" })
		if len(keys) > 0 && !s.shouldRun(s.entries[name], list) {
			all = append(all, fmt.Sprintf("the plugin %s is not loaded, so %s no effect; to load it, run: lacewing ctl plugins load %[1]s", name, describeKeys(keys)))
		}
	}
	for _, zone := range cfg.Zones() {
		for _, name := range cfg.List("zone." + zone + ".auth_plugins") {
			if e := s.entries[BareName(name)]; e == nil || e.NoAccessControl || !s.shouldRun(e, list) {
				all = append(all, fmt.Sprintf("zone.%s.auth_plugins names %s, which is no loaded authentication plugin, so it admits nobody", zone, name))
			}
		}
	}
	return all
}

func describeKeys(keys []string) string {
	if len(keys) == 1 {
		return keys[0] + " has"
	}
	return fmt.Sprintf("%s and its other keys have", keys[0])
}

// updateMissing finds the listed plugins that this build lacks, and reports a change to Options.Lacking. The lifecycle
// lock is held.
func (s *Set) updateMissing(l loadedList) {
	was := s.missing
	s.missing = nil
	for name := range l.names {
		if active, known := s.opt.States.Active(name); s.entries[name] == nil && (active || !known) {
			s.missing = append(s.missing, name)
		}
	}
	slices.Sort(s.missing)
	if s.opt.Lacking != nil && !slices.Equal(was, s.missing) {
		s.opt.Lacking(s.missing)
	}
}

// Protects reports whether a plugin authenticates or authorizes clients. Its descriptor decides, and its name only if
// this build lacks the plugin.
func (s *Set) Protects(name string) bool {
	if e := s.entries[BareName(name)]; e != nil {
		return !e.NoAccessControl
	}
	return Protects(name)
}

// Protects guesses from a plugin's name whether it authenticates or authorizes clients. It is for a plugin without a
// descriptor, such as another broker's. A node calls [Set.Protects].
func Protects(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "auth") || strings.Contains(name, "acl") || name == "psk_file" || name == "sasl"
}

// unloadMissing handles the unloading of a plugin that is listed in plugins.loaded but missing from this build: it
// records the plugin as inactive. For any other plugin it returns err, the error of the lookup. The lifecycle lock is
// held.
func (s *Set) unloadMissing(ctx context.Context, name string, err error) error {
	bare := BareName(name)
	if !slices.Contains(s.missing, bare) || !(errors.Is(err, ErrNotInstalled) || errors.Is(err, ErrUnknown)) {
		return err
	}
	if err := s.opt.States.SetActive(ctx, bare, false); err != nil {
		return named(bare, fmt.Errorf("record the plugin's state: %w", err))
	}
	s.updateMissing(listOf(s.opt.States.Config()))
	return nil
}
