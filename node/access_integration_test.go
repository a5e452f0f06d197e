//go:build integration

package node_test

import (
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestAlertsWhenNodesDiffer(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	file := filepath.Join(t.TempDir(), "acl.conf")
	writeFile(t, file, twoRules)
	testkit.Must(t, nodes[0].Services().Settings.SetConfig(t.Context(), admin.V3, nodes[1].Name(), "emqx", "mqtt.acl_file", file))
	plugin(t, nodes[2], "auth_username", "load")
	awaitAlarm(t, "access_rules_differ", true, nodes...)
	awaitAlarm(t, "auth_plugins_differ", true, nodes...)
	wantResponse(t, nodes[0], 200, "GET", "/acl", nil, "consistent:false")
	wantResponse(t, nodes[0], 200, "GET", "/troubles", nil, "n2@127.0.0.1 (file rules", "n1@127.0.0.1, n2@127.0.0.1 (none); n3@127.0.0.1 (auth_username)")

	wantResponse(t, nodes[0], 200, "PUT", "/acl", object{"text": twoRules})
	wantResponse(t, nodes[0], 200, "PUT", "/plugins/auth_username/loaded", object{"loaded": false})
	awaitAlarm(t, "access_rules_differ", false, nodes...)
	awaitAlarm(t, "auth_plugins_differ", false, nodes...)
}
