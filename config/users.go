package config

import (
	"net/url"
	"slices"
	"strings"
)

// UserImportKey names a file with users that a cluster imports once.
const UserImportKey = "mqtt.user_import_file"

// userKeys has the pattern of the keys that name the users of each plugin with stored passwords.
var userKeys = map[string]string{"auth_username": "auth.user.$N.username", "auth_clientid": "auth.client.$N.clientid"}

// UserPlugins returns the plugins whose users a configuration can state.
func UserPlugins() []string { return sortedKeys(userKeys) }

// DormantUsersKey returns the key with the stated users of a plugin that do not load it.
func DormantUsersKey(plugin string) string {
	prefix, _, _ := strings.Cut(userKeys[plugin], "$N")
	return prefix + "dormant"
}

// StatedUsers returns the users of a plugin that the file, the variables and the flags name.
func (c *Config) StatedUsers(plugin string) (names []string) {
	for _, e := range c.userEntries(plugin) {
		names = append(names, e.value.raw)
	}
	slices.Sort(names)
	return names
}

func (c *Config) userEntries(plugin string) (all []entry) {
	pattern, hasUsers := userKeys[plugin]
	if !hasUsers {
		return nil
	}
	for _, e := range c.base {
		if e.key.Name == pattern && e.value.raw != "" {
			all = append(all, e)
		}
	}
	return all
}

// HasUsersThatLoad reports whether stated users make a plugin active although plugins.loaded does not. EMQ's files have samples, so
// they do not count.
func (c *Config) HasUsersThatLoad(plugin string) bool {
	m := c.Mosquitto()
	hasFile := m != nil && m.HasPasswords || c.base[UserImportKey].value.raw != ""
	if hasFile && plugin == "auth_username" {
		return true
	}
	names := c.StatedUsers(plugin)
	if len(names) == 0 || c.HasOriginalDefaults() {
		return false
	}
	dormant := c.List(DormantUsersKey(plugin))
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(dormant, DormantName(name)) })
}

// DormantName returns a name as a list can hold it.
func DormantName(name string) string { return url.PathEscape(name) }
