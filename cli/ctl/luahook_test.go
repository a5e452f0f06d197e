package ctl

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/ctl/apiclient"
	nodeapi "github.com/lacewing-mqtt/lacewing/gen/node"
)

func TestLuahook(t *testing.T) {
	dir := t.TempDir()
	source := "function on_message_publish() error('no') end function register_hook() return 'on_message_publish' end"
	if err := os.WriteFile(filepath.Join(dir, "a.lua"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	n := start(t, "lua_hook.dir="+dir, "lua_hook.on_error=continue", "plugins.loaded=management,lua_hook")
	for _, c := range [][2]string{
		{"publish t p", ""},
		{"luahook list", "a loaded 1 1 on_message_publish a.lua:1: no"},
		{"luahook reload a.lua", "reloaded script a.lua"},
		{"luahook list", "a loaded 0 0 on_message_publish -"},
		{"luahook failures a.lua", " t a.lua:1: no"},
		{"luahook failures b", "script b does not exist"},
		{"luahook unload a", "unloaded script a"},
		{"luahook list", "a unloaded 0 0 - -"},
		{"luahook load a", "loaded script a"},
		{"luahook disable a", "disabled script a"},
		{"luahook list --json", `a.lua.x"`},
		{"luahook enable a", "enabled script a"},
		{"luahook list", "a loaded"},
		{"luahook unload b", "cannot find b.lua"},
		{"luahook load ../a", "is not a script name"},
	} {
		out, err := ctl(t.Context(), n, strings.Fields(c[0])...)
		if got := strings.Join(strings.Fields(fmt.Sprint(out, err)), " "); !strings.Contains(got, c[1]) {
			t.Errorf("%s: got %q, want %q", c[0], got, c[1])
		}
	}
	api, err := apiclient.Target{DataDir: dataDir(n)}.Connect()
	if err != nil {
		t.Fatal(err)
	}
	err = apiclient.Do(api.Control.SwitchScript(t.Context(), "erase", &nodeapi.SwitchScriptParams{Script: "a"}))
	if r := apiclient.Refused(err); r == nil || r.Status != http.StatusBadRequest {
		t.Errorf("an action that there is not: got %v, want status 400", err)
	}
}
