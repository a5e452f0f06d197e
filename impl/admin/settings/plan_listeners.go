package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// listeners returns the keys of the MQTT listeners that the change names.
func (p *plan) listeners() map[string]bool {
	all := map[string]bool{}
	for name := range p.named {
		all[config.ListenerOf(name)] = true
	}
	delete(all, "")
	return all
}

// configFor returns the configuration against which a key of the broker is checked. A change can create a listener, and a zone for it.
func (p *plan) configFor(name string) *config.Config {
	var placeholder map[string]string
	if listener := config.ListenerOf(name); listener != "" {
		placeholder = map[string]string{listener: "off"}
	} else if zone := config.ZoneOf(name); config.AssignsZone(p.Set, zone) || slices.Contains(p.declared, "zone."+zone) {
		placeholder = map[string]string{keyOfAnyZone(zone): "on"}
	} else {
		return p.cfg
	}
	cfg, _ := p.cfg.With(config.Overrides{Node: placeholder}) // the placeholder is valid
	return cfg
}

// keyOfAnyZone returns a key that a zone has if it exists.
func keyOfAnyZone(zone string) string { return "zone." + zone + ".enable_acl" }

// checkListenerKey returns an error if a valid value of a listener's key does not fit the cluster. It accepts other keys.
func (p *plan) checkListenerKey(name, text string) error {
	listener := config.ListenerOf(name)
	hasAddress := func(n nodeState) bool { return n.settings[listener].Value != "" }
	lacksZone := func(n nodeState) bool { return n.settings[keyOfAnyZone(text)].Key == "" }
	definesZone := func(key string) bool { return text != "" && config.ZoneOf(key) == text }
	addsZone := slices.ContainsFunc(slices.Collect(maps.Keys(p.Set)), definesZone) || slices.Contains(p.declared, "zone."+text)
	switch {
	case listener == "":
	case name == listener && text == "":
		return fmt.Errorf("%s needs an address; to close the listener, set it to off", name)
	case isAddressOfOneNode(name, text) && p.Node == "" && !p.isAlone:
		return fmt.Errorf("%s: the address %s belongs to one node; name that node (--node), or give only a port", name, text)
	case p.Set[listener] == "" && !slices.ContainsFunc(p.states, hasAddress) && !slices.Contains(p.declared, listener):
		return fmt.Errorf("%s belongs to a listener that does not exist; to add it, set its address %s in the same change", name, listener)
	case name == listener+".zone" && slices.ContainsFunc(p.states, lacksZone) && !addsZone:
		return fmt.Errorf("%s: zone %q does not exist; to add it, set one of its keys in the same change", name, text)
	}
	return nil
}

// markAddress returns the stored form of a listener's address. It refuses one that would open the listener on a node that lacks the
// file which defines it.
func (p *plan) markAddress(listener, text string) (stored string, err error) {
	var with, without []string // the nodes whose files do and do not define the listener
	for _, n := range p.states {
		if n.definesListener(p.cfg.Table(), listener) {
			with = append(with, n.name)
		} else {
			without = append(without, n.name)
		}
	}
	isMove := slices.Contains(p.moved, listener)
	needsFile := len(with) > 0 || isMove
	for _, scope := range []string{raftstore.Cluster, p.nodes[0].ID()} {
		needsFile = needsFile || config.NeedsFile(p.after[scope].Values[listener])
	}
	for _, n := range p.outside {
		if n.definesListener(p.cfg.Table(), listener) && !p.hasOwnSettings(listener) {
			with = append(with, n.name)
		}
	}
	switch {
	case text == "off" || len(without) == 0:
	case len(with) > 0:
		err = fmt.Errorf("%s is defined in the configuration file of %s, but not of %s, where it would lack its other settings; "+
			"add it to every file, or change it only for the nodes that have it (--node)", listener, strings.Join(with, ", "), strings.Join(without, ", "))
	case isMove:
		err = fmt.Errorf("%s only moves a listener of the configuration file, but the file of %s does not define it, so it would lack its other settings; "+
			"add it to every file first", listener, strings.Join(without, ", "))
	case needsFile:
		err = fmt.Errorf("%s came from a configuration file that no longer defines it; "+
			"restore it there, or remove it with lacewing ctl config unset %[1]s and add it again with all its settings", listener)
	}
	return config.StoredAddress(text, needsFile), err
}

// hasOwnSettings reports whether the node in scope has a listener without any file: it is open already, or this change gives it a guard.
func (p *plan) hasOwnSettings(listener string) bool {
	for name := range p.Set {
		if k, _, _ := p.cfg.Table().Lookup(name); k.IsGuard() && strings.HasPrefix(name, listener+".") {
			return true
		}
	}
	return slices.ContainsFunc(p.states, func(n nodeState) bool { return !slices.Contains([]string{"", "off"}, n.settings[listener].Value) })
}

// definesListener reports whether a listener owes its existence or one of its guards to the node's file, environment or flags.
func (n nodeState) definesListener(table *config.Table, listener string) bool {
	isPredefined := table.Defaults().String(listener) != ""
	for name := range n.settings {
		if config.ListenerOf(name) != listener || (name == listener && isPredefined) {
			continue
		}
		if k, _, _ := table.Lookup(name); k.IsGuard() && n.hasInFile(name) {
			return true
		}
	}
	return false
}

// isAddressOfOneNode reports whether a setting binds an MQTT listener to a host that other machines do not have.
func isAddressOfOneNode(name, text string) bool {
	return name == config.ListenerOf(name) && !slices.Contains([]string{"", "localhost", "127.0.0.1", "::1"}, config.SpecificHost(text))
}

// dropRemovedListeners removes the other runtime values of each listener that loses its last address. They stay if any node
// might still open that listener, because they may be what protects it.
func (p *plan) dropRemovedListeners() {
	for _, listener := range p.Unset {
		if listener != config.ListenerOf(listener) || listener == "" || p.mayKeepAddress(listener) {
			continue
		}
		for scope, rows := range p.after {
			if p.Node == "" || scope == p.nodes[0].ID() {
				maps.DeleteFunc(rows.Values, func(name, _ string) bool { return config.ListenerOf(name) == listener })
			}
		}
	}
}

// mayKeepAddress reports whether a node in scope may have an address for a listener after its runtime address has been unset.
func (p *plan) mayKeepAddress(listener string) bool {
	hasOwnAddress := func(n nodeState) bool {
		if i := slices.IndexFunc(n.overrides, func(o config.Override) bool { return o.Key == listener }); i >= 0 {
			return n.overrides[i].FileValue != ""
		}
		return n.settings[listener].Value != ""
	}
	isStored := p.Set[listener] != "" || p.after[raftstore.Cluster].Values[listener] != "" || p.imported[listener] != ""
	return isStored || len(p.silent) > 0 || slices.ContainsFunc(p.states, hasOwnAddress)
}

// checkListenersUnchanged returns an error if another request has changed the same listeners, because no node has checked the combination.
func (p *plan) checkListenersUnchanged(v raftstore.View) error {
	listeners := p.listeners()
	ofListeners := func(values map[string]string) map[string]string {
		values = maps.Clone(values)
		maps.DeleteFunc(values, func(name, _ string) bool { return !listeners[config.ListenerOf(name)] })
		return values
	}
	for scope, rows := range v.Settings(conv.Map(p.nodes, admin.Node.ID)...) {
		if !maps.Equal(ofListeners(rows.Values), ofListeners(p.before[scope].Values)) {
			return admin.Refuse(admin.StaleVersion, "another request has changed the same listener: check its settings, and repeat the change")
		}
	}
	return nil
}
