package backend

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// Nomatch is a plugin's policy for a topic that none of a client's access rules matches.
type Nomatch string

// autoNomatch is ignore, except that an allow rule among a client's rules confines it; see [engine.AllowList].
const autoNomatch = "auto"

// NomatchKey returns the key that sets the policy. name is the whole key, such as "auth.mysql.acl_nomatch", and original
// is its default in EMQ.
func NomatchKey(plugin, name, original string) config.Key {
	k := config.Key{
		Name: name, Type: config.Enum, Enum: []string{autoNomatch, "ignore", "deny", "deny_all", "allow"}, Default: original, Auto: "ignore", Plugin: plugin,
		Guards: config.Topics, Order: []string{"deny_all", "deny", autoNomatch, "ignore", "allow"},
		Doc: "What happens when none of a client's rules matches a topic. ignore passes the topic to the next " +
			"plugin and the ACL file. So does auto, but the client's allow rules then count for mqtt.acl_nomatch = auto. " +
			"deny rejects the topic if the client has any rules in this backend, and " +
			"otherwise acts like ignore. deny_all always rejects the topic, like deny in EMQ 2.0 and 2.1. allow " +
			"always permits the topic.",
	}
	if original == "ignore" {
		k.Default, k.Original = autoNomatch, original
	}
	return k
}

// All reports whether the policy also applies to clients that the server has no record of.
func (n Nomatch) All() bool { return !slices.Contains([]Nomatch{autoNomatch, "ignore", "deny"}, n) }

// Close appends the policy to a client's rules as a final catch-all rule. known reports whether the server has a record
// of the client. The result is nil if there are no rules, which passes the client to the next plugin.
func (n Nomatch) Close(rules *acl.Rules, known bool) engine.Authorizer {
	if n.All() || known && n == "deny" {
		_ = rules.Add(acl.Rule{Deny: n != "allow", Publish: true, Subscribe: true}) // a rule for all topics is always valid
	}
	rules.SetHasAllowRule(n == autoNomatch && rules.HasAllowRule())
	if rules.Len() == 0 && !rules.HasAllowRule() {
		return nil
	}
	return rules
}
