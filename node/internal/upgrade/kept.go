package upgrade

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Release 0.11.0 and earlier ones ignored some settings, and skipped some checks. Where today's result would open the node or lock out
// its clients, a step states the earlier result as a setting.

// CredentialsFile, in the data directory, records the configured credentials. No earlier release has it, and a start writes it only after
// it has raised the format.
const CredentialsFile = "credentials.configured"

// predates012 reports whether a release before 0.12.0 was the last to serve the directory.
func (d Directory) predates012() bool {
	text, _ := d.read("format")
	format, _ := strconv.Atoi(text)
	isPresent := format >= formatOf012 || d.has(CredentialsFile) // a lost format file must not bring back the earlier behavior
	return !isPresent && d.hasMetadata() && (d.has("access-stamp") || d.predatesTranslation())
}

// DormantUsers returns the settings that keep the users which are stated today from loading their plugin.
func (d Directory) DormantUsers() map[string]string {
	settings := map[string]string{}
	for _, plugin := range config.UserPlugins() {
		if !d.Config.HasUsersThatLoad(plugin) || d.Config.ListsPlugin(plugin) || !d.predates012() {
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

// KeptSettings returns the other settings that the first start after an upgrade stores.
func (a Access) KeptSettings() map[string]string {
	settings := map[string]string{}
	if !a.predates012() || a.Config.HasOriginalDefaults() {
		return settings
	}
	values := a.Config.Values()
	for _, s := range steps {
		if s.keep == nil {
			continue
		}
		for _, v := range values {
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
