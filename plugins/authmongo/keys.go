package authmongo

import (
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

const (
	prefix  = "auth.mongo."
	plugin  = "auth_mongo"
	noValue = " Without it, where other keys of the plugin are set, it is off."
)

// keys are those of 2.3 to 3.2.
func keys() []config.Key {
	key := func(name string, kind config.Type, value, doc string) config.Key {
		return config.Key{Name: prefix + name, Type: kind, Default: value, Plugin: plugin, Doc: doc}
	}
	enum := func(k config.Key, words ...string) config.Key { k.Enum = words; return k }
	sole := func(k config.Key) config.Key { k.Sole = true; k.Doc += noValue; return k }
	pool := key("pool", config.Integer, "8", "Most connections to each server, and most clients that it is asked about at a time.")
	pool.Min, pool.Max = 1, 10_000
	login := key("login", config.String, "", "User name of the broker at the database.")
	login.Aliases = []string{prefix + "user"}
	const pairs = " FIELD=VALUE, several with commas between them, which all have to fit. A value %u is the user name, %c the client id, %C and %d common name and subject of the client's certificate."
	return append([]config.Key{
		enum(key("type", config.Enum, "single", "What the servers are: one of them, a replica set (rs), routers of a sharded cluster, or to be found out."), "single", "unknown", "sharded", "rs"),
		key("rs_set_name", config.String, "", "Name of the replica set."),
		key("server", config.String, "127.0.0.1:27017", "Addresses of the servers, host:port with commas between them, or a whole mongodb:// or mongodb+srv:// address."),
		pool, login,
		key("password", config.SecretT, "", "Its password."),
		key("auth_source", config.String, "mqtt", "Database that has the broker's user."),
		key("database", config.String, "mqtt", "Name of the database."),
		key("query_timeout", config.Duration, "5s", "Longest wait for an answer. A client that waits for longer is refused as if the server were away."),
		enum(key("w_mode", config.Enum, "", "Taken and not used: the plugin writes nothing."), "safe", "unsafe"),
		enum(key("r_mode", config.Enum, "master", "Whether servers are asked that may be behind the first of a replica set: slave_ok."), "master", "slave_ok"),
		key("topology.$name", config.String, "", "Taken and not used: the driver looks after its connections by itself."),
		key("auth_query.collection", config.String, "mqtt_user", "Collection of the users; an empty value has nobody asked about logins."),
		key("auth_query.password_field", config.String, "password", "Field of the password, and with a comma between them that of its salt."),
		key("auth_query.password_hash", config.String, "sha256", "How passwords are kept, as auth.mysql.password_hash says."),
		key("auth_query.selector", config.String, "username=%u", "Which document is a client's."+pairs),
		sole(key("super_query", config.Flag, "on", "Whether there are clients for whom no access rule is to hold.")),
		key("super_query.collection", config.String, "mqtt_user", "Collection that says so."),
		key("super_query.super_field", config.String, "is_superuser", "Field that is true for one."),
		key("super_query.selector", config.String, "username=%u", "Which document is a client's."+pairs),
		sole(key("acl_query", config.Flag, "on", "Whether the database is asked for access rules: lists publish, subscribe and pubsub of topics that a client may use.")),
		key("acl_query.collection", config.String, "mqtt_acl", "Collection of the rules."),
		key("acl_query.selector", config.String, "", "Which documents are a client's; username=%u where no selector is set."+pairs),
		key("acl_query.selector.$N", config.String, "", "Further documents that are."),
		backend.NomatchKey(plugin, prefix+"acl_nomatch", "deny"),
		backend.AnonymousKey(plugin, prefix+"anonymous"),
		key("ssl", config.Flag, "false", "Whether connections to the database are encrypted."),
	}, backend.TLSKeys(plugin, prefix+"ssl_opts")...)
}
