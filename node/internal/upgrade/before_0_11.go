package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
)

// Release 0.10.0 and earlier ones had open defaults. No step stores those, because that would keep their leaks. A refused connection loses
// nothing, so most changes only get advice. A denied MQTT 3 message is acknowledged and dropped, so that change prevents the start.
var before0_11 = []step{
	{precedes: v0_11, name: "ask about topics that no rule matches", check: checkUnmatchedTopics, needsOwnDefaults: true},
	{precedes: v0_11, name: "ask about unverified usernames", check: checkUnverifiedUsernames, needsOwnDefaults: true},
	{precedes: v0_11, name: "advise on anonymous clients", advise: adviseOnAnonymousClients, needsOwnDefaults: true},
	{precedes: v0_11, name: "advise on sessions", advise: adviseOnSessions, needsOwnDefaults: true},
	{precedes: v0_11, name: "advise on login servers", advise: adviseOnLoginServers, needsOwnDefaults: true},
}

func checkUnmatchedTopics(a Access) error {
	const allow = "to allow them as before, add " + config.NoMatchKey + " = allow to the configuration, and keep it there"
	if a.Rules == nil && a.Config.String(config.NoMatchKey) == "deny" {
		return errors.New(config.NoMatchKey + " = deny had no effect without access rules, and would now deny every topic that no plugin or user's list allows. " +
			"To deny them, write an ACL file that ends with {deny, all}.; " + allow)
	}
	if sources := a.findAllowRules(); len(sources) > 0 && !a.isStated(config.NoMatchKey) && !a.Rules.DecidesEverything() {
		return fmt.Errorf("a client that has allow rules may now use only the topics that they grant, and MQTT 3 cannot tell it that a message was denied. "+
			"Messages that are queued for other topics are not delivered. "+
			"Allow rules can come from %s. If they grant all topics that your clients use, start the node once with --set %s=auto; %s",
			strings.Join(sources, ", "), config.NoMatchKey, allow)
	}
	return nil
}

// findAllowRules names the sources that have, or may have, an allow rule which has restricted nothing so far.
func (a Access) findAllowRules() (sources []string) {
	if a.Rules.HasAllowRule() {
		sources = append(sources, "the common access rules")
	}
	if a.HasAllowList && a.Config.Bool("mqtt.user_acl") {
		sources = append(sources, "the users' lists")
	}
	for _, plugin := range a.Plugins {
		var mayAllow bool
		switch prefix := keyPrefix(plugin); plugin {
		case "auth_mysql", "auth_pgsql":
			mayAllow = a.Config.String(prefix+".acl_query") != "" && !a.isStated(prefix+".acl_nomatch")
		case "auth_ldap":
			mayAllow = a.Config.String(prefix+".auth_dn") == "" && !a.isStated(prefix+".acl_nomatch")
		case "auth_jwt", "auth_http": // the rules come with each login
			mayAllow = true
		}
		if mayAllow {
			sources = append(sources, "the plugin "+plugin)
		}
	}
	return sources
}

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

func adviseOnAnonymousClients(a Access) (all []string) {
	for _, l := range a.Config.Listeners() {
		key := "zone." + l.Zone + ".allow_anonymous"
		isLocalWithoutLogins := len(a.Plugins) == 0 && !config.IsWider(l.Address, "127.0.0.1:1")
		isNewlyClosed := l.Zone == "internal" && !a.Config.IsSet(key) && a.Config.Text(key) == "false" // this zone had its own default, true
		if !isNewlyClosed && (!a.Config.IsAuto(key) || isLocalWithoutLogins) {
			continue
		}
		if l.Zone == "external" {
			key = config.AnonymousKey
		}
		advice := "clients without a valid login may be refused in the zone " + l.Zone + ": add their users, or set " + key + " = true"
		if l.TLS != nil && l.TLS.CAFile != "" && len(a.Plugins) > 0 && !l.PeerCertLogin {
			advice = "clients that have only a certificate are refused: set " + l.Key() + ".peer_cert_login = on"
		}
		if !slices.Contains(all, advice) {
			all = append(all, advice)
		}
	}
	return all
}

func adviseOnSessions(a Access) (all []string) {
	for _, zone := range a.Config.Zones() {
		if key := "zone." + zone + ".session_user_mismatch"; len(a.Plugins) > 0 && !a.isStated(key) {
			all = append(all, "a client ID can no longer pass to another user while its session exists: if yours do, set "+key+" = recheck")
		}
	}
	return all
}

func adviseOnLoginServers(a Access) (all []string) {
	usesTLS, statesCheck := map[string]bool{}, map[string]bool{}
	for _, v := range a.Config.Values() {
		switch last := v.Key[strings.LastIndexByte(v.Key, '.')+1:]; {
		case strings.HasPrefix(v.Text, "https://"), strings.HasPrefix(v.Text, "ldaps://"), (last == "ssl" || last == "starttls") && v.Text == "true":
			usesTLS[v.Row.Plugin] = true
		case (last == "cacertfile" || last == "verify") && v.Text != "":
			statesCheck[v.Row.Plugin] = true
		}
	}
	for _, plugin := range a.Plugins {
		if usesTLS[plugin] && !statesCheck[plugin] && plugin != "auth_jwt" { // that plugin has always verified its server
			all = append(all, "the plugin "+plugin+" verifies its server with the system's CAs: for another CA, set the plugin's cacertfile")
		}
	}
	return all
}
