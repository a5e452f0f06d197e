package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Release 0.11.0 and earlier ones ignored some settings, and skipped some checks. Where today's result would open the node or lock out
// its clients, a step states the earlier result as a setting.
var before0_12 = []step{
	{precedes: v0_12, name: "ask about clients without rows", check: checkClientsWithoutRows},
	{precedes: v0_12, name: "keep refusing clients without a username", keep: keepRefusingWithoutUsername, needsOwnDefaults: true},
	{precedes: v0_12, name: "keep ignoring the names of servers", keep: keepIgnoringHostNames, needsOwnDefaults: true},
	{precedes: v0_12, name: "keep accepting any audience", keep: keepAcceptingAudiences, needsOwnDefaults: true},
	{precedes: v0_12, name: "advise on clients without rows", advise: adviseOnClientsWithoutRows},
}

func checkClientsWithoutRows(a Access) (err error) {
	for _, plugin := range a.findNewlyConfining() {
		if !a.isStated(keyPrefix(plugin) + ".acl_nomatch") {
			err = errors.Join(err, a.askAboutClientsWithoutRows(plugin))
		}
	}
	return err
}

func (a Access) askAboutClientsWithoutRows(plugin string) error {
	key := keyPrefix(plugin) + ".acl_nomatch"
	earlier := strings.Replace(a.Config.String(key), "auto", "per_client", 1) // the defaults of the plugins differ
	return fmt.Errorf("a client that has no access rules in the backend of %s may no longer use every topic, and MQTT 3 cannot "+
		"tell it that a message was denied. If each client has rules or is a superuser, start the node once with --set %[2]s=auto; "+
		"to keep the earlier behavior, add %[2]s = %[3]s to the configuration", plugin, key, earlier)
}

// findNewlyConfining returns the plugins under which a client without rows loses its topics. Release 0.11.0 and earlier ones
// allowed such a client every topic that no rule denied.
func (a Access) findNewlyConfining() (plugins []string) {
	wasOpen := a.Config.IsAuto(config.NoMatchKey) && !a.Rules.HasAllowRule() && !a.Rules.DecidesEverything()
	if !wasOpen {
		return nil
	}
	for _, plugin := range a.Plugins {
		if a.Config.ConfinesClientsWithoutRows(keyPrefix(plugin)) {
			plugins = append(plugins, plugin)
		}
	}
	return plugins
}

// adviseOnClientsWithoutRows concerns a stated auto. It may be the operator's choice, or a line that has meant per_client until now.
func adviseOnClientsWithoutRows(a Access) (all []string) {
	for _, plugin := range a.findNewlyConfining() {
		if key := keyPrefix(plugin) + ".acl_nomatch"; a.isStated(key) {
			all = append(all, fmt.Sprintf("with %s = auto, a client that has no access rules in the backend of %s may no longer use every topic: "+
				"to keep the earlier behavior, set %[1]s = per_client", key, plugin))
		}
	}
	return all
}

// DormantUsers returns the settings that keep the users which are stated today from loading their plugin.
func (d Directory) DormantUsers() map[string]string {
	settings := map[string]string{}
	for _, plugin := range config.UserPlugins() {
		if !d.Config.HasUsersThatLoad(plugin) || d.Config.ListsPlugin(plugin) || !d.predates(v0_12) {
			continue
		}
		var names []string
		for _, name := range d.Config.StatedUsers(plugin) {
			names = append(names, config.DormantName(name))
		}
		settings[config.DormantUsersKey(plugin)] = strings.Join(names, ",")
	}
	return settings
}

// keepRefusingWithoutUsername concerns a node that admits anonymous clients, and whose plugins refused those without a username.
func keepRefusingWithoutUsername(cfg *config.Config, key string) string {
	isOpen := func(zone string) bool { return cfg.Zone(zone).Anonymous == config.AllAnonymous }
	if strings.HasSuffix(key, ".anonymous") && slices.ContainsFunc(cfg.Zones(), isOpen) {
		return "refuse"
	}
	return ""
}

// keepIgnoringHostNames concerns the plugins whose cacertfile turned off the check of their server's name.
func keepIgnoringHostNames(cfg *config.Config, key string) string {
	prefix, isVerify := strings.CutSuffix(key, ".verify")
	if isVerify && cfg.String(key) == "" && cfg.Has(prefix+".cacertfile") && cfg.String(prefix+".cacertfile") != "" {
		return "verify_ca"
	}
	return ""
}

// keepAcceptingAudiences concerns tokens that are verified with a public key from a file.
func keepAcceptingAudiences(cfg *config.Config, key string) string {
	if key == "auth.jwt.audience" && cfg.String("auth.jwt.pubkey") != "" && cfg.String("auth.jwt.jwks") == "" {
		return "*"
	}
	return ""
}
