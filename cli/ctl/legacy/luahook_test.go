package legacy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestLuahook(t *testing.T) {
	n := start(t, "lua_hook.on_error=continue")
	err := os.CopyFS(filepath.Join(n.Config().String("node.data_dir"), "scripts"), fstest.MapFS{
		"test.lua": {Data: []byte("on_message_acked = print function register_hook() return 'on_message_acked' end")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		words, want string
		exit        int
	}{
		{"luahook load test", "Usage: emqx_ctl", 1},
		{"plugins load emqx_lua_hook", "Start apps: [emqx_lua_hook]", 0},
		{"luahook unload test", `Unload "test" successfully`, 0},
		{"luahook unload none", `Unload "none" successfully`, 0},
		{"luahook load test", `Load "test" successfully`, 0},
		{"luahook load none", `Load "none" error`, 0},
		{"luahook reload test.lua", `Reload "test.lua" successfully`, 0},
		{"luahook disable test", `Disable "test" successfully`, 0},
		{"luahook list", "Script(test, state=disabled, calls=0, failures=0)", 0},
		{"luahook enable test", `Enable "test" successfully`, 0},
		{"luahook enable ../test", `Enable "../test" error`, 0},
	} {
		var out strings.Builder
		exit := Run(strings.Fields("emqx_ctl "+c.words), &out, &out)
		if got, _, _ := strings.Cut(out.String(), "\n"); got != c.want || exit != c.exit {
			t.Errorf("%s: got %q and %d, want %q and %d", c.words, got, exit, c.want, c.exit)
		}
	}
}
