package migrate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestOutputMustOutlastTheContainer(t *testing.T) {
	const (
		root, data = "overlay / overlay rw 0 0\n", "/dev/a /mosquitto/data ext4 rw,relatime 0 0\n"
		beside     = "/mosquitto/config/lacewing-config"
		instead    = "lacewing config translate m.conf --set 'a=b c' --output /mosquitto/data/lacewing-config"
	)
	volume, err := filepath.EvalSymlinks(t.TempDir())
	testkit.Must(t, err)
	testkit.Must(t, os.Symlink(t.TempDir(), filepath.Join(volume, "out")))
	for name, c := range map[string]struct {
		mounts, dir string
		isStated    bool
		want        string // the end of the error
	}{
		"a mounted directory":   {data + "/dev/a /mosquitto/config ext4 rw 0 0", beside, false, ""},
		"a mounted parent":      {"/dev/a /mosquitto ext4 rw 0 0", beside, false, ""},
		"a mounted file":        {data + "/dev/a /mosquitto/config/mosquitto.conf ext4 rw 0 0", beside, false, instead},
		"a read-only directory": {data + "/dev/a /mosquitto/config ext4 ro 0 0", beside, false, instead},
		"a directory in memory": {data + "tmpfs /mosquitto/config tmpfs rw 0 0", beside, false, instead},
		"a stated volume":       {"/dev/a /my\\040files ext4 rw 0 0", "/my files/own", false, ""},
		"a stated directory":    {data, "/etc/lacewing", true, instead},
		"a link that leaves":    {data + "/dev/a " + volume + " ext4 rw 0 0", volume + "/out/own", true, instead},
		"the build of an image": {"", "/etc/lacewing", true, ""},
		"no volume":             {"", beside, false, "--output DIR"},
	} {
		err := parseMounts(root+c.mounts).checkOutput(config.LoadOptions{File: "m.conf", Set: []string{"a=b c"}}, c.dir, c.isStated, "/mosquitto/data/lacewing")
		if (err == nil) != (c.want == "") || err != nil && !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
