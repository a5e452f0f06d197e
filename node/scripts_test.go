package node_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
)

const hidingScript = `function on_message_publish(_, _, topic, _, qos, retain) return topic, "hidden", qos, retain end
	function register_hook() return "on_message_publish" end`

func TestNodeAcknowledgesNothingWhileAScriptCannotLoad(t *testing.T) {
	t.Parallel()
	script := testkit.WriteFile(t, filepath.Join(t.TempDir(), "hide.lua"), []byte(hidingScript))
	b := nodetest.Start(t, "plugins.loaded=management,lua_hook", "lua_hook.on_error=reject", "lua_hook.dir="+filepath.Dir(script))
	hello := packet.Connect{Version: packet.V311, ClientID: "device", CleanStart: true}
	device, err := testclient.Dial(b.Address(), hello)
	testkit.Must(t, err)
	defer device.Leave()
	wantRefusal := func() {
		t.Helper()
		if _, err := testclient.Dial(b.Address(), packet.Connect{Version: packet.V311, ClientID: "new", CleanStart: true}); err == nil {
			t.Error("the node admits a client")
		}
	}

	testkit.WriteFile(t, script, []byte("x = = 1"))
	testkit.Must(t, b.Plugins().Reload(t.Context(), luahook.Name))
	wantRefusal()
	testkit.Must(t, device.Send(&packet.Publish{Topic: []byte("t"), Payload: []byte("secret"), QoS: 1, PacketID: 1}))
	if p, err := device.Next(testkit.Timeout); err == nil {
		t.Errorf("a connected MQTT 3 client got %+v, want the end of its connection", p)
	}

	b.Restart()
	wantRefusal()
	testkit.WriteFile(t, script, []byte(hidingScript))
	running, _ := b.Plugins().Running(luahook.Name)
	testkit.Must(t, running.(*luahook.Scripts).Load("hide"))
	c := nodetest.Connect(t, b.Address(), "c", "t")
	c.Say("t", 0, "secret")
	c.Want("t", 0, "hidden")
}

func TestScriptsNeedAChoiceAboutTheirFailures(t *testing.T) {
	t.Parallel()
	const loaded = "plugins.loaded=management,lua_hook"
	for name, c := range map[string]struct {
		file, settings, format string
		fails, asks            bool
	}{
		"an upgrade":           {file: "a.lua", settings: loaded, format: "4", fails: true, asks: true},
		"a new node":           {file: "a.lua", settings: loaded, format: "5", fails: true},
		"an answer":            {file: "a.lua", settings: loaded + " lua_hook.on_error=continue", format: "4"},
		"a disabled script":    {file: "a.lua.x", settings: loaded, format: "4"},
		"the plugin is off":    {file: "a.lua", format: "4"},
		"the defaults of EMQX": {file: "a.lua", settings: loaded + " compat.emqx5_config=on", format: "4"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			u := prepareUpgrade(t, "", "", "lua_hook.dir="+dir)
			u.set = append(u.set, strings.Fields(c.settings)...)
			testkit.WriteFile(t, filepath.Join(u.dir, "format"), []byte(c.format+"\n"))
			testkit.WriteFile(t, filepath.Join(dir, c.file), []byte(hidingScript))
			_, err := u.check()
			if n := strings.Count(fmt.Sprint(err), luahook.ErrNoChoice.Error()); (err != nil) != c.fails || c.fails && n != 1 {
				t.Errorf("the check got %v", err)
			}
			n, err := u.start()
			if (err != nil) != c.asks {
				t.Fatalf("the start got %v", err)
			}
			if c.asks {
				u.wantFormat("4")
			} else if _, err := dial(t, n, "c"); (err != nil) != c.fails {
				t.Errorf("a client got %v", err)
			}
		})
	}
}
