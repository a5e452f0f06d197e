package settings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/periodic"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// A node that has inherited settings keeps asking whether a member still sets them. If none does, a grant ends. Anything else stays and
// raises an alarm, because its end could open the node or lock out its clients.

const reviewInterval = 5 * time.Second

const (
	jwtPlugin  = "auth_jwt"
	jwtKeyFile = "auth.jwt.pubkey"
)

// jwtKeys are the settings that each suffice to verify a token.
var jwtKeys = []string{"auth.jwt.secret", jwtKeyFile, "auth.jwt.jwks"}

func hasJWTKey(cfg *config.Config) bool {
	return slices.ContainsFunc(jwtKeys, func(key string) bool { return isConfigured(cfg, key) && cfg.Raw(key) != "" })
}

func isConfigured(cfg *config.Config, key string) bool {
	if !cfg.Has(key) {
		return false
	}
	origin, _ := cfg.Origin(key)
	return origin != config.OriginDefault
}

// An inheritedItem is either a key with its value, or a loaded plugin.
type inheritedItem struct{ Key, Value, Plugin string }

// isGrant reports whether an item ends by itself. own is the node's configuration without inherited values.
func (item inheritedItem) isGrant(own *config.Config) bool {
	if slices.Contains(jwtKeys, item.Key) {
		return item.Value != "" && hasJWTKey(own)
	}
	k, _, _ := own.Table().Lookup(item.Key)
	return k.IsPermissive(item.Value)
}

func isOff(value string) bool { return value == "" || value == "false" }

// advise names the commands that keep and end an item.
func (item inheritedItem) advise(table *config.Table) string {
	if item.Plugin != "" {
		return fmt.Sprintf(`To keep the plugin %s, run "lacewing ctl plugins load %[1]s --all-nodes"; `+
			`to end it, run "lacewing ctl plugins unload %[1]s --all-nodes".`, item.Plugin)
	}
	keep := "add it to the configuration file"
	if k, _, _ := table.Lookup(item.Key); k.Hot || k.Plugin != "" {
		keep = fmt.Sprintf(`run "lacewing ctl config set %s VALUE"`, item.Key)
	}
	return fmt.Sprintf(`To keep %s, %s; to end it, run "lacewing ctl config unset %[1]s".`, item.Key, keep)
}

// configWithoutInherited returns the configuration that this node has from its file and from commands.
func (s *Service) configWithoutInherited() *config.Config {
	_, commanded := StoredOverrides(s.cluster.Store.View(), s.cluster.Local.ID()).SplitInherited()
	return s.host.ConfigWith(commanded)
}

// askSources returns the items that a node has from a source of its own.
const askSources admin.Query[[]inheritedItem, []inheritedItem] = "settings.sources"

// findOwnSources handles askSources on this node.
func (s *Service) findOwnSources(_ context.Context, items []inheritedItem) (found []inheritedItem, _ error) {
	cfg := s.cluster.Config()
	file, _ := cfg.With(config.Overrides{}) // only an override can be invalid
	for _, p := range s.cluster.Plugins.List() {
		if s.cluster.Plugins.IsActive(p.Name) && !p.Inherited {
			found = append(found, inheritedItem{Plugin: p.Name})
		}
	}
	// A file that has no key of a plugin selects its samples. That does not count if the plugin's setup comes from other files.
	isInheritedSetup := map[string]bool{}
	for _, o := range cfg.Overrides() {
		if k, _, _ := cfg.Table().Lookup(o.Key); o.Inherited && cfg.Text(o.Key) != file.Text(o.Key) {
			isInheritedSetup[k.Plugin] = true
		}
	}
	own := s.configWithoutInherited()
	for _, item := range items {
		k, _, isKnown := file.Table().Lookup(item.Key)
		if !isKnown || file.Text(item.Key) != item.Value {
			continue
		}
		runsSample := k.IsSample() && own.Text(item.Key) == item.Value && s.cluster.Plugins.IsActive(k.Plugin) && !isInheritedSetup[k.Plugin]
		if runsSample || isConfigured(file, item.Key) {
			found = append(found, item)
		}
	}
	return found, nil
}

// inheritanceReview is the state of [Service.ReviewInherited].
type inheritanceReview struct {
	*Service
	log *slog.Logger
	// lacks has, by node ID, the items that a member did not set when it last responded. It counts as setting all others.
	lacks map[string][]inheritedItem
}

// ReviewInherited ends or reports the inherited settings that no member sets any more, until ctx ends.
func (s *Service) ReviewInherited(ctx context.Context, log *slog.Logger) {
	r := inheritanceReview{Service: s, log: log}
	for {
		values := s.cluster.Store.Watch(raftstore.Config)
		states := s.cluster.Store.Watch(raftstore.PluginStates)
		var next <-chan time.Time
		if items := r.listInherited(); len(items) > 0 {
			r.review(ctx, items)
			next = periodic.Next(reviewInterval)
		} else {
			s.cluster.Engine.Alarms().Clear(alarm.InheritedSettings.ID())
		}
		select {
		case <-ctx.Done():
			return
		case <-values:
		case <-states:
		case <-next:
		}
	}
}

func (r *inheritanceReview) listInherited() (items []inheritedItem) {
	view := r.cluster.Store.View()
	self := r.cluster.Local.ID()
	for _, name := range slices.Sorted(maps.Keys(view.PluginStates(self))) {
		if view.IsPluginInherited(self, name) {
			items = append(items, inheritedItem{Plugin: name})
		}
	}
	values, _ := StoredOverrides(view, self).SplitInherited()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		items = append(items, inheritedItem{Key: key, Value: values[key]})
	}
	return items
}

func (r *inheritanceReview) review(ctx context.Context, items []inheritedItem) {
	orphans := r.findOrphans(ctx, items)
	own := r.configWithoutInherited()
	var inEffect []string
	for _, o := range r.host.Overrides() {
		if o.Inherited {
			inEffect = append(inEffect, o.Key)
		}
	}
	var advice []string
	for _, item := range orphans {
		k, _, _ := own.Table().Lookup(item.Key)
		isHidden := !slices.Contains(inEffect, item.Key) && isConfigured(own, item.Key) // it must not return later
		isUnused := (k.IsSample() && isOff(item.Value)) || (k.Plugin != "" && !r.cluster.Plugins.IsActive(k.Plugin))
		if isHidden || item.isGrant(own) {
			r.end(ctx, item)
		} else if !isUnused {
			advice = append(advice, item.advise(own.Table()))
		}
	}
	admin.SetAlarm(r.cluster.Engine.Alarms(), alarm.InheritedSettings.New(strings.Join(advice, " ")))
}

// findOrphans returns the items that no member sets.
func (r *inheritanceReview) findOrphans(ctx context.Context, items []inheritedItem) []inheritedItem {
	ctx, cancel := context.WithTimeout(ctx, admin.NodeTimeout)
	defer cancel()
	nodes := r.cluster.Nodes()
	sources, errs := admin.OnEach(ctx, nodes, askSources.With(items))
	lacks := map[string][]inheritedItem{}
	for i, n := range nodes {
		lacks[n.ID()] = r.lacks[n.ID()]
		if errs[i] == nil {
			lacks[n.ID()] = slices.DeleteFunc(slices.Clone(items), func(item inheritedItem) bool { return slices.Contains(sources[i], item) })
		}
	}
	r.lacks = lacks
	members := r.cluster.Store.Members()
	return slices.DeleteFunc(slices.Clone(items), func(item inheritedItem) bool {
		return slices.ContainsFunc(members, func(m raftstore.Member) bool { return !slices.Contains(lacks[m.ID], item) })
	})
}

// end deletes an inherited value, unless a command has replaced it meanwhile. After a failure, the next review tries again.
func (r *inheritanceReview) end(ctx context.Context, item inheritedItem) {
	self := r.cluster.Local.ID()
	view := r.cluster.Store.View()
	next := view.Settings(self)
	next.Delete(self, item.Key)
	err := r.cluster.Store.ChangeSettingsIf(ctx, view.Settings(self), next, func(v raftstore.View) error {
		inherited, _ := StoredOverrides(v, self).SplitInherited()
		if value, has := inherited[item.Key]; !has || value != item.Value {
			return errors.New("the value has been changed")
		}
		return nil
	})
	if err == nil {
		r.log.Warn("inherited setting ended: no member sets it any more", "key", item.Key)
	} else if ctx.Err() == nil {
		r.log.Warn("cannot end an inherited setting yet", "key", item.Key, "err", err)
	}
}
