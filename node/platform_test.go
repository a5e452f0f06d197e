package node

import (
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestWarningsOfOtherPlatforms(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer other.Close()
	cfg, err := loadSettings(testkit.NodeSettings(map[string]string{"listener.tcp.external": strconv.Itoa(other.Addr().(*net.TCPAddr).Port)}))
	testkit.Must(t, err)
	for goos, want := range map[string][2]bool{"linux": {false, false}, "darwin": {false, true}, "windows": {true, true}} {
		var out strings.Builder
		warnPlatform(slog.New(slog.NewTextHandler(&out, nil)), goos, cfg)
		if got := [2]bool{strings.Contains(out.String(), "not supported"), strings.Contains(out.String(), other.Addr().String())}; got != want {
			t.Errorf("%s: the warnings about support and about the port are %v, want %v:\n%s", goos, got, want, &out)
		}
	}
}
