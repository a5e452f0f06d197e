package plugins

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// loadedList is what plugins.loaded says: which plugins are active as long as nobody has
// switched them.
type loadedList struct {
	given bool            // false: each plugin's default holds
	names map[string]bool // without prefix
	old   bool            // the list is one of 2.x, where modules are a plugin and the API is none
}

// parseLoadedList reads the names of plugins.loaded. EMQ 2.0 had a plugin for each module.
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

// active reports whether a plugin is loaded that nobody has switched. The API stays in
// any case, and modules, bridges and adopt are no plugin in 3.0, whose list does not name them.
func (l loadedList) active(e *entry) bool {
	switch {
	case !l.given:
		return e.Default
	case e.Name == "management", e.Name == "bridge_mqtt", e.Name == "adopt", e.Name == "modules" && !l.old:
		return true
	}
	return l.names[e.Name]
}

// shouldRun reports whether a plugin is to run.
func (s *Set) shouldRun(e *entry, l loadedList) bool {
	if active, known := s.opt.States.Active(e.Name); known {
		return active
	}
	return l.active(e)
}

// updateMissing finds what the list names and this build has not, and tells Options.Lacking.
// It has the turn.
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

// Protects reports whether a plugin by its name decides who may come in and what they
// may do: the name of one that others made says so too.
func Protects(name string) bool {
	return strings.Contains(name, "auth") || strings.Contains(name, "acl") || name == "psk_file" || name == "sasl"
}

// unloadMissing takes a plugin that this build has not off the list for good; err is what else
// is to be answered. It has the turn.
func (s *Set) unloadMissing(ctx context.Context, name string, err error) error {
	bare := BareName(name)
	if !slices.Contains(s.missing, bare) || !(errors.Is(err, ErrNotInstalled) || errors.Is(err, ErrUnknown)) {
		return err
	}
	if err := s.opt.States.SetActive(ctx, bare, false); err != nil {
		return named(bare, fmt.Errorf("record state: %w", err))
	}
	s.updateMissing(parseLoadedList(s.opt.States.Config().LoadedPlugins()))
	return nil
}
