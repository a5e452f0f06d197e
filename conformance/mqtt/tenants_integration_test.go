//go:build integration

package mqtt

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"sync"
	"testing"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

// TestSuiteInTwoTenants runs this suite in two tenants of one node at once. Both runs use the same client IDs and topics.
func TestSuiteInTwoTenants(t *testing.T) {
	if foreign() || testing.Short() {
		t.Skip("it runs the whole suite twice against a node of this process")
	}
	tenants, settings := []string{"acme", "bolt"}, maps.Clone(nodeSettings)
	settings["node.data_dir"] = t.TempDir()
	for _, name := range tenants {
		for _, listener := range []string{"listener.tcp." + name, "listener.ws." + name} {
			settings[listener], settings[listener+".tenant"] = "127.0.0.1:0", name
		}
	}
	n, err := node.Start(t.Context(), node.Options{Settings: settings, Output: &logBuffer{}})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, n.Close(context.Background())) }()
	for _, name := range tenants {
		_, err := n.Services().Tenants.SaveTenant(t.Context(), name, api.TenantSpec{})
		testkit.Must(t, err)
	}
	var runs sync.WaitGroup
	for _, name := range tenants {
		run := exec.CommandContext(t.Context(), os.Args[0])
		run.Env = append(os.Environ(), "LACEWING_CONFORMANCE_RUN_ID="+runID,
			"LACEWING_CONFORMANCE_ADDR="+n.Addr("mqtt:tcp "+name), "LACEWING_CONFORMANCE_WS_ADDR="+n.Addr("mqtt:ws "+name))
		runs.Go(func() {
			if out, err := run.CombinedOutput(); err != nil {
				t.Errorf("the suite in tenant %s: %v\n%s", name, err, out)
			}
		})
	}
	runs.Wait()
	for _, u := range n.Engine().TenantUsage() {
		if u.MessagesIn == 0 || u.MessagesOut == 0 {
			t.Errorf("the suite has not run in the tenant: %+v", u)
		}
	}
}
