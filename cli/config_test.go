package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestConfigCheckCommand(t *testing.T) {
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "a.conf"), []byte("mqtt.allow_anonymous = no\n"))
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"check", file}, node.ExitOK, "a.conf is valid"},
		{[]string{"check", "-c", file, "--set", "mqtt.acl_nomatch=maybe"}, node.ExitConfig, "mqtt.acl_nomatch"},
		{[]string{"check", file + "x"}, node.ExitConfig, "no such file"},
		{[]string{"check", file, file}, node.ExitUsage, "only one"},
		{[]string{"check", ""}, node.ExitUsage, "is empty"},
		{[]string{"check", "-c", ""}, node.ExitUsage, "is empty"},
		{[]string{"chek", file}, node.ExitUsage, "did you mean check?"},
	} {
		var out testkit.Log
		if code := run(append([]string{"config"}, c.args...), &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%v: got the code %d and %q, want %d and %q", c.args, code, out.String(), c.code, c.want)
		}
	}
}
