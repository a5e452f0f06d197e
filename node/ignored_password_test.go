package node_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestChangedPasswordInTheFileCausesAWarning(t *testing.T) {
	t.Parallel()
	settings := map[string]string{
		"node.data_dir": filepath.Join(t.TempDir(), "data"), "plugins.loaded": "auth_username,auth_clientid", "management.bootstrap_app.id": "ci",
		"auth.user.1.username": "kept", "auth.user.1.password": "same", "auth.user.2.username": "pump1", "auth.client.1.clientid": "pump2",
	}
	setAll := func(password string) {
		for _, key := range []string{"auth.user.2.password", "auth.client.1.password", "dashboard.default_user.password", "management.bootstrap_app.secret"} {
			settings[key] = password
		}
	}
	setAll("the first password")
	n, _ := startLogged(t, settings)
	nodetest.Close(t, n)
	setAll("the second password")
	_, log := startLogged(t, settings)
	for _, fix := range []string{"users update pump1", "clientid update pump2", "admins passwd admin", "apikeys delete ci"} {
		testkit.Eventually(t, "a warning that names "+fix, func() bool { return strings.Contains(log.String(), fix) })
	}
	if text := log.String(); strings.Contains(text, "update kept") || strings.Contains(text, "second password") {
		t.Errorf("the log names an unchanged user or a password:\n%s", text)
	}
}
