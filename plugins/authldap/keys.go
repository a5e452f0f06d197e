package authldap

import (
	"errors"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/password"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/backend"
)

func keys() []config.Key {
	all := []config.Key{
		{
			Name: "auth.ldap.servers", Type: config.List, Hot: true, Default: "127.0.0.1", Check: checkServers,
			Doc: "Comma-separated server addresses, each host or host:port. The first that answers is used. A server that fails is tried last for a minute.",
		},
		{Name: "auth.ldap.port", Type: config.Integer, Hot: true, Default: "389", Min: 1, Max: 65535, Doc: "Port for addresses that have none. LDAPS usually uses 636."},
		{Name: "auth.ldap.pool", Type: config.Integer, Default: "8", Min: 1, Max: 10_000, Doc: "Connection pool size, and the maximum number of concurrent lookups. auth.ldap.method = bind adds a second pool of the same size."},
		{Name: "auth.ldap.bind_dn", Type: config.String, Hot: true, Default: "cn=root,dc=emqx,dc=io", Doc: "Distinguished name that the broker binds as to read the directory. If it is empty, the broker reads anonymously."},
		{Name: "auth.ldap.bind_password", Type: config.SecretT, Hot: true, Default: "public", Doc: "Password of auth.ldap.bind_dn."},
		{Name: "auth.ldap.timeout", Type: config.Duration, Hot: true, Default: "30s", Min: 1, Doc: "Timeout for a request. A number without a unit is seconds. A login that exceeds it is rejected with the code for server unavailable."},
		{
			Name: "auth.ldap.device_dn", Type: config.String, Default: "ou=device,dc=emqx,dc=io",
			Doc: "Distinguished name of the container that holds the entries of clients. If it does not exist, clients without an entry are rejected.",
		},
		{
			Name: "auth.ldap.username.attributetype", Type: config.String, Default: "uid",
			Doc: "Attribute that names an entry in that container: the entry of ann is uid=ann,ou=device,dc=emqx,dc=io.",
		},
		{
			Name: "auth.ldap.filter", Type: config.String, Check: checkFilter,
			Doc: "Filter that finds a client's entry anywhere below device_dn, for entries that are not named after the user: (sAMAccountName=%u) for Active Directory. It can contain placeholders such as %u (username), %c (client ID), %a (address), %C and %d (common name and subject of the certificate).",
		},
		{
			Name: "auth.ldap.match_objectclass", Type: config.String, Default: "mqttUser",
			Doc: "Object class that an entry must have, such as user for Active Directory. A client whose entry lacks it is rejected, or with auth.ldap.filter counts as unknown.",
		},
		{
			Name: "auth.ldap.password.attributetype", Type: config.String, Default: "userPassword",
			Doc: "Attribute with the password: {SSHA}, {SHA}, {MD5}, {SMD5}, {SHA256}, {SSHA256} and so on to 512, {CRYPT}, {ARGON2}, {PBKDF2-SHA256}. If there are several values, one must match.",
		},
		{
			Name: "auth.ldap.method", Type: config.Enum, Enum: []string{"compare", "bind"}, Default: "compare",
			Doc: "How passwords are checked. With compare, the broker reads the stored hash. With bind, the server checks the password, which also works with Active Directory, with clear-text passwords, and when the broker may not read passwords.",
		},
		{
			Name: "auth.ldap.auth_dn", Aliases: []string{"auth.ldap.user_dn"}, Type: config.String, Hot: true,
			Doc: "Distinguished name of a client's entry in the layout of EMQ 2.3, such as cn=%u,ou=auth,dc=emqtt,dc=com, with %u for the username or %c for the client ID. The entry has the attributes username and password. If this key is set, device_dn and its related keys are not used, and the directory provides no access rules.",
		},
		{
			Name: "auth.ldap.password_hash", Type: config.String, Hot: true, Default: "sha256", Check: checkHash,
			Doc: "Format of the passwords in entries of auth_dn: plain, md5, sha, sha256, sha512, bcrypt.",
		},
		backend.NomatchKey(name, "auth.ldap.acl_nomatch", "ignore"),
		backend.FailOpenKey(name, "auth.ldap"),
		backend.AnonymousKey(name, "auth.ldap.anonymous"),
		{Name: "auth.ldap.ssl", Type: config.Flag, Default: "false", Doc: "Whether connections use TLS."},
		{Name: "auth.ldap.ssl.starttls", Type: config.Flag, Default: "false", Doc: "Whether to connect to the plain port and switch to TLS with StartTLS. It implies auth.ldap.ssl."},
		{Name: "auth.ldap.ssl.fail_if_no_peer_cert", Type: config.Flag, Default: "true", Doc: "Accepted and ignored, because a server always presents a certificate."},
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
	_, err := compileFilter(text)
	return err
}

func checkHash(text string) error {
	if f, err := password.ParseForm(text); err != nil || f.Salted() {
		return errors.New("must be one of plain, md5, sha, sha256, sha512 or bcrypt")
	}
	return nil
}
