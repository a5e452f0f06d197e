package config

import "strings"

// ConfinesClientsWithoutRows reports whether the backend whose keys begin with prefix, such as auth.redis, counts as an allow list for
// clients without rows under mqtt.acl_nomatch = auto. That holds if it is asked for rules, and its own acl_nomatch is left to the node.
// Deleting a client's last row would otherwise grant it every topic. A directory is asked for rules if its entries have EMQ's class.
func (c *Config) ConfinesClientsWithoutRows(prefix string) bool {
	policy := prefix + ".acl_nomatch"
	if !c.Has(policy) || c.HasOriginalDefaults() || c.IsSet(policy) && c.String(policy) != auto {
		return false
	}
	for _, query := range []string{prefix + ".acl_query", prefix + ".acl_cmd"} {
		if c.Has(query) {
			return c.Text(query) != "" && c.Text(query) != "false"
		}
	}
	class := prefix + ".match_objectclass"
	return c.Has(class) && strings.EqualFold(c.String(class), "mqttUser") && c.String(prefix+".auth_dn") == ""
}

// StatesRulesQuery reports whether a key of such a backend's query for rules is set.
func (c *Config) StatesRulesQuery(prefix string) bool {
	for name := range c.set {
		if name == prefix+".acl_cmd" || strings.HasPrefix(name, prefix+".acl_query") {
			return true
		}
	}
	return false
}

// KeepsListsConfining reports whether the lists of users confine them, so that no removal may end that.
func (c *Config) KeepsListsConfining() bool { return c.IsAuto(NoMatchKey) && c.Bool("mqtt.user_acl") }
