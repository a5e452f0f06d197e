package authldap

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The broker reads each form that a directory keeps passwords in. They were made by openssl and slappasswd.
func TestForms(t *testing.T) {
	for stored, want := range map[string]bool{
		"{MD5}Xr4ilOzQ4PCOq3aQ0qbuaQ==":                                                                             true,
		"{SMD5}+vpCd9RIrY5bsnAt8FZraoPAHeA=":                                                                        true,
		"{sha}5en6G6MezRroT3XKqkdPOmY/BfQ=":                                                                         true,
		"{SSHA}z0LdvCW7mgfJk7jl0XCb3bqF/WDlOuQt":                                                                    true,
		"{SHA256}K7gNU3sdo+OL0wNhqoVWhr3g6s1xYv72ol/pe/Unols=":                                                      true,
		"{SSHA256}+E+iFJ27Yu1ODPH1UNKUmzOmUT06dwfghQJRHHnMsO5zYWx0":                                                 true,
		"{SHA384}WKd1ukESvjAFrkQHznV9iP2nHUBJe7gCbsrFTU4//HIyzo3jq1rLMK45dg/ufFPt":                                  true,
		"{SSHA512}E491yrR9AdCoE7rbOPYS3EZgSuZpVE65AD9xko08s6floNesY/Zpe9zMVvLix4S2FiQSJ99RIkNvhHomNO9uL3NhbHQ=":     true,
		"{CRYPT}$6$kNRa7RsY$QURwDTVGWi9lRMxUkffBq/esyS.8xtVWxZy8oQdC3NiLLCFbDQMLZWAK1jNqLl7LA4jnJhV2/5kTzT2jxCQtC0": true,
		"{CRYPT}$2b$04$7RYHFLF17W/g54.NAAP3.O2Vmu6G8skVeCDx2Uoy8tsXEmiiY82zm":                                       true,
		"{ARGON2}$argon2id$v=19$m=1024,t=2,p=1$c29tZXNhbHQ$L+Zv6RUcZHNM8MRv8NxKmDbA+W2z7wbsR1KkBvCYVuU":             true,
		"{PBKDF2-SHA256}1000$MDEyMzQ1Njc4OWFiY2RlZg$tiKWHy4FAGCWE8gn6GtKhaxD2OeeAUUWXFT/p1aaNl8":                    true,
		"secret": false, "{CRYPT}aajfMKNH1hTm2": false, "{CRYPT}": false, "{SSHA}": false, "{SHA}c2VjcmV0": false, "{SASL}ann": false, "{": false, "": false,
	} {
		if got, err := checkUserPassword(t.Context(), stored, []byte("secret")); got != want || (err == nil) != want {
			t.Errorf("%s: got %t, %v, want %t", stored, got, err, want)
		}
		if got, _ := checkUserPassword(t.Context(), stored, []byte("Secret")); got {
			t.Errorf("%s: another password fits", stored)
		}
	}
}

func TestRefused(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	if err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{"auth.ldap.filter=(uid=%u", "auth.ldap.password_hash=salt,md5", "auth.ldap.servers=ldap://x", "auth.ldap.timeout=x"} {
		if _, err := config.Load(table, config.LoadOptions{Set: []string{setting}}); err == nil {
			t.Errorf("%s is taken", setting)
		}
	}
}

func TestSearchKnowsItsContainerAndUsernameAttributes(t *testing.T) {
	table, err := config.NewTable(config.Core(), keys())
	testkit.Must(t, err)
	for setting, want := range map[string]string{
		"auth.ldap.filter=": "ou=device,dc=emqx,dc=io uid",
		"auth.ldap.filter=(|(sAMAccountName=%u)(mail=%u@x)(cn=${username}))": "ou=device,dc=emqx,dc=io sAMAccountName cn",
		"auth.ldap.device_dn=ou=${zone}, dc=example":                         "dc=example uid",
		"auth.ldap.auth_dn=cn=${username},ou=auth,dc=example":                "ou=auth,dc=example username",
		"auth.ldap.auth_dn=cn=${clientid},ou=auth,dc=example":                "ou=auth,dc=example",
	} {
		cfg, err := config.Load(table, config.LoadOptions{Set: []string{setting}})
		testkit.Must(t, err)
		s, err := newSearch(cfg)
		if got := strings.Join(append([]string{s.container}, s.usernameAttributes...), " "); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", setting, got, err, want)
		}
	}
}
