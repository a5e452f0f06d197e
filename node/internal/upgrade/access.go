package upgrade

import (
	"errors"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Access is what decides about the clients of a node.
type Access struct {
	Directory               // its Config includes the runtime changes
	Rules        *acl.Rules // the operator's common rules; nil for the built-in ones
	HasAllowList bool       // the list of some user has an allow rule
	Plugins      []string   // the authentication plugins that run
	RunsScripts  bool       // the plugin lua_hook runs
	// Stored is the node's metadata. In a check of the configuration, it has only the tables of a [raftstore.Excerpt].
	Stored raftstore.View
}

// Check returns an error if the upgrade could open the node, lock out its clients or lose their messages, and its operator has not chosen that.
// It names all choices at once, so that one further start is enough.
func (a Access) Check() (err error) {
	for _, s := range a.findDueSteps() {
		if s.check != nil && !a.Config.IsTiebreaker() {
			err = errors.Join(err, s.check(a))
		}
	}
	return err
}

// Advice lists the clients that the node may refuse from now on, each with the setting that admits them.
func (a Access) Advice() (all []string) {
	for _, s := range a.findDueSteps() {
		if s.advise != nil && !a.Config.IsTiebreaker() {
			all = append(all, s.advise(a)...)
		}
	}
	return all
}

// KeptSettings returns the settings that the first start after an upgrade stores, except for [Directory.DormantUsers].
func (a Access) KeptSettings() map[string]string {
	settings := map[string]string{}
	for _, s := range a.findDueSteps() {
		if s.keep == nil {
			continue
		}
		for _, v := range a.Config.Values() {
			isUnstated := v.Origin == config.OriginDefault && slices.Contains(a.Plugins, v.Row.Plugin)
			if !isUnstated {
				continue
			}
			if value := s.keep(a.Config, v.Key); value != "" {
				settings[v.Key] = value
			}
		}
	}
	return settings
}

// leavesTopicsOpen reports whether a client without rules of its own may use the topics that no rule matches, because of auto.
func (a Access) leavesTopicsOpen() bool {
	hasCommonList := a.Config.Bool("mqtt.user_acl") && a.Stored.AccessList(raftstore.AllClients).Confines()
	return a.Config.IsAuto(config.NoMatchKey) && !a.Rules.HasAllowRule() && !a.Rules.DecidesEverything() && !hasCommonList
}

func (a Access) isStated(key string) bool {
	origin, _ := a.Config.Origin(key)
	return origin != config.OriginDefault
}

// isOff reports whether a listener has no address. Some listeners of gateways have their address in another key, and count as on.
func (a Access) isOff(listener string) bool {
	return a.Config.Has(listener) && slices.Contains([]string{"", "off"}, a.Config.Text(listener))
}

// keyPrefix returns the common prefix of the keys of an authentication plugin, such as auth.mysql.
func keyPrefix(plugin string) string { return strings.Replace(plugin, "_", ".", 1) }

func variableOf(key string) string {
	return config.EnvPrefix + strings.ToUpper(strings.ReplaceAll(key, ".", "__"))
}
