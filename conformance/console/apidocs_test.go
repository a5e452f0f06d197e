//go:build integration

package console

import (
	"os/exec"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestAPIFromABrowser tries the prefilled examples of Swagger UI, and calls from pages of other origins. It does not run
// beside the other browsers, because a small machine then takes a minute to load Swagger UI.
func TestAPIFromABrowser(t *testing.T) {
	const id, secret = "demo", "the-secret-of-this-test"
	browser, script := programs(t)
	allowed, other := endpoint(t), endpoint(t)
	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"node.name": "plant@127.0.0.1", "cluster.listen": "off", "management.allowed_origins": allowed,
		"management.bootstrap_app.id": id, "management.bootstrap_app.secret": secret,
	}})
	api, dashboard := "http://"+n.Addr("http management"), "http://"+n.Addr("http dashboard")
	testkit.Run(t, exec.Command(script, "apidocs.mjs", browser, api, dashboard, allowed, other, id, secret))
}
