package backend

import "github.com/lacewing-mqtt/lacewing/config"

// FormatKey returns the key that selects whose conventions a plugin follows. prefix begins the plugin's keys, and doc says
// what emqx5 changes. compat.release does not select the format, because it would change the decisions of existing queries.
func FormatKey(plugin, prefix, doc string) config.Key {
	return config.Key{
		Name: prefix + ".format", Type: config.Enum, Enum: []string{"emq", "emqx5"}, Default: "emq", Plugin: plugin,
		Doc: "Whose conventions the plugin follows: those of EMQ 2 to EMQX 4, or those of EMQX 5. With emqx5, " + doc +
			" " + prefix + ".anonymous then has no effect.",
	}
}

// IsEMQX5 reports whether the [FormatKey] of a plugin selects EMQX 5.
func IsEMQX5(cfg *config.Config, prefix string) bool { return cfg.String(prefix+".format") == "emqx5" }

// AnonymousPolicy returns the policy of a plugin that has a [FormatKey] and an [AnonymousKey].
func AnonymousPolicy(cfg *config.Config, prefix string) Anonymous {
	if IsEMQX5(cfg, prefix) {
		return lookedUp
	}
	return Anonymous(cfg.String(prefix + ".anonymous"))
}
