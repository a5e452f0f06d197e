//go:build integration

package authhttp

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// TestManual runs the service and the commands of the manual.
func TestManual(t *testing.T) {
	samples := plugintest.ManualPage(t, "auth-http.md", "Example")
	port := fmt.Sprint(testkit.Port(t))
	if !strings.Contains(samples.Typed[0], "listen(8991,") {
		t.Fatal("the example service does not listen on port 8991")
	}
	file := testkit.WriteFile(t, filepath.Join(t.TempDir(), "service.js"), []byte(strings.ReplaceAll(samples.Typed[0], "8991", port)))
	testkit.Serve(t, exec.Command(testkit.Program(t, "node"), file), testkit.Listening("tcp", "127.0.0.1:"+port))
	settings := []string{"mqtt.allow_anonymous=false"}
	for _, one := range samples.Settings {
		settings = append(settings, strings.ReplaceAll(one, ":8991", ":"+port))
	}
	samples.Try(t, plugintest.Start(t, Descriptor(), settings...), "")
}
