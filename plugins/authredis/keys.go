package authredis

import (
	"errors"
	"slices"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
)

const (
	names   = " %u is the user name, %c the client id, %a the client's address, %C and %d are common name and subject of its certificate, anywhere in a word."
	without = " Without it, where other keys of the plugin are set, it is not asked."
)

func keys() []config.Key {
	hot := func(k config.Key, datatype string) config.Key {
		k.Hot, k.App, k.V2 = true, "emqx_auth_redis", []config.V2{{App: "emq_auth_redis", Key: k.Name, Datatype: datatype}}
		return k
	}
	all := []config.Key{
		hot(config.Key{
			Name: "auth.redis.server", Type: config.List, Default: "127.0.0.1:6379", Check: checkServers,
			Doc: "Address of the Redis server: host:port, a host, a port, or the path of a unix socket. With sentinel or cluster some or all of them, with commas between.",
		}, "string"),
		{
			Name: "auth.redis.type", Type: config.Enum, Enum: []string{"single", "sentinel", "cluster"},
			Doc: "What auth.redis.server is: one server, sentinels that know the server, or nodes of a Redis Cluster. Without a value it is sentinel where auth.redis.sentinel is set, and single otherwise.",
		},
		{
			Name: "auth.redis.sentinel", Type: config.String,
			Doc: "Name under which the sentinels know the server; mymaster with auth.redis.type = sentinel alone.",
		},
		hot(config.Key{
			Name: "auth.redis.pool", Type: config.Integer, Default: "8", Min: 1, Max: 10_000,
			Doc: "Most connections to each server, and most clients that it is asked about at a time.",
		}, "integer"),
		hot(config.Key{Name: "auth.redis.database", Type: config.Integer, Default: "0", Doc: "Number of the database. A cluster has only 0."}, "integer"),
		{Name: "auth.redis.username", Type: config.String, Doc: "User name of the broker, where the server has users (Redis 6)."},
		hot(config.Key{Name: "auth.redis.password", Type: config.SecretT, Doc: "Password of the broker at the server."}, "string"),
		{Name: "auth.redis.sentinel_username", Type: config.String, Doc: "User name of the broker at the sentinels."},
		{Name: "auth.redis.sentinel_password", Type: config.SecretT, Doc: "Password of the broker at the sentinels, where they want one."},
		{
			Name: "auth.redis.query_timeout", Type: config.Duration, Default: "5s", Min: 1,
			Doc: "Longest wait for an answer. A client that waits for longer is refused as if the server were away.",
		},
		{
			Name: "auth.redis.auth_cmd", Type: config.String, Default: "HMGET mqtt_user:%u password", Sole: true,
			Doc: "Command for the password of a client, and its salt behind it where password_hash wants one. A list that begins with nothing leaves the client to the next plugin; a single answer of nothing, as HGET gives, refuses it." + names + without,
		},
		hot(config.Key{
			Name: "auth.redis.password_hash", Type: config.String, Default: "plain", Check: checkHash,
			Doc: "How passwords are kept: plain, md5, sha, sha256, sha512, bcrypt; salt,sha256 and sha256,salt with the salt on that side; pbkdf2,sha256,1000,20 with digest, iterations and bytes. Texts that say themselves what they are ($2y$, $argon2id$, $scrypt$, $pbkdf2-sha256$) are taken with each but plain.",
		}, "string"),
		{
			Name: "auth.redis.super_cmd", Type: config.String, Default: "HGET mqtt_user:%u is_superuser", Sole: true,
			Doc: "Command for whether no access rule is to hold for a client: 1 as the only answer. It goes out together with auth_cmd." + names + without,
		},
		{
			Name: "auth.redis.acl_cmd", Type: config.String, Default: "HGETALL mqtt_acl:%u", Sole: true,
			Doc: "Command for the topics of a client: filters, each with 1 behind it to subscribe, 2 to publish, 3 for both. %u and %c may stand anywhere in a filter. They are asked for anew when acl_cache_ttl is over." + names + without,
		},
		backend.NomatchKey(name, "auth.redis.acl_nomatch", "deny"),
		backend.AnonymousKey(name, "auth.redis.anonymous"),
		{Name: "auth.redis.ssl", Type: config.Flag, Default: "off", Doc: "Whether connections to servers and sentinels are encrypted."},
	}
	all = append(all, backend.TLSKeys(name, "auth.redis.ssl")...)
	for i := range all {
		all[i].Plugin = name
	}
	return slices.Clip(all)
}

func checkServers(text string) error {
	_, err := addresses(text, port)
	return err
}

func checkHash(text string) error {
	if _, err := password.ParseForm(text); err != nil {
		return errors.New("is none of plain, md5, sha, sha256, sha512, bcrypt, salt,sha256, sha256,salt, pbkdf2,sha256,1000,20 or their like")
	}
	return nil
}
