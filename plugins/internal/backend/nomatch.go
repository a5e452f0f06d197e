package backend

import (
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/acl"
)

// Nomatch says what comes of a topic on which no access rule of a server has decided.
type Nomatch string

var nomatches = []string{"ignore", "deny", "deny_all", "allow"}

// NomatchKey is the key of a plugin for it: "auth.mysql.acl_nomatch".
func NomatchKey(plugin, name, value string) config.Key {
	return config.Key{
		Name: name, Type: config.Enum, Enum: nomatches, Default: value, Plugin: plugin,
		Doc: "What comes of a topic on which none of the client's rules has decided. ignore leaves it to the next plugin and the file of access rules. deny denies it, and leaves clients without rules to the others; deny_all denies it to them too, which is what EMQ 2.0 and 2.1 call deny. allow allows it to everybody.",
	}
}

// All reports whether clients of whom the server has nothing are decided about too.
func (n Nomatch) All() bool { return !slices.Contains([]Nomatch{"ignore", "deny"}, n) }

// Close puts what n says behind the rules of a client. known is whether the server has
// anything about it. No rules leave the client to others.
func (n Nomatch) Close(rules *acl.Rules, known bool) engine.Authorizer {
	if n.All() || known && n == "deny" {
		_ = rules.Add(acl.Rule{Deny: n != "allow", Publish: true, Subscribe: true}) // of every topic, which is valid
	}
	if rules.Len() == 0 {
		return nil
	}
	return rules
}
