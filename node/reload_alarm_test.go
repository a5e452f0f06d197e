package node_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/alarm"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestFailedReloadRaisesAnAlarm(t *testing.T) {
	dir := t.TempDir()
	ca := testkit.NewCA(t)
	cert, key := ca.Write(t, dir)
	const rules = "{allow, all}."
	acl := testkit.WriteFile(t, filepath.Join(dir, "acl.conf"), []byte(rules))
	n := start(t, map[string]string{
		"mqtt.acl_file": acl, "listener.ssl.external": "127.0.0.1:0", "listener.ssl.external.certfile": cert, "listener.ssl.external.keyfile": key,
	})
	for file, valid := range map[string][]byte{acl: []byte(rules), cert: ca.PEM()} {
		for i, content := range [][]byte{[]byte("junk"), valid} {
			testkit.WriteFile(t, file, content)
			_, err := n.Reload(t.Context())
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
