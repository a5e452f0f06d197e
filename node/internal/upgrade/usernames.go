package upgrade

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// checkUnverifiedUsernames asks for a choice if a client may have had rights through a username that its login does not verify.
func checkUnverifiedUsernames(a Access) error {
	logins, grants := a.findUnverifiedLogins(), a.findGrantsByUsername()
	if len(logins) == 0 || len(grants) == 0 {
		return nil
	}
	return fmt.Errorf("a username now gives rights only if the login has verified it, and MQTT 3 cannot tell a client that a message was denied. "+
		"A login by %s may work with any username, and rights by username can come from %s. "+
		"If the logins of your clients verify their usernames, or they need no such rights, start the node once with --set %[3]s=off, "+
		"which drops the queued messages of a client that does need them; "+
		"to trust every username as before, add %[3]s = on to the configuration, and keep it there",
		strings.Join(logins, " or "), strings.Join(grants, ", "), config.TrustUsernamesKey)
}

// loginKeys has the end of the key without whose value a plugin admits nobody.
var loginKeys = map[string]string{
	"auth_mysql": ".auth_query", "auth_pgsql": ".auth_query", "auth_mongo": ".auth_query.selector", "auth_redis": ".auth_cmd", "auth_http": ".auth_req",
}

// findUnverifiedLogins names the plugins that may admit a client with any username, unless the operator has chosen what follows from that.
func (a Access) findUnverifiedLogins() (plugins []string) {
	needsLogin := func(l config.Listener) bool { return a.Config.Zone(l.Zone).Anonymous != config.AllAnonymous }
	if a.isStated(config.TrustUsernamesKey) || !slices.ContainsFunc(a.Config.Listeners(), needsLogin) {
		return nil
	}
	for _, plugin := range a.Plugins {
		var isUnverified bool
		switch prefix := strings.Replace(plugin, "_", ".", 1); plugin {
		case "auth_clientid":
			isUnverified = true
		case "auth_jwt":
			isUnverified = !a.Config.Bool("auth.jwt.verify_claims") || !a.usesUsername("auth.jwt.verify_claims.")
		case "auth_mysql", "auth_pgsql", "auth_mongo", "auth_redis", "auth_http":
			isUnverified = a.Config.String(prefix+loginKeys[plugin]) != "" && !a.usesUsername(prefix+".auth_")
		case "auth_ldap": // without these keys, it finds the entry by username
			isCustom := a.Config.String("auth.ldap.filter") != "" || a.Config.String("auth.ldap.auth_dn") != ""
			isUnverified = isCustom && !a.usesUsername("auth.ldap.filter") && !a.usesUsername("auth.ldap.auth_dn")
		}
		if isUnverified {
			plugins = append(plugins, plugin)
		}
	}
	return plugins
}

// findGrantsByUsername names what gives, or may give, rights by username.
func (a Access) findGrantsByUsername() (sources []string) {
	add := func(grants bool, name string) {
		if grants {
			sources = append(sources, name)
		}
	}
	add(a.Rules.NeedsVerifiedUsername(), "the common access rules")
	add(a.HasAllowList && a.Config.Bool("mqtt.user_acl"), "the users' lists")
	add(a.Config.Bool("module.subscription") && a.usesUsername("module.subscription."), "automatic subscriptions")
	add(slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool {
		return strings.HasSuffix(v.Key, ".mountpoint") && hasUsername(v.Text)
	}), "a mountpoint")
	for _, plugin := range a.Plugins {
		add(plugin != "auth_username" && plugin != "auth_clientid", "the plugin "+plugin) // only its server or its tokens know the rules
	}
	return sources
}

// usesUsername reports whether the value of a key with the given prefix has a placeholder for the username.
func (a Access) usesUsername(prefix string) bool {
	return slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool { return strings.HasPrefix(v.Key, prefix) && hasUsername(v.Text) })
}

func hasUsername(text string) bool {
	return strings.Contains(text, "%u") || strings.Contains(text, "${username}")
}
