package emq

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

func TestExport(t *testing.T) {
	inv := read(t, "testdata/emqx4-export.json")
	equal(t, "logins", logins(inv), "[admin:op clientid:valve username:pump]")
	equal(t, "plugins", inv.Plugins, "[auth_username auth_clientid]")
	equal(t, "applications", apiKeys(inv), "[fleet:hush-fleet]")
	equal(t, "bans", inv.Bans, "[{client_id stolen lost op  4102444800 false 0 0 false}]")
	equal(t, "rules", inv.FirstRules, `{allow, {client, "valve"}, pubsub, ["valve/%c"]}.
{deny, {user, "pump"}, publish, ["tank/drain"]}.
{allow, {user, "pump"}, publish, ["tank/#"]}.
{allow, all, subscribe, ["news/#"]}.
`)
	hasSettings(t, inv, "mqtt.allow_anonymous=false")
	hasRows(t, inv, "bans left 1 blacklist: the bans have expired", "sessions left 0")
}

func TestExportOf41(t *testing.T) {
	inv := read(t, write(t, tree{"x": fmt.Sprintf(`{"version": "4.1", "auth.mnesia.as": "clientid",
		"auth_username": [{"username": "pump", "password": "salt%x"}, {"username": "spoilt", "password": "s\ufffd%[1]x"}, 7],
		"auth_mnesia": [{"login": "valve", "password": "%x", "is_superuser": true}],
		"acl_mnesia": [{"login": "$all", "topic": "a", "action": "pub", "allow": true}, {"login": "v\"", "topic": "a", "action": "?", "allow": false}]}`,
		sha256.Sum256([]byte("salthush-pump")), sha256.Sum256([]byte("hush-valve")))}), "x")
	equal(t, "logins", logins(inv), "[clientid:valve username:pump]")
	equal(t, "rules", inv.FirstRules, `{deny, {client, "v\""}, pubsub, ["#"]}.`+"\n"+`{allow, all, publish, ["a"]}.`+"\n")
	equal(t, "superusers", superusers(inv), "[valve]")
	hasRows(t, inv, "users left 1 auth_username: the password")
}

func TestExportedModules(t *testing.T) {
	inv := read(t, write(t, tree{"x": `{"version": "4.3", "modules": [
		{"type": "retainer", "enabled": true, "config": {"max_retained_messages": 5000000}},
		{"type": "recon", "enabled": false},
		{"type": "mongo_authentication", "enabled": true, "config": {"password": "hush"}}]}`}), "x")
	equal(t, "plugins", inv.Plugins, "[retainer]")
	hasSettings(t, inv, "retainer.max_retained_messages=5000000", "mqtt.allow_anonymous=false")
}
