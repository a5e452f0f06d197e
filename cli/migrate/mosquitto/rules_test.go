package mosquitto

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/engine"
)

func info(user, id string) *engine.ClientInfo {
	return &engine.ClientInfo{Username: user, HasUsername: user != "", ClientID: id}
}

func TestRules(t *testing.T) {
	const (
		closed = "listener 1\npassword_file passwd\nacl_file acl\n"
		open   = closed + "allow_anonymous true\n"
		certs  = open + "listener 2\nuse_identity_as_username true\n"
		dynsec = "allow_anonymous true\nplugin mosquitto_dynamic_security.so\nplugin_opt_config_file json\n"
	)
	for _, c := range []struct{ name, conf, user, id, yes, no string }{
		{"no rules", "listener 1", "", "c", "# $SYS/#", ""},
		{"denial within", closed, "six", "c", "plant/a plant/+ plant/# plant/+/x dev/c/# home/six", "plant/key # dev/d public/a"},
		{"dollars", closed, "seven", "c", "# $SYS/a", "$SYS/# $CONTROL/a"},
		{"name within a level", closed, "argon", "c", "box-argon", "box-six box-%u public/a"},
		{"names are data", closed, `x"}.\`, "c", `q"]\`, "t/c t/%c a"},
		{"anonymous", open, "", "c", "public/# dev/c", "plant/a"},
		{"users are not anonymous", open, "argon", "c", "home/argon", "public/a"},
		{"certificates are not anonymous", certs, "pump", "c", "dev/c", "public/a"},
		{"bound", dynsec, "bound", "pump", "dev/pump/#", "dev/+ public/a"},
		{"bound to another", dynsec, "bound", "c", "", "dev/c dev/pump public/a"},
		{"disabled", dynsec, "off", "c", "", "dev/c"},
		{"no wildcards", dynsec, "tame", "c", "one", "dev/c/#"},
		{"anonymous group", dynsec, "", "c", "public/a", "dev/c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			rules := rulesOf(t, read(t, tree(t, files{"mosquitto.conf": c.conf, "passwd": sample(t, "passwd"),
				"acl": sample(t, "acl"), "json": sample(t, "dynamic-security.json")})))
			for want, filters := range map[engine.Verdict]string{engine.Allow: c.yes, engine.Deny: c.no} {
				for filter := range strings.FieldsSeq(filters) {
					equal(t, filter, rules.Authorize(info(c.user, c.id), engine.ActionSubscribe, filter), want)
				}
			}
		})
	}
}

func TestDenialWithinAFilterIsPlain(t *testing.T) {
	inv := read(t, tree(t, files{"acl": "user u\ntopic a/#\ntopic deny a/key/#\n"}), "acl")
	equal(t, "rows", counted(inv, inventory.Rules, inventory.Changed, "is stricter"), 0)
	equal(t, "wide filters", inv.Settings["zone.external.acl_wide_filters"], "on")
	equal(t, "denied filters", inv.Settings["zone.external.acl_suspend_filters"], "on")
	equal(t, "a/#", rulesOf(t, inv).Authorize(info("u", "c"), engine.ActionSubscribe, "a/#"), engine.Allow)
}

func TestStricterPatternNamesTheRelease(t *testing.T) {
	inv := read(t, tree(t, files{"acl": "user u\ntopic lit/%u\npattern read dev-%u/#\n"}), "acl")
	equal(t, "rows for the pattern", counted(inv, inventory.Rules, inventory.Changed, "dev-%u/# is stricter than in mosquitto 2.0") > 0, true)
	equal(t, "rows for the topic", counted(inv, inventory.Rules, inventory.Changed, "lit/%u is stricter than in mosquitto:") > 0, true)
}

func TestControlTopicsAreDeniedAndReported(t *testing.T) {
	inv := read(t, tree(t, files{"dynamic-security.json": `{"clients": [{"username": "admin", "roles": [{"rolename": "admin"}]}],
		"roles": [{"rolename": "admin", "acls": [{"acltype": "publishClientSend", "topic": "$CONTROL/dynamic-security/#", "allow": true}]}]}`}), "dynamic-security.json")
	equal(t, "rows", counted(inv, inventory.Rules, inventory.Left, "are not served"), 1)
	equal(t, "a command", rulesOf(t, inv).Authorize(info("admin", "c"), engine.ActionPublish, "$CONTROL/dynamic-security/v1"), engine.Deny)
}

func TestWebSocketListenerServesAnyPath(t *testing.T) {
	inv := read(t, tree(t, files{"mosquitto.conf": "listener 9001\nprotocol websockets\nallow_anonymous true\n"}))
	equal(t, "path", inv.Settings["listener.ws.external.mqtt_path"], "*")
}

func TestDynsecUsers(t *testing.T) {
	inv := read(t, "testdata", "dynamic-security.json")
	equal(t, "users", len(inv.Users), 2)
	equal(t, "bound", len(strings.Fields(inv.Settings["auth.user.binding.1"])), 2)
	equal(t, "disabled", counted(inv, inventory.Users, inventory.Left, "disabled"), 1)
}

func TestUndefinedRoleIsARow(t *testing.T) {
	inv := read(t, tree(t, files{"json": strings.Replace(sample(t, "dynamic-security.json"), "device", "Device", 1)}), "json")
	equal(t, "rows", counted(inv, inventory.Rules, inventory.Left, "Device"), 1)
}
