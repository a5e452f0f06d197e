package node

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/admin/imports"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
)

// logFormatKey is the only key that the replicated layers can change and that is read only at the start.
const logFormatKey = "log.format"

// Pending returns the settings that a restart would change, by key. Old is the value in effect.
func (n *Node) Pending() map[string]config.Change {
	if pending := n.conf.pending.Load(); pending != nil {
		return *pending
	}
	return nil
}

// updatePending compares the configuration in effect with the one that the node would start with, and raises an alarm
// if the first is more permissive. It must be called within plugins.Set.Reconfigure.
func (n *Node) updatePending() {
	running, pending := n.Config(), map[string]config.Change{}
	next := running
	if n.conf.awaitsRestart != nil {
		next, _ = n.layered(n.conf.awaitsRestart, n.overrides()) // the reload has logged the invalid values
	}
	for _, c := range config.Diff(running, next) {
		pending[c.Key] = c
	}
	delete(pending, logFormatKey)
	if was, is := n.conf.started.Text(logFormatKey), next.Text(logFormatKey); was != is {
		pending[logFormatKey] = config.Change{Key: logFormatKey, Old: was, New: is}
	}
	n.conf.pending.Store(&pending)
	summary := ""
	if next != running {
		summary = strings.Join(n.openings(running, next), "; ")
	}
	admin.SetAlarm(n.engine.Alarms(), alarm.RestartRequired.New(summary))
}

// openings lists the ways in which the configuration running admits more than next does.
func (n *Node) openings(running, next *config.Config) (found []string) {
	found = imports.ListenerOpenings(running, next)
	loaded, _ := running.LoadedPlugins()
	toLoad, _ := next.LoadedPlugins()
	for _, name := range toLoad {
		if n.plugins.Protects(name) && !slices.Contains(loaded, name) {
			found = append(found, "plugins.loaded does not include "+name+" yet")
		}
	}
	for _, c := range config.Diff(running, next) {
		if k, _, _ := next.Table().Lookup(c.Key); n.restricts(k, c) {
			found = append(found, c.Key+" still has its old value")
		}
	}
	return found
}

// restricts reports whether a change outside the MQTT listeners and their zones may take access away from somebody.
func (n *Node) restricts(k config.Key, c config.Change) bool {
	if config.ListenerOf(c.Key) != "" || config.ZoneOf(c.Key) != "" {
		return false
	}
	return n.plugins.Protects(k.Plugin) || k.Widens(c.New, c.Old)
}
