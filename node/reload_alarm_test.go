package node_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestFailedReloadRaisesAnAlarm(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca := testkit.NewCA(t)
	cert, key := ca.Write(t, dir)
	const rules = "{allow, all}."
	acl := testkit.WriteFile(t, filepath.Join(dir, "acl.conf"), []byte(rules))
	schema := testkit.WriteFile(t, filepath.Join(dir, "schema.json"), []byte("{}"))
	settings := testkit.NodeSettings(map[string]string{
		"node.data_dir": filepath.Join(dir, "data"), "mqtt.acl_file": acl, "schema_registry.schemas.s.type": "json", "schema_registry.schemas.s.file": schema,
		"listener.ssl.external": "127.0.0.1:0", "listener.ssl.external.certfile": cert, "listener.ssl.external.keyfile": key,
	})
	n, err := run(t, node.Options{Settings: settings, Load: func() (*config.Config, error) {
		return config.Load(node.Table(), config.LoadOptions{Set: testkit.Pairs(settings)})
	}})
	testkit.Must(t, err)
	for file, valid := range map[string][]byte{acl: []byte(rules), cert: ca.PEM(), schema: []byte("{}")} {
		for i, content := range [][]byte{[]byte("junk"), valid} {
			testkit.WriteFile(t, file, content)
			_, err := n.Reload(t.Context(), "acl", "certificates", "configuration")
			raised := slices.ContainsFunc(n.Engine().Alarms().List(), func(a engine.Alarm) bool {
				d, _ := alarm.Lookup(a.ID)
				return d == alarm.ReloadFailed
			})
			if want := i == 0; raised != want || (err != nil) != want {
				t.Errorf("%s: got the error %v and alarm %t, want a failure: %t", file, err, raised, want)
			}
		}
	}
}
