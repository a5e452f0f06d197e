package backend

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// Nomatch is a plugin's policy for a topic that none of a client's access rules matches.
type Nomatch struct {
	Policy      string // the value of its key
	confinesAll bool   // see config.Config.ConfinesClientsWithoutRows
}

// ReadNomatch returns the policy of the plugin whose keys begin with prefix, such as "auth.mysql".
func ReadNomatch(cfg *config.Config, prefix string) Nomatch {
	return Nomatch{cfg.String(prefix + ".acl_nomatch"), cfg.ConfinesClientsWithoutRows(prefix)}
}

// These policies are ignore, except that an allow rule among a client's rules confines it; see [engine.AllowList]. Only autoNomatch
// can also confine the other clients.
const autoNomatch, perClientNomatch = "auto", "per_client"

// NomatchKey returns the key that sets the policy. name is the whole key, such as "auth.mysql.acl_nomatch", and original
// is its default in EMQ.
func NomatchKey(plugin, name, original string) config.Key {
	k := config.Key{
		Name: name, Type: config.Enum, Enum: []string{autoNomatch, perClientNomatch, "ignore", "deny", "deny_all", "allow"}, Default: original, Auto: "ignore", Plugin: plugin, KeepsSamples: true,
		Guards: config.Topics, Order: []string{"deny_all", "deny", autoNomatch, perClientNomatch, "ignore", "allow"},
		Doc: "What happens when none of a client's rules matches a topic. ignore passes the topic to the next " +
			"plugin and the ACL file. So do auto and per_client, but the client's allow rules then count for mqtt.acl_nomatch = auto. " +
			"deny rejects the topic if the client has any rules in this backend, and " +
			"otherwise acts like ignore. deny_all always rejects the topic, like deny in EMQ 2.0 and 2.1. allow " +
			"always permits the topic. If the backend is asked for rules, and this key is auto or not set, mqtt.acl_nomatch = auto " +
			"confines every client, even one without rules here. In LDAP, that concerns the entries of the class mqttUser.",
	}
	if original == "ignore" {
		k.Default, k.Original = autoNomatch, original
	}
	return k
}

// All reports whether the policy also applies to clients that the server has no record of.
func (n Nomatch) All() bool { return n.confinesAll || n.decidesAll() }

// PerClient returns the policy without the confinement of clients that have no rules.
func (n Nomatch) PerClient() Nomatch { return Nomatch{Policy: n.Policy} }

// Verdict returns the policy of a service that has left a topic undecided. Such a service counts as having rules for every client.
func (n Nomatch) Verdict() engine.Verdict {
	switch n.Policy {
	case "allow":
		return engine.Allow
	case "deny", "deny_all":
		return engine.Deny
	}
	return engine.Ignore
}

func (n Nomatch) decidesAll() bool { return n.Policy == "deny_all" || n.Policy == "allow" }

// Close appends the policy to a client's rules as a final catch-all rule. known reports whether the server has a record
// of the client. The result is nil if there are no rules, which passes the client to the next plugin.
func (n Nomatch) Close(rules *acl.Rules, known bool) engine.Authorizer {
	if n.decidesAll() || known && n.Policy == "deny" {
		_ = rules.Add(acl.Rule{Deny: n.Policy != "allow", Publish: true, Subscribe: true}) // a rule for all topics is always valid
	}
	countsAllowRules := n.Policy == autoNomatch || n.Policy == perClientNomatch
	rules.SetHasAllowRule(n.confinesAll || countsAllowRules && rules.HasAllowRule())
	if rules.Len() == 0 && !rules.HasAllowRule() {
		return nil
	}
	return rules
}
