package node

import (
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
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
		next, _ = n.layers.layered(n.conf.awaitsRestart, n.layers.overrides()) // the reload has logged the invalid values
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
	policyOf := func(cfg *config.Config) config.Policy {
		return cfg.Policy(slices.DeleteFunc(n.layers.authPlugins(), func(name string) bool { return !n.plugins.IsActive(name) && !cfg.ListsPlugin(name) }))
	}
	for _, w := range policyOf(running).Weaker(policyOf(next)) {
		if w.IsPlugin {
			found = append(found, w.Key+" is not loaded yet")
		} else if config.ListenerOf(w.Key) == "" && config.ZoneOf(w.Key) == "" { // those count by their effect
			found = append(found, w.Key+" still has its old value")
		}
	}
	wanted := next.Listeners()
	for _, l := range running.Listeners() {
		if i := slices.IndexFunc(wanted, func(w config.Listener) bool { return w.Key() == l.Key() }); i < 0 {
			found = append(found, l.Key()+" is still open")
		} else if weaker := running.ListenerPolicy(l, running.Path).Weaker(next.ListenerPolicy(wanted[i], next.Path)); len(weaker) > 0 {
			found = append(found, l.Key()+": "+weaker[0].Key+" still has its old value")
		}
	}
	return found
}
