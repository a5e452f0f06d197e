package features

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

const denySecret = `{deny, all, pubsub, ["secret"]}. {allow, all}.`

func writeDataFile(t *testing.T, b *nodetest.Broker, name, text string) string {
	t.Helper()
	path := filepath.Join(dirOf(b), name)
	testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	return testkit.WriteFile(t, path, []byte(text))
}

func wantConnectError(t *testing.T, address string, hello packet.Connect, want packet.ReasonCode) {
	t.Helper()
	if _, err := testclient.Dial(address, hello); !errors.Is(err, want) {
		t.Fatalf("client %s: got %v, want %v", hello.ClientID, err, want)
	}
}

func wantSecretDenied(t *testing.T, b *nodetest.Broker) {
	t.Helper()
	if connect(t, b.Address(), "curious").Subscribe("secret", 0) == nil {
		t.Error("the rules of the ACL file do not apply")
	}
}

func TestLostACLFile(t *testing.T) {
	b, file := nodetest.Start(t), filepath.Join(t.TempDir(), "metadata")
	rules := writeDataFile(t, b, "etc/acl.conf", denySecret)
	succeed(t, dirOf(b), "", "acl", "reload")
	succeed(t, dirOf(b), rules+" of "+b.Name()+" is not exported", "export")
	succeed(t, dirOf(b), "", "backup", file)
	subscribeOffline(t, b.Address(), "backend", "#")
	connect(t, b.Address(), "meter").Say("t", 1, "queued")
	testkit.Must(t, os.Remove(rules))
	for range 2 {
		b.Restart()
		wantConnectError(t, b.Address(), resumable("new"), packet.ServerUnavailable)
	}
	awaitAlarm(t, b, "acl_file_missing", true)
	full := filepath.Join(t.TempDir(), "full")
	succeed(t, dirOf(b), "warning: the backup lacks the ACL file", "backup", "--full", full)
	succeed(t, dirOf(b), "warning: the backup lacks the ACL file", "restore", "--check", full)
	fail(t, dirOf(b), rules, "acl", "reload")
	writeDataFile(t, b, "etc/acl.conf", denySecret)
	succeed(t, dirOf(b), "", "acl", "reload")
	wantSecretDenied(t, b)
	nodetest.Dial(t, b.Address(), resumable("backend")).Want("t", 1, "queued")

	for _, remedy := range [][]string{{"acl", "rollback", "0"}, {"acl", "import", rules}} {
		to := nodetest.Start(t, "node.name=other@127.0.0.1")
		fail(t, dirOf(to), "lacewing ctl acl rollback 0", "restore", file)
		wantConnectError(t, to.Address(), resumable("new"), packet.ServerUnavailable)
		succeed(t, dirOf(to), "", remedy...)
		connect(t, to.Address(), "new")
		awaitAlarm(t, to, "acl_file_missing", false)
		to.Restart()
		connect(t, to.Address(), "new")
	}
}

func TestRestoreBringsFiles(t *testing.T) {
	dir := t.TempDir()
	rules, keys := testkit.WriteFile(t, filepath.Join(dir, "acl.conf"), []byte(denySecret)), testkit.WriteFile(t, filepath.Join(dir, "psk"), []byte("a:b"))
	from, file := nodetest.Start(t, "mqtt.acl_file="+rules, "coap.dtls.psk_file="+keys), filepath.Join(dir, "backup")
	writeDataFile(t, from, "scripts/lib/words.lua", `return {hidden = "private"}`)
	writeDataFile(t, from, "scripts/drop.lua", `local words = require "words"
function on_message_publish(_, _, topic, payload, qos, retain)
  if payload == words.hidden then return false end
  return topic, payload, qos, retain
end
function register_hook() return "on_message_publish" end`)
	succeed(t, dirOf(from), "", "config", "set", "lua_hook.on_error=reject")
	succeed(t, dirOf(from), "", "plugins", "load", "lua_hook")
	succeed(t, dirOf(from), "not in the backup: "+keys, "backup", "--full", file)
	succeed(t, dirOf(from), "drop.lua", "restore", "--check", file)

	to := nodetest.Start(t, "node.name=other@127.0.0.1")
	succeed(t, dirOf(to), "lacks or does not use "+keys, "restore", file)
	for range 2 {
		wantSecretDenied(t, to)
		c := connect(t, to.Address(), "reader", "t")
		c.Say("t", 0, "private", "public")
		c.Want("t", 0, "public")
		to.Restart()
	}

	own := writeDataFile(t, to, "scripts/drop.lua", "-- newer")
	succeed(t, dirOf(to), "keeps its own Lua script "+own, "restore", "--replace", file)
	for path, want := range map[string]string{own: "-- newer", filepath.Join(dirOf(to), "restored/scripts/drop.lua"): "register_hook"} {
		if text, err := os.ReadFile(path); !strings.Contains(string(text), want) {
			t.Errorf("%s: got %q (%v), want %q", path, text, err, want)
		}
	}
}

func TestRestoreWarnsOfMissingZone(t *testing.T) {
	from, file := nodetest.Start(t, "zone.small.max_qos_allowed=1"), filepath.Join(t.TempDir(), "backup")
	succeed(t, dirOf(from), "", "tenants", "add", "acme", "--zone", "small")
	succeed(t, dirOf(from), "", "tenants", "add", "bolt", "--zone", "external")
	succeed(t, dirOf(from), "", "tenants", "add", "corp")
	succeed(t, dirOf(from), "", "backup", "--full", file)
	out, err := runCtl(dirOf(nodetest.Start(t)), "restore", file)
	if err != nil || strings.Count(out, "lacks the zone") != 1 || !strings.Contains(out, "rejects the clients of tenant acme") {
		t.Errorf("got %q (%v), want a warning only about tenant acme", out, err)
	}
}

func TestRestoreResumesBridges(t *testing.T) {
	for name, c := range map[string]struct {
		inFile    bool
		keys      []string
		rehearsed api.ConnectorState
	}{
		"default ID":             {false, nil, api.ConnectorRunning},
		"fixed ID":               {false, []string{"client_id=plant"}, api.ConnectorStopped},
		"default ID in the file": {true, nil, api.ConnectorRunning},
		"fixed ID in the file":   {true, []string{"client_id=plant"}, api.ConnectorStopped},
	} {
		t.Run(name, func(t *testing.T) {
			far, file := start(t), filepath.Join(t.TempDir(), "backup")
			keys := append(c.keys, "subscription.1.topic=cmd", "subscription.1.qos=1")
			var settings []string
			if c.inFile {
				settings = bridge(far.Address(), keys...)
			}
			live := start(t, settings...)
			if c.inFile {
				settings = append(settings, "node.await_restore=on")
			} else {
				succeed(t, dirOf(live.Broker), "", append([]string{"bridges", "add", "far", "address=" + far.Address()}, keys...)...)
			}
			testkit.Eventually(t, "the bridge has subscribed", func() bool { return len(far.Engine().Receivers("cmd")) > 0 })
			subscribeOffline(t, live.Address(), "device", "cmd")
			for generation := range 2 { // the second backup is of a cluster that has inherited its client ID
				succeed(t, dirOf(live.Broker), "", "backup", "--full", file)
				live.Stop()
				backlog := numbers(100*generation, 100*generation+100)
				connect(t, far.Address(), "backend").Say("cmd", 1, backlog...)

				rehearsal := start(t, settings...)
				succeed(t, dirOf(rehearsal.Broker), "--resume-bridges", "restore", file)
				rehearsal.Restart()
				rehearsal.await(c.rehearsed)
				rehearsal.Stop()

				live = start(t, settings...)
				succeed(t, dirOf(live.Broker), "", "restore", "--resume-bridges", file)
				device := nodetest.Dial(t, live.Address(), resumable("device"))
				for _, want := range backlog {
					for got := ""; got != want; { // a message of the last generation may be repeated
						m, err := device.Message()
						testkit.Must(t, err)
						got = m.Payload
					}
				}
				device.Leave()
			}
		})
	}
}

func TestAwaitRestore(t *testing.T) {
	b, file := nodetest.Start(t, "node.await_restore=on"), filepath.Join(t.TempDir(), "backup")
	wantConnectError(t, b.Address(), resumable("early"), packet.ServerUnavailable)
	awaitAlarm(t, b, "restore_incomplete", true)
	for _, a := range b.Engine().Alarms().List() {
		if strings.Contains(a.Title, "incomplete") {
			t.Errorf("got the alarm %q before any restore", a.Title)
		}
	}
	fail(t, dirOf(b), "restore", "backup", "--full", file)
	// The sessions that would receive this message do not exist yet.
	fail(t, dirOf(b), "until a backup is restored", "publish", "commands/pump", "stop", "--qos", "1")
	succeed(t, dirOf(b), "", "restore", "--accept")
	succeed(t, dirOf(b), "", "publish", "commands/pump", "stop", "--qos", "1")
	succeed(t, dirOf(b), "", "backup", file)
	succeed(t, dirOf(b), "", "restore", file)
	b.Restart()
	connect(t, b.Address(), "late")
}

func TestBoundClientIDInCluster(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl := startSimulated(t, 2, "zone.external.use_username_as_clientid=on", "auth.user.anonymous=ignore", "mqtt.allow_anonymous=true",
			"listener.tcp.open=0.0.0.0:1884", "listener.tcp.open.zone=open", "zone.open.session_user_mismatch=reject",
			"listener.tcp.internal=0.0.0.0:1885")
		first, second := cl.Nodes[0], cl.Nodes[1]
		first.MustCtl("plugins", "load", "auth_username", "--all-nodes")
		second.MustCtl("users", "add", "pump", "pw")
		first.MQTT = first.Machine.Address(1884)
		dialSimulated(t, first, resumable("pump"))
		owner := resumable("any")
		owner.Username, owner.HasUsername, owner.Password, owner.HasPassword = "pump", true, []byte("pw"), true
		c := dialSimulated(t, second, owner)
		first.MQTT = first.Machine.Address(1885)
		if _, err := first.Open("pump", clustertest.Persistent); !errors.Is(err, packet.NotAuthorized) {
			t.Errorf("got %v, want %v", err, packet.NotAuthorized)
		}
		c.Say("still/connected", 1, "yes")
	})
}
