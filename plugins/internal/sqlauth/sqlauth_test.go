package sqlauth_test

import (
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/authmysql"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

var descriptors = map[string]plugins.Descriptor{"auth.mysql": authmysql.Descriptor(), "auth.pgsql": authpgsql.Descriptor()}

func TestAddressWithoutQueryRaisesAnAlert(t *testing.T) {
	for prefix, d := range descriptors {
		t.Run(prefix, func(t *testing.T) {
			t.Parallel()
			plugintest.Idle(t, d, prefix+".server", prefix+".auth_query")
		})
	}
}

func TestRejectedQueryNamesItsKey(t *testing.T) {
	for prefix, d := range descriptors {
		address := testkit.Address(t)
		b := plugintest.Start(t, d, prefix+".server="+address)
		for key, query := range map[string]string{
			"auth_query":  "select p from u where site = '${client_attrs.site}'",
			"super_query": "select 1 from u where role like '%user%'",
			"acl_query":   "select * from r where p = '%P'",
		} {
			err := b.TryConfigure(map[string]string{prefix + ".server": address, prefix + "." + key: query})
			if err == nil || !strings.Contains(err.Error(), prefix+"."+key+": ") {
				t.Errorf("%s: got %v, want an error that names %s.%s", query, err, prefix, key)
			}
		}
	}
}

func TestPostgreSQLIgnoresVariablesOfLibpq(t *testing.T) {
	for name, value := range map[string]string{"PGSERVICE": "other", "PGSSLROOTCERT": "/no/such/file", "PGSSLMODE": "verify-full", "PGPORT": "x"} {
		t.Setenv(name, value)
	}
	plugintest.Start(t, authpgsql.Descriptor(), "auth.pgsql.server="+testkit.Address(t), "auth.pgsql.auth_query=select 1")
	if got := os.Getenv("PGSERVICE"); got != "other" {
		t.Errorf("PGSERVICE: got %q, want it unchanged", got)
	}
}
