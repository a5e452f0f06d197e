package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/certname"
	"github.com/lacewing-mqtt/lacewing/node/internal/datadir"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.12.0 and earlier ones granted access in some unclear cases, and read a mosquitto.conf differently from mosquitto. A fleet may
// depend on that, so each case needs a choice.
var before0_13 = []step{
	{precedes: v0_13, name: "ask for subjects in their present spelling", check: checkEarlierSubjects},
	{precedes: v0_13, name: "ask about the subjects of a mosquitto.conf", check: checkMosquittoSubjects},
	{precedes: v0_13, name: "ask about the options of a mosquitto.conf", check: checkReassignedOptions},
	{precedes: v0_13, name: "ask about the listeners of a mosquitto.conf", check: checkNarrowedListeners},
	{precedes: v0_13, name: "ask about the answers of an HTTP service", check: checkHTTPAnswers},
	{precedes: v0_13, name: "ask about void demands for certificates", check: checkClientCerts},
	{precedes: v0_13, name: "ask about default queries for rules", check: checkDefaultRulesQueries},
	{precedes: v0_13, name: "ask about new users beside lists", check: checkNewUsers, needsOwnDefaults: true},
	{precedes: v0_13, name: "ask about sample queries that would return", check: checkReturningSamples},
	{precedes: v0_13, name: "ask about the usernames of anonymous clients", check: checkAnonymousUsernames},
	{precedes: v0_13, name: "ask about the zone internal", check: checkInternalZone},
	{precedes: v0_13, name: "ask about the sample secret of tokens", check: checkSampleSecret},
	{precedes: v0_13, name: "ask about the default admin password", check: checkDefaultPassword},
	{precedes: v0_13, name: "ask what a script's failure does", check: checkScripts},
	{precedes: v0_13, name: "advise on subjects in the earlier spelling", advise: adviseOnEarlierSubjects},
	{precedes: v0_13, name: "advise on the queues of bridges", advise: adviseOnBridgeQueues},
}

// Release 0.12.0 renamed the clients whose username is a subject with an attribute such as a mail address, and translated mosquitto's
// use_subject_as_username to names that are not mosquitto's. A deny rule for a former name no longer applies, so both need a choice.

const certNameKey = ".peer_cert_as_username"

// maxListedNames limits the length of a question about a whole fleet.
const maxListedNames = 1000

// checkEarlierSubjects prevents the start while a rule or a list has a subject only in the spelling of 0.11.0.
func checkEarlierSubjects(a Access) error {
	if !a.usesDN() {
		return nil
	}
	var missing []string
	names, _ := a.Rules.Names()
	slices.Sort(names)
	for _, name := range slices.Compact(slices.Clone(names)) {
		present := certname.FromEarlier(name)
		if _, exists := slices.BinarySearch(names, present); !exists {
			missing = append(missing, fmt.Sprintf("the common access rules have %q: add the same rules for %q", name, present))
		}
	}
	if a.Config.Bool("mqtt.user_acl") {
		a.Stored.EachAccessList(0, func(l *raftstore.AccessList) bool {
			if present := certname.FromEarlier(l.Username); present != l.Username && a.Stored.AccessList(present) == nil {
				missing = append(missing, fmt.Sprintf("the user %q has a list: add the same list for %q", l.Username, present))
			}
			return true
		})
	}
	if len(missing) == 0 {
		return nil
	}
	if more := len(missing) - maxListedNames; more > 0 {
		missing = append(missing[:maxListedNames], fmt.Sprintf("and %d more", more))
	}
	return errors.New("since 0.12.0, the subject of a certificate has text in place of =# and hexadecimal digits, so some access rules no longer " +
		"apply to their clients. Add the present names, or delete the rules that you no longer need. " +
		"To change stored rules and lists, use the earlier release, which still runs:\n  " + strings.Join(missing, "\n  "))
}

// usesDN reports whether a subject in the spelling of dn becomes a username or an attribute, or has done so until now.
func (a Access) usesDN() bool {
	return len(a.findRenamingListeners()) > 0 || a.hasDNUsernames() || slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool {
		return strings.HasSuffix(v.Key, ".client_attrs") && strings.Contains(v.Text, "dn")
	})
}

// hasDNUsernames covers the listeners of gateways too.
func (a Access) hasDNUsernames() bool {
	return slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool { return strings.HasSuffix(v.Key, certNameKey) && v.Text == "dn" })
}

// findRenamingListeners returns the listeners that have rfc2253 only from the translation of a mosquitto.conf, which used to give dn.
func (a Access) findRenamingListeners() []config.Listener {
	return slices.DeleteFunc(slices.Clone(a.Config.Listeners()), func(l config.Listener) bool {
		origin, _ := a.Config.Origin(l.Key() + certNameKey)
		isTranslated := a.Config.Mosquitto() != nil && origin == config.OriginFile
		return l.PeerCertAsUsername != "rfc2253" || !isTranslated
	})
}

// checkMosquittoSubjects names variables, because a mosquitto.conf cannot have keys.
func checkMosquittoSubjects(a Access) (err error) {
	for _, l := range a.findRenamingListeners() {
		sessions := "and keep their sessions if you also set " + variableOf("zone."+l.Zone+".session_user_mismatch") + "=recheck until each has connected"
		if a.Config.Bool("zone." + l.Zone + ".use_username_as_clientid") {
			sessions = "and cannot keep their sessions, because use_username_as_clientid changes their client IDs too"
		}
		err = errors.Join(err, fmt.Errorf("use_subject_as_username now gives the clients of %s the usernames that mosquitto gives them, "+
			"such as emailAddress=ops@example.com,CN=pump in place of CN=pump,1.2.840.113549.1.9.1=ops@example.com. "+
			"To keep today's usernames, set the variable %[2]s=dn, and keep it set. To change to mosquitto's, give each device its access rules "+
			"under both names until it has connected, and start the node once with %[2]s=rfc2253. The renamed devices stay subject to their bans, %[3]s",
			l.Key(), variableOf(l.Key()+certNameKey), sessions))
	}
	return err
}

// reassignedLoss is the word of compat.accept_losses that answers checkReassignedOptions.
const reassignedLoss = "listener_options"

// checkReassignedOptions prevents the start if release 0.12.0 gave an option of a mosquitto.conf to another listener than mosquitto does.
func checkReassignedOptions(a Access) error {
	m := a.Config.Mosquitto()
	if m == nil || len(m.Reassigned) == 0 || slices.Contains(a.Config.List(config.AcceptLossesKey), reassignedLoss) {
		return nil
	}
	return fmt.Errorf("the options at %s now apply to the default listener, as in mosquitto, so another listener can lose them and a new port can open. "+
		"Move each below the line of its listener, in the same file. If they are meant for the default listener, add %s to LACEWING_COMPAT__ACCEPT_LOSSES",
		strings.Join(m.Reassigned, ", "), reassignedLoss)
}

// checkNarrowedListeners prevents the start if a listener of a mosquitto.conf now refuses a whole kind of client that release 0.12.0 served,
// or opens another address.
func checkNarrowedListeners(a Access) (err error) {
	if a.Config.Mosquitto() == nil {
		return nil
	}
	translated := a.Config.TranslatedValues()
	isTranslated := func(key string) bool {
		return slices.ContainsFunc(translated, func(v config.Value) bool { return v.Key == key })
	}
	ask := func(key, clients string) {
		if isTranslated(key) {
			err = errors.Join(err, fmt.Errorf("the listener now refuses %s, as mosquitto does. Set %s=on to confirm that, or off to keep serving them", clients, variableOf(key)))
		}
	}
	for _, l := range a.Config.Listeners() {
		if l.IPv6Only {
			ask(l.Key()+".ipv6_only", "IPv4 clients on "+l.Address)
		}
		if l.RequireUsername && !l.PeerCertLogin && a.Config.Zone(l.Zone).Anonymous == config.AllAnonymous {
			ask(l.Key()+".require_username", "clients without a username on "+l.Address)
		}
		if slices.Contains(a.Config.Mosquitto().FurtherAddresses, l.Key()) && isTranslated(l.Key()) {
			err = errors.Join(err, fmt.Errorf("a listener with a host name now also serves %[1]s, as in mosquitto. Set %[2]s=%[1]s to confirm that, or off to keep it closed",
				l.Address, variableOf(l.Key())))
		}
	}
	for _, zone := range a.Config.Zones() {
		if key := "zone." + zone + ".max_keepalive"; isTranslated(key) && a.Config.Int(key) > 0 {
			err = errors.Join(err, fmt.Errorf("max_keepalive now refuses MQTT 3 clients with a longer keep-alive or with none, as in mosquitto. "+
				"Set %s=%d to confirm that, or 0 to keep serving them", variableOf(key), a.Config.Int(key)))
		}
	}
	return err
}

// checkHTTPAnswers concerns every service whose responses were read as with answer = status, because only its operator knows them.
func checkHTTPAnswers(a Access) error {
	const key = "auth.http.auth_req.answer"
	if !slices.Contains(a.Plugins, "auth_http") || a.isStated(key) || a.Config.String(key) != "auto" || a.Config.String("auth.http.format") == "emqx5" {
		return nil
	}
	usesDefault := func(request string) bool {
		return a.Config.String("auth.http."+request) != "" && !a.isStated("auth.http."+request+".answer")
	}
	if !slices.ContainsFunc([]string{"auth_req", "super_req", "acl_req"}, usesDefault) {
		return nil
	}
	return fmt.Errorf(`auth_http now grants access only for a clear yes: a 200 with an empty body, with ok, true or allow as its body or its "result", `+
		`or with only the documented fields of a login. A body such as {"code":0} is now a failure. `+
		"If the superuser request also allows a made-up client, no client is a superuser. "+
		"If your service answers with a clear yes, start the node once with --set %[1]s=auto; "+
		"to keep accepting any response with status 200, add %[1]s = status to the configuration", key)
}

// checkClientCerts repeats an error of the listeners at a time when the earlier release can still run.
func checkClientCerts(a Access) (err error) {
	for _, v := range a.Config.Values() {
		listener, isDemand := strings.CutSuffix(v.Key, ".fail_if_no_peer_cert")
		if !isDemand || strings.HasPrefix(listener, "auth.") || a.isOff(listener) {
			continue
		}
		fault := a.Config.CheckClientCerts(listener)
		if fault == nil {
			continue
		}
		for _, key := range []string{v.Key, listener + ".verify"} {
			if origin, _ := a.Config.Origin(key); origin >= config.OriginCluster {
				fault = fmt.Errorf("%w; %s was set at runtime, so change it with \"lacewing ctl config\" in the earlier release", fault, key)
			}
		}
		err = errors.Join(err, fmt.Errorf("a demand for client certificates must now be complete: %w", fault))
	}
	return err
}

// checkDefaultRulesQueries concerns the backends that 0.12.0 asked for rules without confining a client that has none. checkClientsWithoutRows
// covers the releases before it.
func checkDefaultRulesQueries(a Access) (err error) {
	wasOpen := a.Config.IsAuto(config.NoMatchKey) && !a.Rules.HasAllowRule() && !a.Rules.DecidesEverything()
	if !wasOpen || a.predates(v0_12) {
		return nil
	}
	for _, plugin := range a.Plugins {
		prefix := keyPrefix(plugin)
		if a.Config.ConfinesClientsWithoutRows(prefix) && !a.Config.StatesRulesQuery(prefix) && !a.isStated(prefix+".acl_nomatch") {
			err = errors.Join(err, a.askAboutClientsWithoutRows(plugin))
		}
	}
	return err
}

// checkNewUsers concerns a node whose lists confine some users, and whose scripts add others without a list. checkUnmatchedTopics covers the
// releases before 0.11.0.
func checkNewUsers(a Access) error {
	if !a.HasAllowList || !a.Config.Bool("mqtt.user_acl") || a.isStated(config.NoMatchKey) || !a.leavesTopicsOpen() || a.predates(v0_11) {
		return nil
	}
	return fmt.Errorf("lists confine some users, so each user that you add from now on starts confined too. It may use no topic until a rule allows one, "+
		"and MQTT 3 cannot tell it that a message was denied. Existing users are unchanged. Have your scripts give each new user a list or a group, or run "+
		"\"lacewing ctl acl user delete --unconfine USERNAME\" for it. Then start the node once with --set %s=auto", config.NoMatchKey)
}

// checkReturningSamples concerns a plugin whose sample queries were off only because of a key that now leaves them on. The sample for
// superusers would grant rights.
func checkReturningSamples(a Access) (err error) {
	for _, plugin := range a.Plugins {
		keepers := slices.DeleteFunc(a.Config.SampleKeepers(plugin), a.mayBeNewAnswer)
		var samples []string
		for _, v := range a.Config.Values() {
			if v.Row.Plugin == plugin && v.Row.IsSample() && v.Origin == config.OriginDefault && v.Text != "" {
				samples = append(samples, v.Key+" = "+v.Text)
			}
		}
		if len(keepers) > 0 && len(samples) > 0 {
			err = errors.Join(err, fmt.Errorf("%s alone no longer turns off the sample queries of %s, so these defaults would apply: %s. "+
				"To keep them all off, give one of these queries an empty value in the configuration", keepers[0].Key, plugin, strings.Join(samples, "; ")))
		}
	}
	return err
}

// mayBeNewAnswer reports whether the operator may have added v since the earlier release last ran, to answer another question.
func (a Access) mayBeNewAnswer(v config.Value) bool {
	for _, file := range []string{datadir.RestrictionsFile, datadir.VariableRestrictionsFile} {
		var recorded config.Restrictions
		if text, _ := a.read(file); json.Unmarshal([]byte(text), &recorded) == nil && recorded.Values[v.Key] != "" {
			return false
		}
	}
	return slices.Contains([]string{"auto", "per_client", "status", v.Row.Default}, v.Text)
}

// checkAnonymousUsernames concerns devices that have no password, and get their rights from the username that they send.
func checkAnonymousUsernames(a Access) error {
	isOpen := func(l config.Listener) bool {
		return a.Config.Zone(l.Zone).Anonymous == config.AllAnonymous && a.Config.Bool("zone."+l.Zone+".enable_authn")
	}
	isChosen := a.isStated(config.TrustUsernamesKey) || a.Config.Bool(config.TrustUsernamesKey)
	grants := a.findGrantsByUsername()
	if isChosen || len(a.Plugins) == 0 || len(grants) == 0 || !slices.ContainsFunc(a.Config.Listeners(), isOpen) {
		return nil
	}
	return fmt.Errorf("beside a login plugin, the username of an anonymous client no longer gives rights, and MQTT 3 cannot tell a client that a "+
		"message was denied. Rights by username can come from %s. If your anonymous clients need none, start the node once with --set %[2]s=off; "+
		"to trust every username as before, add %[2]s = on to the configuration", strings.Join(grants, ", "), config.TrustUsernamesKey)
}

// checkInternalZone concerns the programs on port 11883, which have bypassed all rules and have needed no tenant.
func checkInternalZone(a Access) error {
	const key = "zone.internal.enable_acl"
	if a.isStated(key) || !a.Config.Bool(key) || !a.usesInternalZone() || !a.hasRules() && len(a.Stored.Tenants()) == 0 && !a.Config.Bool("tenants.required") {
		return nil
	}
	return fmt.Errorf("the zone internal, which serves port 11883, now checks the access rules and tenants like every other zone, and MQTT 3 cannot "+
		"tell a client that a message was denied. If its clients are superusers or have rules, or nothing uses it, start the node once with --set %[1]s=on; "+
		"to let them bypass all rules as before, add %[1]s = off to the configuration", key)
}

// usesInternalZone covers tenants and the listeners of gateways too.
func (a Access) usesInternalZone() bool {
	const zone = "internal"
	return slices.ContainsFunc(a.Config.Listeners(), func(l config.Listener) bool { return l.Zone == zone }) ||
		slices.ContainsFunc(a.Stored.Tenants(), func(t raftstore.Tenant) bool { return t.Zone == zone }) ||
		slices.ContainsFunc(a.Config.Values(), func(v config.Value) bool {
			return v.Row.Plugin != "" && strings.HasSuffix(v.Key, ".zone") && v.Text == zone
		})
}

// hasRules reports whether more than the built-in rules may deny a topic. Only the servers and tokens of most plugins know their rules.
func (a Access) hasRules() bool {
	hasList := false
	a.Stored.EachAccessList(0, func(*raftstore.AccessList) bool {
		hasList = true
		return false
	})
	return a.Rules != nil || hasList && a.Config.Bool("mqtt.user_acl") || a.Config.String(config.NoMatchKey) == "deny" ||
		slices.ContainsFunc(a.Plugins, func(plugin string) bool { return !slices.Contains(config.UserPlugins(), plugin) })
}

func checkSampleSecret(a Access) error {
	const key = "auth.jwt.secret"
	hasKey := a.isStated(key) || a.Config.String("auth.jwt.pubkey") != "" || a.Config.String("auth.jwt.jwks") != ""
	if hasKey || !slices.Contains(a.Plugins, "auth_jwt") {
		return nil
	}
	return fmt.Errorf("auth_jwt has no key, and no longer accepts the tokens of local clients that are signed with EMQ's sample secret. "+
		"Set %[1]s to the secret of your tokens, or to accept no token, start the node once with --set %[1]s=", key)
}

// checkDefaultPassword concerns the console users and local scripts of a node whose password would have ended with its first login.
func checkDefaultPassword(a Access) error {
	listeners := []string{"dashboard.listener.http", "dashboard.listener.https", "management.listener.http", "management.listener.https"}
	isServed := slices.ContainsFunc(listeners, func(l string) bool { return !a.isOff(l) })
	u, exists := a.Stored.User(a.Config.String("dashboard.default_user.login"))
	if len(a.Plugins) == 0 || !a.Config.EndsDefaultPassword() || !isServed || !exists || !u.Check(raftstore.DefaultPassword) {
		return nil
	}
	return fmt.Errorf("the node has logins, but the admin user %[1]q still has the default password, with which any account or forwarder on this machine "+
		"controls it. Set another one with \"lacewing ctl admins passwd %[1]s\" in the earlier release, or in %[2]s; "+
		"to keep the default, add %[2]s = public to the configuration", u.Name, config.AdminPasswordKey)
}

// checkScripts concerns lua_hook.on_error, whose default was continue. Without an answer, the node would start and serve no client.
func checkScripts(a Access) error {
	if !a.RunsScripts {
		return nil
	}
	if err := luahook.CheckChoice(a.Config); err != nil {
		return fmt.Errorf("%w. To keep the earlier behavior, add lua_hook.on_error = continue to the configuration", err)
	}
	return nil
}

// adviseOnEarlierSubjects concerns the uses of the earlier spelling that cannot be converted.
func adviseOnEarlierSubjects(a Access) (all []string) {
	if !a.usesDN() {
		return nil
	}
	_, expressions := a.Rules.Names()
	for _, e := range expressions {
		if strings.Contains(e, "=#") {
			all = append(all, fmt.Sprintf("since 0.12.0, the subject of a certificate has text in place of =# and hexadecimal digits: "+
				"check that the expression %q in the access rules matches that text", e))
		}
	}
	if a.predates(v0_12) {
		all = append(all, "a client whose certificate has a subject with a mail address, DC, UID or a similar attribute gets another username, "+
			"with text in place of =# and hexadecimal digits: rename it in your users and backends, and let it keep its session "+
			"by setting zone.NAME.session_user_mismatch = recheck until it has connected")
	}
	return all
}

// adviseOnBridgeQueues names the bridges of a mosquitto.conf that release 0.12.0 let queue everything. Their file asks for the drops, so
// they need no choice.
func adviseOnBridgeQueues(a Access) (all []string) {
	if a.Config.Mosquitto() == nil {
		return nil
	}
	for _, name := range a.Config.Instances("bridge.$name.address") {
		if len(a.Config.List("bridge."+name+".forwards")) == 0 { // it only receives, so it has no queue
			continue
		}
		var drops, remedies []string
		add := func(key, applies, drop, remedy string) {
			key = "bridge." + name + "." + key
			origin, _ := a.Config.Origin(key)
			if origin == config.OriginFile && (applies == "" || a.Config.Text(key) == applies) {
				drops, remedies = append(drops, drop), append(remedies, variableOf(key)+"="+remedy)
			}
		}
		add("drop_offline", "all", "all messages while it is disconnected", "off")
		add("drop_offline", "qos0", "QoS 0 messages, and those of topic lines with QoS 0, while it is disconnected", "off")
		add("queue.max_len", "", "the messages beyond max_queued_messages", "0")
		add("queue.max_total_size", "", "the messages beyond max_queued_bytes", "auto")
		if len(drops) > 0 {
			all = append(all, fmt.Sprintf("bridge %s now follows its mosquitto.conf, and drops %s. Its present queue is still sent. To queue as before, set %s",
				name, strings.Join(drops, ", and "), strings.Join(remedies, " and ")))
		}
		if origin, _ := a.Config.Origin("bridge." + name + ".forward_qos.1"); origin == config.OriginFile { // its topic lines differ in their QoS
			all = append(all, fmt.Sprintf("bridge %s now forwards each message, also from its present queue, with at most the QoS of its topic line. "+
				"A line without a QoS has QoS 0. To keep a higher one, add it to the line", name))
		}
	}
	return all
}
