package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Release 0.12.0 and earlier ones granted access in some unclear cases. A fleet may depend on that, so each case needs a choice.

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
		"to take every other 200 for a yes as before, add %[1]s = status to the configuration", key)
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

// isOff reports whether a listener has no address. Some listeners of gateways have their address in another key, and count as on.
func (a Access) isOff(listener string) bool {
	return a.Config.Has(listener) && slices.Contains([]string{"", "off"}, a.Config.Text(listener))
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

// checkDefaultRulesQueries concerns the backends that 0.12.0 asked for rules without confining a client that has none. checkClientsWithoutRows
// covers the releases before it.
func checkDefaultRulesQueries(a Access) (err error) {
	wasOpen := a.Config.IsAuto(config.NoMatchKey) && !a.Rules.HasAllowRule() && !a.Rules.DecidesEverything()
	if !wasOpen || a.predates012() {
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
	for _, file := range []string{"restrictions", "restrictions.variables"} {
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
