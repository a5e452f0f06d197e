package migrate

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/migrate/inventory"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// restartOnVolume stops n, which may be nil, and starts a node as the container image does. It returns the node's alarm about EMQX 5.
func restartOnVolume(t *testing.T, n *node.Node, dir string, environ ...string) (next *node.Node, alarm string) {
	if n != nil {
		nodetest.Close(t, n)
	}
	o := config.LoadOptions{Environ: environ, FindEMQX5: true}
	for key, value := range testkit.NodeSettings(keys{"node.data_dir": dir}) {
		o.Set = append(o.Set, key+"="+value)
	}
	cfg, err := config.Load(node.Table(), o)
	testkit.Must(t, err)
	next = nodetest.Run(t, node.Options{Config: cfg, Output: t.Output()})
	for _, a := range next.Engine().Alarms().List() {
		if a.ID == "unapplied_settings" {
			alarm = a.Summary
		}
	}
	return next, alarm
}

func writeClusterHOCON(t *testing.T, dir string) {
	testkit.Must(t, os.MkdirAll(filepath.Join(dir, "configs"), 0o700))
	testkit.WriteFile(t, filepath.Join(dir, "configs", "cluster.hocon"), []byte("authentication = [{mechanism = password_based, backend = built_in_database}]"))
}

func wantAnonymous(t *testing.T, n *node.Node, want string) {
	t.Helper()
	_, err := device(t, n, "anonymous", "", "")
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(strings.ToLower(err.Error()), want)) {
		t.Errorf("an anonymous client gets %v, want %q", err, want)
	}
}

func TestNewNodeOnAVolumeOfEMQX5(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeClusterHOCON(t, dir)
	n, _ := restartOnVolume(t, nil, dir)
	n, alarm := restartOnVolume(t, n, dir)
	wantAnonymous(t, n, "unavailable")
	_, err := tryImport(t, at(n), &inventory.Inventory{Plugins: []string{"auth_jwt"}, Settings: keys{"auth.jwt.pubkey": "/missing.pem"}})
	if err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Fatalf("the import of a plugin that cannot start gets %v", err)
	}
	wantAnonymous(t, n, "unavailable")
	advice := regexp.MustCompile(`"lacewing migrate ([^"]+)"`).FindStringSubmatch(alarm)
	out, err := command(append(strings.Fields(advice[1]), "-d", dir)...)
	if err != nil {
		t.Fatal(err, out)
	}
	if !n.Plugins().IsActive("auth_username") {
		t.Fatal("the import has loaded no plugin")
	}
	wantAnonymous(t, n, "not authorized")
	if n, alarm = restartOnVolume(t, n, dir); alarm != "" {
		t.Errorf("after the import: %s", alarm)
	}
	wantAnonymous(t, n, "not authorized")
}

func TestServingNodeOnlyReportsSettingsOfEMQX5(t *testing.T) {
	t.Parallel()
	const dns = "EMQX_CLUSTER__DISCOVERY_STRATEGY=dns"
	dir := t.TempDir()
	n, _ := restartOnVolume(t, nil, dir, dns)
	wantAnonymous(t, n, "unavailable")
	n, _ = restartOnVolume(t, n, dir, dns, "LACEWING_CLUSTER__DISCOVERY=manual")
	writeClusterHOCON(t, dir)
	n, alarm := restartOnVolume(t, n, dir, dns)
	wantAnonymous(t, n, "")
	says(t, alarm, "cluster.hocon", dns)
}
