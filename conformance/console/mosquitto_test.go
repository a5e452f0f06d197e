//go:build integration

package console

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/cli/migrate"
	"github.com/lacewing-mqtt/lacewing/cli/migrate/mosquitto"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func TestMosquittoFiles(t *testing.T) {
	t.Parallel()
	programs(t)
	dir := t.TempDir()
	const hash = "$6$dHdlbHZlIGJ5dGVz$oVMYq+bpyGSukllfY8G/BwgLqTIAw9BrXgAOPSc8vg1V/thNI/ExEbZhTQHqP/DIk0w9bWIDUve2ZYQQLGvYUw=="
	conf := "per_listener_settings true\nlistener 1883\npassword_file " + filepath.Join(dir, "passwd") + "\nacl_file " + filepath.Join(dir, "rules") +
		"\nlistener 8083\nprotocol websockets\nallow_anonymous true\n"
	for name, text := range map[string]string{"mosquitto.conf": conf, "passwd": "bob:" + hash + "\neve:" + hash + "\n", "rules": "user bob\ntopic home/#\nuser kitchen\ntopic read home/#\n"} {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	o := config.LoadOptions{Set: []string{"node.data_dir=" + filepath.Join(dir, "data"), "listener.tcp.external=127.0.0.1:0", "listener.ws.external=127.0.0.1:0", "dashboard.listener.http=127.0.0.1:0"}}
	table := node.Table()
	cfg, err := config.Load(table, migrate.PrepareMosquitto(table, o, &mosquitto.Deployment{File: filepath.Join(dir, "mosquitto.conf")}))
	testkit.Must(t, err)
	n := nodetest.Run(t, node.Options{Config: cfg})
	hidden, err := raftstore.NewCredential("auth_username", "eve", "sha256", "stored")
	testkit.Must(t, err)
	testkit.Must(t, n.Store().PutCredential(t.Context(), hidden, raftstore.IfAbsent))
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	stored, err := raftstore.NewCredential("auth_username", "kitchen", "sha256", "right")
	testkit.Must(t, err)
	testkit.Must(t, n.Store().PutCredential(t.Context(), stored, raftstore.IfAbsent))
	testkit.Must(t, nodetest.Dial(t, n.Addr("mqtt:tcp external"), login("kitchen", "kitchen", "right")).Subscribe("#", 0))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "mosquitto"}, func(string) {})
}
