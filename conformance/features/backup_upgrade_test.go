package features

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const (
	withAnn          = "auth.user.1.username=ann auth.user.1.password=first mqtt.allow_anonymous=true "
	withAnnsPlugin   = withAnn + "plugins.loaded=auth_username,dashboard "
	refusesAnonymous = `{"auth.user.anonymous": "refuse"}`
	upgradeNote      = "because an upgrade had stored that setting"
)

// backupKinds are the arguments of each way to back up and restore a node.
var backupKinds = map[string]struct{ backup, restore []string }{
	"full":                      {[]string{"backup", "--full"}, []string{"restore"}},
	"metadata":                  {[]string{"backup"}, []string{"restore"}},
	"metadata of a full backup": {[]string{"backup", "--full"}, []string{"restore", "--metadata-only"}},
}

// startUpgraded starts a node on which an upgrade has stored the given settings.
func startUpgraded(t *testing.T, settings, stored string) *nodetest.Broker {
	b := nodetest.Start(t, strings.Fields(settings)...)
	writeDataFile(t, b, "upgrade.json", stored)
	b.Restart()
	return b
}

func backUpWith(t *testing.T, b *nodetest.Broker, args ...string) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "backup")
	succeed(t, dirOf(b), "", slices.Concat(args, []string{file})...)
	return file
}

// wantAdmitted checks whether a client without a password gets in. An empty username is left out.
func wantAdmitted(t *testing.T, b *nodetest.Broker, username string, want bool) {
	t.Helper()
	client, err := testclient.Dial(b.Address(), packet.Connect{Version: packet.V5, ClientID: "c", HasUsername: username != "", Username: username})
	if err == nil {
		client.Close()
	}
	if (err == nil) != want {
		t.Fatalf("username %q: got %v, want admitted %t", username, err, want)
	}
}

// Without the settings that its upgrade has stored, a restored node would admit other clients than the original.
func TestRestoreBringsTheSettingsOfAnUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		settings, stored, username string
		isAdmitted                 bool
	}{
		"a client without a username": {withAnnsPlugin, refusesAnonymous, "", false},
		"dormant users":               {withAnn, `{"auth.user.dormant": "ann"}`, "ann", true},
	} {
		for kindName, kind := range backupKinds {
			t.Run(name+"/"+kindName, func(t *testing.T) {
				from := startUpgraded(t, c.settings, c.stored)
				wantAdmitted(t, from, c.username, c.isAdmitted)
				file := backUpWith(t, from, kind.backup...)

				to := nodetest.Start(t, strings.Fields(c.settings+"node.name=other@127.0.0.1")...)
				wantAdmitted(t, to, c.username, !c.isAdmitted)
				succeed(t, dirOf(to), upgradeNote, slices.Concat(kind.restore, []string{file})...)
				wantAdmitted(t, to, c.username, c.isAdmitted)
				to.Restart()
				wantAdmitted(t, to, c.username, c.isAdmitted)
			})
		}
	}
}

func TestConfigurationTakesPrecedenceOverRestoredSettingsOfAnUpgrade(t *testing.T) {
	from := startUpgraded(t, withAnn, `{"auth.user.dormant": "ann"}`)
	for name, kind := range backupKinds {
		t.Run(name, func(t *testing.T) {
			to := nodetest.Start(t, strings.Fields(withAnn+"auth.user.dormant=bob")...)
			succeed(t, dirOf(to), "restored the metadata", slices.Concat(kind.restore, []string{backUpWith(t, from, kind.backup...)})...)
			wantAdmitted(t, to, "ann", false)
		})
	}
}

func TestRestoredSettingOfAnUpgradeThatNeedsARestart(t *testing.T) {
	file, to := backUpWith(t, startUpgraded(t, "", `{"compat.emqx5_config": "off"}`), "backup"), nodetest.Start(t)
	succeed(t, dirOf(to), "restart the node", "restore", file)
	to.Restart()
	succeed(t, dirOf(to), "off", "config", "get", "compat.emqx5_config")
}

func TestRefusedRestoreAddsNoSettingsOfAnUpgrade(t *testing.T) {
	file := backUpWith(t, startUpgraded(t, withAnnsPlugin, refusesAnonymous), "backup")
	whole, err := os.ReadFile(file)
	testkit.Must(t, err)
	to := nodetest.Start(t, strings.Fields(withAnnsPlugin)...)
	fail(t, dirOf(to), "truncated", "restore", testkit.WriteFile(t, file+".cut", whole[:len(whole)-1]))
	succeed(t, dirOf(to), "", "tenants", "add", "acme")
	fail(t, dirOf(to), "does not have the tenant acme", "restore", file)
	to.Restart()
	wantAdmitted(t, to, "", true)
}
