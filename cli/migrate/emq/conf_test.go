package emq

import (
	"cmp"
	"encoding/pem"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestInstallation(t *testing.T) {
	for _, path := range []string{".", "etc", "etc/emqx.conf"} {
		inv := read(t, "testdata/emqx4", path)
		equal(t, "broker", inv.Broker, "EMQX 4.x")
		equal(t, "plugins", inv.Plugins, "[management dashboard retainer auth_clientid auth_username modules delayed_publish]")
		equal(t, "logins", logins(inv), "[username:gauge]")
		hasSettings(t, inv, "zone.external.publish_limit=100,10s", "broker.shared_subscription_strategy=hash", "compat.release=3.0",
			"listener.ws.external=off", "auth.user.anonymous=ignore", "node.cookie=", "auth.redis.server=", "auth.user.1.password=")
		hasRows(t, inv, "rules whole 2 acl.conf", "plugins left 1 rule_engine", "left 3 log.*, node.*", "left 1 zone.external.quota", "left 1 auth_redis", "rules left 0 auth_mnesia")
	}
}

func TestConfiguration(t *testing.T) {
	const open, closed = "allow_anonymous = true\n", "mqtt.allow_anonymous=false"
	const tls = "listener.ssl.external = 8883\nlistener.ssl.external."
	for name, c := range map[string]struct {
		files    tree
		row      string
		settings []string
	}{
		"2.0": {tree{"emq.conf": "mqtt.listener.tcp = 1884\nmqtt.session.retry_interval = 60\nauth.username.pump = hush-pump"},
			"users whole 1", []string{"listener.tcp.external=1884", "zone.external.retry_interval=60000ms", "compat.release=2.3"}},
		"bad lines": {tree{"emqx.conf": open + "hush==\nmqtt.max_packet_size = big\nweb.hook.url = hush\nlistener.tcp.x.zone = y\nos_mon.cpu_high_watermark = 1%"},
			"left 1 emqx.conf:2", []string{"mqtt.allow_anonymous=true", "mqtt.max_packet_size="}},
		"bad guards": {tree{"emqx.conf": "allow_anonymous = flase\nlistener.tcp.external.access.1 = deny 10.0.0"},
			"the value is invalid", []string{closed, "listener.tcp.external.access.1=deny all"}},
		"bridge": {tree{"emqx.conf": "bridge.mqtt.up.address = 127.0.0.1:1\nbridge.mqtt.up.start_type = auto"},
			"still runs", []string{"bridge.up.start_type=manual", "bridge.up.bridge_mode=off"}},
		"includes": {tree{"emqx.conf": "include etc/a.conf", "a.conf": "include etc/emqx.conf\nacl_nomatch = deny"},
			"whole 1 a.conf", []string{"mqtt.acl_nomatch=deny"}},
		"unknown login plugin": {tree{"emqx.conf": open + "zone.z.allow_anonymous = true", "data/loaded_plugins": "emqx_auth_ours."},
			"plugins left 1 auth_ours", []string{closed, "zone.z.allow_anonymous=false"}},
		"unknown access plugin": {tree{"emqx.conf": open, "data/loaded_plugins": "our_acl."}, "rules changed 1 {deny, all}", nil},
		"no secret of tokens":   {tree{"loaded_plugins": "emqx_auth_jwt."}, "does not include the JWT secret", []string{closed}},
		"no acl.conf":           {tree{"emqx.conf": "acl_file = etc/acl.conf"}, "all topics are denied", nil},
		"acl.conf is off":       {tree{"emqx.conf": open, "acl.conf": "{allow, all}.", "loaded_modules": "{emqx_mod_acl_internal, false}."}, "does not use an ACL file", nil},
		"copy of a package": {tree{"emqx.conf": tls + "keyfile = /etc/emqx/certs/k.pem", "certs/k.pem": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY"}))},
			"certificates whole 1 k.pem", []string{"listener.ssl.external=8883", "listener.ssl.external.keyfile="}},
		"no authority": {tree{"emqx.conf": tls + "cacertfile = etc/ca.pem"}, "certificates left 1", []string{"listener.ssl.external=off"}},
		"revocation":   {tree{"emqx.conf": tls + "enable_crl_check = true"}, "revoked", []string{"listener.ssl.external=off"}},
		"4.4": {tree{"emqx.conf": open + "prometheus.interval = 15000\nauth_order = jwt,mnesia\nauth.mongo.srv_record = false"},
			"settings changed 2", []string{"statsd.interval=15000ms", "auth.order=jwt,username,clientid", "mqtt.allow_anonymous=true"}},
		"other files": {tree{"etc/emqx.conf": open, "etc/vm.args": "", "log/a": ""}, "other left 2 log, vm.args", nil},
	} {
		t.Run(name, func(t *testing.T) {
			inv := read(t, write(t, c.files))
			hasRows(t, inv, c.row)
			hasSettings(t, inv, c.settings...)
		})
	}
}

func TestBadRulesOpenNothing(t *testing.T) {
	const good = `{allow, all, publish, ["a.b/%c"]}.` + "\n"
	inv := read(t, write(t, tree{"rules": "% One. Two.\n" + good + "{allow, some}.\n{deny, some}.\n{allow, all}."}), "rules")
	equal(t, "rules", inv.Rules, good+denyAll+"{allow, all}.\n")
	hasRows(t, inv, "left 1 rules:3", "changed 1 rules:4")
}

var update = flag.Bool("update", false, "write the tables of docs/reference/migration-keys.md")

func TestKeysPage(t *testing.T) {
	const path, heading = "../../../docs/reference/migration-keys.md", "## Renamed keys and values\n"
	renamed, none := "", ""
	for _, k := range keys4 {
		theirs := strings.NewReplacer("**", "...", "*", "NAME").Replace(k.Theirs)
		if k.Ours == "" {
			none += fmt.Sprintf("| %s | %s |\n", theirs, cmp.Or(k.Note, "no equivalent setting"))
			continue
		}
		renamed += fmt.Sprintf("| %s | %s | %s |\n", theirs, strings.ReplaceAll(k.Ours, "*", "NAME"), k.Note)
		if !slices.ContainsFunc([]string{"auth_req", "mysql", "keyfile"}, func(level string) bool {
			found, ours, _ := lookup4(strings.ReplaceAll(k.Theirs, "*", level))
			_, canonical, _ := table.Lookup(ours)
			return found.Theirs == k.Theirs && canonical == ours
		}) {
			t.Errorf("%s does not lead to a key %s", k.Theirs, k.Ours)
		}
	}
	page, err := os.ReadFile(path)
	testkit.Must(t, err)
	before, _, _ := strings.Cut(string(page), heading)
	want := before + heading + "\n| EMQX 4 | Lacewing | Note |\n|---|---|---|\n" + renamed +
		"\n## Keys that are not migrated\n\n| EMQX 4 | Reason |\n|---|---|\n" + none
	if *update {
		testkit.Must(t, os.WriteFile(path, []byte(want), 0o644))
	} else if string(page) != want {
		t.Errorf("%s is out of date: run this test with -update", path)
	}
}

func TestDirectoryNameIsNotAPattern(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "emqx [old]")
	testkit.Must(t, os.CopyFS(dir, os.DirFS("testdata/emqx4")))
	got, want := read(t, dir), read(t, "testdata/emqx4")
	equal(t, "logins", logins(got), "[username:gauge]") // defined in etc/plugins
	equal(t, "settings", got.Settings, fmt.Sprint(want.Settings))
}
