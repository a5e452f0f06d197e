package upgrade

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.10.0 and earlier ones had open defaults. No step stores those, because that would keep their leaks. A refused connection loses
// nothing, so most changes only get advice. A denied MQTT 3 message is acknowledged and dropped, so that change prevents the start.

// ClosedStamp ends the checksum in the file access-stamp, which each start brings up to date. Releases with open defaults omit it.
const ClosedStamp = "/17"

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

// hadOpenDefaults reports whether there is evidence that such a release was the last to serve the directory, and whether the node has
// other defaults now.
func (a Access) hadOpenDefaults() bool {
	stamp, _ := a.read("access-stamp")
	checksum, _, isStamp := strings.Cut(stamp, " ")
	predatesStamp := a.hasMetadata() && !a.has("access-stamp") && a.predatesTranslation()
	isOfOpenRelease := predatesStamp || isStamp && strings.Contains(checksum, "/") && !strings.HasSuffix(checksum, ClosedStamp)
	return isOfOpenRelease && !a.Config.HasOriginalDefaults() && !a.Config.IsTiebreaker()
}

// Check returns an error if the upgrade could open the node, lock out its clients or lose their messages, and its operator has not chosen that.
// It names all choices at once, so that one further start is enough.
func (a Access) Check() (err error) {
	for _, s := range steps {
		if s.check != nil {
			err = errors.Join(err, s.check(a))
		}
	}
	return err
}

// ifDefaultsWereOpen limits a step to the directories of releases with open defaults.
func ifDefaultsWereOpen[R any](step func(Access) R) func(Access) R {
	return func(a Access) (result R) {
		if !a.hadOpenDefaults() {
			return result
		}
		return step(a)
	}
}

// ifBefore013 limits a step to the directories of 0.12.0 and earlier releases. A tiebreaker serves no clients, so it is not asked.
func ifBefore013[R any](step func(Access) R) func(Access) R {
	return func(a Access) (result R) {
		if !a.predates013() || a.Config.IsTiebreaker() {
			return result
		}
		return step(a)
	}
}

// Advice lists the clients that the node may refuse from now on, each with the setting that admits them.
func (a Access) Advice() (all []string) {
	for _, s := range steps {
		if s.advise != nil {
			all = append(all, s.advise(a)...)
		}
	}
	return all
}

func (a Access) isStated(key string) bool {
	origin, _ := a.Config.Origin(key)
	return origin != config.OriginDefault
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

// findNewlyConfining returns the plugins under which a client without rows loses its topics. Release 0.11.0 and earlier ones
// allowed such a client every topic that no rule denied.
func (a Access) findNewlyConfining() (plugins []string) {
	wasOpen := a.Config.IsAuto(config.NoMatchKey) && !a.Rules.HasAllowRule() && !a.Rules.DecidesEverything()
	if !a.predates012() || !wasOpen || a.Config.IsTiebreaker() {
		return nil
	}
	for _, plugin := range a.Plugins {
		if a.Config.ConfinesClientsWithoutRows(keyPrefix(plugin)) {
			plugins = append(plugins, plugin)
		}
	}
	return plugins
}

// keyPrefix returns the common prefix of the keys of an authentication plugin, such as auth.mysql.
func keyPrefix(plugin string) string { return strings.Replace(plugin, "_", ".", 1) }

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
