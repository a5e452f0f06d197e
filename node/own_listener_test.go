package node_test

import (
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPluginURLsMustNotPointAtTheNode(t *testing.T) {
	t.Parallel()
	address := testkit.Address(t)
	n := start(t, map[string]string{
		"management.listener.http": address, "web.hook.api.url": "http://" + address, "auth.http.auth_req": "http://" + address + "/mqtt/auth",
	})
	for name, key := range map[string]string{"web_hook": "web.hook.api.url", "auth_http": "auth.http.auth_req"} {
		if err := n.Plugins().Load(t.Context(), name); err == nil || !strings.Contains(err.Error(), key+" points at this node's own listener") {
			t.Errorf("%s: got %v, want an error about %s", name, err, key)
		}
	}
	testkit.Must(t, n.Plugins().Unload(t.Context(), "management")) // another service may use the port now
	testkit.Must(t, n.Plugins().Load(t.Context(), "web_hook"))
}
