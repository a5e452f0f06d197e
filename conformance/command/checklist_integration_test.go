//go:build integration

package command

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The node cannot list the rules in Redis, so it must not pass them while users can choose their client IDs.
func TestChecklistVerdictOnRulesInRedis(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, "s")
	client := testkit.Program(t, "redis-cli")
	addRule := func() error {
		return exec.Command(client, "-s", socket, "HSET", "mqtt_acl:pump1", "dev/%c/#", "3").Run()
	}
	servertest.Run(t, addRule, testkit.Program(t, "redis-server"), "--dir", dir, "--unixsocket", socket, "--port", "0", "--save", "")
	t.Setenv("LACEWING_AUTH__REDIS__SERVER", socket)
	setup{
		settings: "plugins.loaded=management,dashboard,auth_username,auth_redis auth.redis.acl_cmd=HGETALL~mqtt_acl:%u" + unboundIDs,
		want:     "client_ids=unknown", misuse: controlsPump2(login{id: "pump2"}),
	}.confirm(t)
}
