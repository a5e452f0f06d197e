package sqlauth

import (
	"strconv"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// shippedRules is the acl_query in EMQ's files. Many installations keep it without ever creating the table.
const shippedRules = "select allow, ipaddr, username, clientid, access, topic from mqtt_acl where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'"

// Keys returns the configuration keys of the database's plugin.
func (d Database) Keys() []config.Key {
	key := func(name string, kind config.Type, value, doc string) config.Key {
		return config.Key{Name: d.Prefix + "." + name, Type: kind, Default: value, Plugin: d.Plugin, Doc: doc}
	}
	query := func(name, value, doc string) config.Key {
		k := key(name, config.String, value, doc+" An empty value turns the query off, and so does a file that sets only other keys of the plugin.")
		k.Sole, k.Lines = true, true
		return k
	}
	return append([]config.Key{
		key("server", config.String, "127.0.0.1:"+strconv.Itoa(d.Port), "Address of the "+d.Name+" server: host:port, a host, a port, or the path of a Unix socket."),
		bounded(key("pool", config.Integer, "8", "Connection pool size. One extra connection is used for health checks."), 1, 10_000),
		key("username", config.String, d.User, "Username of the broker's database account."),
		key("password", config.SecretT, "", "Password of the broker's database account."),
		key("database", config.String, "mqtt", "Name of the database."),
		key("query_timeout", config.Duration, "5s", "Timeout of a query. A login that exceeds it is rejected as server unavailable."),
		query("auth_query", "select password from mqtt_user where username = '%u' limit 1",
			"Query for a client's password hash, with the salt in a second column if password_hash needs one. A further column named username replaces the username that the client sent. If there is no row, the next plugin is tried. Placeholders such as '%u' and ${clientid} are sent as bound parameters; docs/reference/auth-backends.md lists them."),
		key("password_hash", config.String, "sha256", "How passwords are stored: plain, md5, sha, sha256, sha512 "+
			"or bcrypt. salt,sha256 hashes the salt followed by the password, and sha256,salt hashes the password "+
			"followed by the salt. pbkdf2,sha256,1000,20 is PBKDF2 with that digest, number of iterations and "+
			"length in bytes. Self-describing hashes, such as $2y$ and $argon2id$, are accepted with every value "+
			"but plain."),
		backend.SuperuserKey(query("super_query", "select is_superuser from mqtt_user where username = '%u' limit 1", "Query for whether a client is exempt from access rules: its only column is "+d.Superuser+" for a superuser.")),
		query("acl_query", shippedRules,
			"Query for a client's access rules, with the six columns of the default. allow is 0 or 1; access is 1 to subscribe, 2 to publish, 3 for both. The last matching row decides. If the query is the default and the table mqtt_acl does not exist, no client has rules. Rules are fetched again after acl_cache_ttl."),
		backend.FormatKey(d.Plugin, d.Prefix, "columns are read by name. auth_query returns password_hash or password, and optionally salt and is_superuser. "+
			"acl_query returns permission, action and topic, and optionally qos and retain. The first row, or the first matching row, decides."),
		backend.FailOpenKey(d.Plugin, d.Prefix),
		backend.NomatchKey(d.Plugin, d.Prefix+".acl_nomatch", "ignore"),
		backend.AnonymousKey(d.Plugin, d.Prefix+".anonymous"),
		key("ssl", config.Flag, "false", "Whether connections to the database use TLS."),
	}, backend.TLSKeys(d.Plugin, d.Prefix+".ssl_opts")...)
}

func bounded(k config.Key, low, high float64) config.Key {
	k.Min, k.Max = low, high
	return k
}
