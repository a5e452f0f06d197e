package sqlauth

import (
	"strconv"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

// shippedRules is the acl_query of EMQ's files. Fleets have it there though they never made the table.
const shippedRules = "select allow, ipaddr, username, clientid, access, topic from mqtt_acl where ipaddr = '%a' or username = '%u' or username = '$all' or clientid = '%c'"

// Keys are the keys of the plugin for a database.
func (d Database) Keys() []config.Key {
	key := func(name string, kind config.Type, value, doc string) config.Key {
		return config.Key{Name: d.Prefix + "." + name, Type: kind, Default: value, Plugin: d.Plugin, Doc: doc}
	}
	query := func(name, value, doc string) config.Key {
		k := key(name, config.String, value, doc+" Without it, where other keys of the plugin are set, it is not asked.")
		k.Sole = true
		return k
	}
	const names = " '%u' is the user name, '%c' the client id, '%a' the client's address, '%C' and '%d' are common name and subject of its certificate, each with its quotes."
	return append([]config.Key{
		key("server", config.String, "127.0.0.1:"+strconv.Itoa(d.Port), "Address of the "+d.Name+" server: host:port, a host, a port, or the path of a unix socket."),
		bounded(key("pool", config.Integer, "8", "Most connections to the database, and most clients that it is asked about at a time. One more looks whether it is there."), 1, 10_000),
		key("username", config.String, d.User, "User name of the broker at the database."),
		key("password", config.SecretT, "", "Its password."),
		key("database", config.String, "mqtt", "Name of the database."),
		key("query_timeout", config.Duration, "5s", "Longest wait for an answer. A client that waits for longer is refused as if the server were away."),
		query("auth_query", "select password from mqtt_user where username = '%u' limit 1",
			"Query for the password of a client, and its salt in a second column where password_hash wants one. No row leaves the client to the next plugin."+names),
		key("password_hash", config.String, "sha256", "How passwords are kept: plain, md5, sha, sha256, sha512, bcrypt; salt,sha256 and sha256,salt with the salt on that side; pbkdf2,sha256,1000,20 with digest, iterations and bytes. Texts that say themselves what they are ($2y$, $argon2id$, $scrypt$, $pbkdf2-sha256$) are taken with each but plain."),
		query("super_query", "select is_superuser from mqtt_user where username = '%u' limit 1", "Query for whether no access rule is to hold for a client: "+d.Superuser+" in its only column."),
		query("acl_query", shippedRules,
			"Query for the access rules of a client, in these six columns: allow is 0 or 1, access 1 to subscribe, 2 to publish, 3 for both. The last row that fits decides. Where this is the default and there is no table mqtt_acl, nobody has rules. Rules are asked for anew when acl_cache_ttl is over."),
		backend.NomatchKey(d.Plugin, d.Prefix+".acl_nomatch", "ignore"),
		backend.AnonymousKey(d.Plugin, d.Prefix+".anonymous"),
		key("ssl", config.Flag, "false", "Whether connections to the database are encrypted."),
	}, backend.TLSKeys(d.Plugin, d.Prefix+".ssl_opts")...)
}

func bounded(k config.Key, low, high float64) config.Key {
	k.Min, k.Max = low, high
	return k
}
