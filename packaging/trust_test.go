package packaging

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestImageHasACABundle(t *testing.T) {
	text, err := os.ReadFile("../Dockerfile")
	testkit.Must(t, err)
	build, image, _ := strings.Cut(string(text), "\nFROM scratch\n")
	const bundle = "/etc/ssl/certs/ca-certificates.crt" // the first place where crypto/x509 looks on Linux
	if !strings.Contains(build, " golang:") || !strings.Contains(image, "COPY --from=build "+bundle+" "+bundle+"\n") {
		t.Errorf("the image does not get %s from the golang image", bundle)
	}
}

// unitSetting returns the words of a setting of the systemd unit.
func unitSetting(t *testing.T, name string) []string {
	t.Helper()
	unit, err := os.ReadFile("lacewing.service")
	testkit.Must(t, err)
	return strings.Fields(strings.TrimPrefix(regexp.MustCompile(`(?m)^`+name+`=.*`).FindString(string(unit)), name+"="))
}

func TestUnitAllowsNetlink(t *testing.T) {
	if got := unitSetting(t, "RestrictAddressFamilies"); !slices.Contains(got, "AF_NETLINK") {
		t.Errorf("got the address families %v, want AF_NETLINK among them", got)
	}
}

func TestUnitRestartsUnlessThatIsInVain(t *testing.T) {
	for name, want := range map[string]string{"Restart": "on-failure", "StartLimitIntervalSec": "0"} {
		if got := unitSetting(t, name); !slices.Equal(got, []string{want}) {
			t.Errorf("%s is %v, want %s", name, got, want)
		}
	}
	start := func(key, value string) int {
		_, err := nodetest.TryRun(t, node.Options{Settings: map[string]string{"node.cookie": "0123456789abcdef", key: value}})
		if err == nil {
			t.Fatalf("the node has started with %s = %s", key, value)
		}
		return node.ExitCode(err)
	}
	const crash = 2 // the Go runtime's exit status after a panic or a fatal error
	for _, c := range []struct {
		cause   string
		status  int
		restart bool
	}{
		{"a crash", crash, true},
		{"a failed lookup", start("cluster.listen", "no..such.name:5370"), true},
		{"a missing address", start("listener.tcp.external", "192.0.2.1:1883"), true},
		{"an invalid configuration", start("no.such.key", "1"), false},
		{"an unusable data directory", node.ExitData, false},
	} {
		if got := !slices.Contains(unitSetting(t, "RestartPreventExitStatus"), strconv.Itoa(c.status)); got != c.restart {
			t.Errorf("%s ends with status %d: restart is %t, want %t", c.cause, c.status, got, c.restart)
		}
	}
}
