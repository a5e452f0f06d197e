package authldap

import (
	"errors"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/password"
)

func keys() []config.Key {
	hot := func(k config.Key, datatype string) config.Key {
		v2 := config.V2{App: "emq_auth_ldap", Key: k.Name, Datatype: datatype}
		if k.Type == config.Duration {
			v2.Unit = time.Second // as files of 2.3 have it
		}
		k.Hot, k.V2 = true, []config.V2{v2}
		return k
	}
	all := []config.Key{
		hot(config.Key{
			Name: "auth.ldap.servers", Type: config.List, Default: "127.0.0.1", Check: checkServers,
			Doc: "Addresses of the directory's servers, host or host:port, with commas between. The first that answers is asked.",
		}, "string"),
		hot(config.Key{Name: "auth.ldap.port", Type: config.Integer, Default: "389", Min: 1, Max: 65535, Doc: "Port of the servers that have none in their address. TLS from the first byte usually has 636."}, "integer"),
		{Name: "auth.ldap.pool", Type: config.Integer, Default: "8", Min: 1, Max: 10_000, Doc: "Most connections to the directory, and most clients that it is asked about at a time. With auth.ldap.method = bind there are as many again."},
		hot(config.Key{Name: "auth.ldap.bind_dn", Type: config.String, Default: "cn=root,dc=emqx,dc=io", Doc: "Distinguished name as which the broker reads the directory. Empty reads without a login."}, "string"),
		hot(config.Key{Name: "auth.ldap.bind_password", Type: config.SecretT, Default: "public", Doc: "Its password."}, "string"),
		hot(config.Key{Name: "auth.ldap.timeout", Type: config.Duration, Default: "30s", Min: 1, Doc: "Longest wait for an answer; a number without a unit is seconds. A client that waits for longer is refused as if the server were away."}, "integer"),
		{
			Name: "auth.ldap.device_dn", Type: config.String, Default: "ou=device,dc=emqx,dc=io",
			Doc: "Distinguished name of the folder that has the entries of clients.",
		},
		{
			Name: "auth.ldap.username.attributetype", Type: config.String, Default: "uid",
			Doc: "Attribute that names an entry in that folder: the entry of ann is uid=ann,ou=device,dc=emqx,dc=io.",
		},
		{
			Name: "auth.ldap.filter", Type: config.String, Check: checkFilter,
			Doc: "Filter that finds a client's entry anywhere in the folder, for entries that are not named after the user: (sAMAccountName=%u) for Active Directory. %u is the user name, %c the client id, %a the client's address, %C and %d are common name and subject of its certificate.",
		},
		{
			Name: "auth.ldap.match_objectclass", Type: config.String, Default: "mqttUser",
			Doc: "Object class that an entry must have; who has an entry without it is refused. Active Directory has user.",
		},
		{
			Name: "auth.ldap.password.attributetype", Type: config.String, Default: "userPassword",
			Doc: "Attribute with the password: {SSHA}, {SHA}, {MD5}, {SMD5}, {SHA256}, {SSHA256} and so on to 512, {CRYPT}, {ARGON2}, {PBKDF2-SHA256}. Of several values one has to fit.",
		},
		{
			Name: "auth.ldap.method", Type: config.Enum, Enum: []string{"compare", "bind"}, Default: "compare",
			Doc: "Who checks passwords: compare has the broker read the stored one and compare; bind has the server do it, which works with Active Directory, with clear text, and where nobody may read passwords.",
		},
		hot(config.Key{
			Name: "auth.ldap.auth_dn", Aliases: []string{"auth.ldap.user_dn"}, Type: config.String,
			Doc: "Distinguished name of a client's entry as EMQ 2.3 has it: cn=%u,ou=auth,dc=emqtt,dc=com, with %u for the user name or %c for the client id. The entry has the name in the attribute username and the password in password. Where it is set, device_dn and what belongs to it are not used, and the directory says nothing about topics.",
		}, "string"),
		hot(config.Key{
			Name: "auth.ldap.password_hash", Type: config.String, Default: "sha256", Check: checkHash,
			Doc: "How passwords are kept in entries of auth_dn: plain, md5, sha, sha256, sha512, bcrypt.",
		}, "string"),
		backend.AnonymousKey(name, "auth.ldap.anonymous"),
		{Name: "auth.ldap.ssl", Type: config.Flag, Default: "false", Doc: "Whether connections are encrypted."},
		{Name: "auth.ldap.ssl.starttls", Type: config.Flag, Default: "false", Doc: "Whether an encrypted connection begins in the clear, on the usual port (StartTLS)."},
		{Name: "auth.ldap.ssl.fail_if_no_peer_cert", Type: config.Flag, Default: "true", Doc: "Has no effect: a server always shows a certificate."},
	}
	all = append(all, backend.TLSKeys(name, "auth.ldap.ssl")...)
	for i := range all {
		all[i].Plugin = name
	}
	return all
}

func checkServers(text string) error {
	for one := range strings.SplitSeq(text, ",") {
		if _, err := backend.Address(one, 389); err != nil {
			return err
		}
	}
	return nil
}

func checkFilter(text string) error {
	_, err := compile(text)
	return err
}

func checkHash(text string) error {
	if f, err := password.ParseForm(text); err != nil || f.Salted() {
		return errors.New("is none of plain, md5, sha, sha256, sha512, bcrypt")
	}
	return nil
}
