package config

import "strings"

// ConfinesClientsWithoutRows reports whether the backend whose keys begin with prefix, such as auth.redis, counts as an allow list for
// every client under mqtt.acl_nomatch = auto. That holds if the operator has stated its query for rules, and has left its own acl_nomatch
// to the node. Deleting a client's last row would otherwise grant it every topic.
func (c *Config) ConfinesClientsWithoutRows(prefix string) bool {
	policy := prefix + ".acl_nomatch"
	if !c.Has(policy) || c.HasOriginalDefaults() || c.IsSet(policy) && c.String(policy) != auto {
		return false
	}
	isStated := false
	for name := range c.set {
		isQuery := name == prefix+".acl_query" || name == prefix+".acl_cmd"
		if isQuery && (c.Text(name) == "" || c.Text(name) == "false") { // the backend is asked for no rules
			return false
		}
		isStated = isStated || isQuery || strings.HasPrefix(name, prefix+".acl_query.")
	}
	return isStated
}
