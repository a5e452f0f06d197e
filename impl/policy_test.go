package impl

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/impl/control"
	"github.com/lacewing-mqtt/lacewing/internal/caller"
)

// Each of these policies exempts an operation from a protection or adds one, so a change must be deliberate.
func TestDeclaredPolicies(t *testing.T) {
	for _, tt := range []struct {
		name string
		has  func(*operation) bool
		want string
	}{
		{"x-health", func(op *operation) bool { return op.health && !op.metrics }, `lacewing.list_troubles node.cluster_status node.node_status
			v2.list_metrics v2.list_node_alarms v2.list_node_metrics v2.list_node_stats v2.list_stats
			v3.list_all_alarms v3.list_all_metrics v3.list_node_alarms v3.list_node_metrics v3.list_stats v3.lookup_node_stats
			v5.get_metrics v5.get_stats v5.get_status v5.list_alarms`},
		{"x-leased", func(op *operation) bool { return op.leased }, `
			lacewing.create_ban lacewing.delete_ban lacewing.get_client lacewing.publish_batch lacewing.publish_message lacewing.send_request
			v2.lookup_client v2.lookup_session v2.mqtt_publish
			v3.create_banned v3.delete_banned v3.lookup_connections v3.lookup_session v3.mqtt_publish
			v4.get_client v4.publish v4.publish_batch
			v5.create_ban v5.delete_ban v5.get_client v5.publish v5.publish_bulk`},
		{"x-checks-password", func(op *operation) bool { return op.checksPassword && !op.open }, "v2.change_pwd v3.change_pwd v5.change_pwd"},
		{"x-max-body-follows", func(op *operation) bool { return op.bodyFollows == withPacketSize },
			"lacewing.publish_batch lacewing.publish_message lacewing.send_request v4.publish v4.publish_batch v5.publish v5.publish_bulk"},
		{"the limit that migrate assumes", func(op *operation) bool { return op.maxBody == control.MaxImport }, "node.import_batch node.import_setup"},
	} {
		var got []string
		for _, op := range publicOperations() {
			if tt.has(op.operation) {
				got = append(got, op.api+"."+op.id)
			}
		}
		slices.Sort(got)
		if want := strings.Fields(tt.want); !slices.Equal(got, want) {
			t.Errorf("%s:\n got %v\nwant %v", tt.name, got, want)
		}
	}
}

func TestPoliciesAreWellFormed(t *testing.T) {
	readme, err := os.ReadFile("../openapi/README.md")
	if err != nil {
		t.Fatal(err)
	}
	all := publicOperations()
	for _, list := range operationsPeer().byMethod {
		for _, op := range list {
			all = append(all, publicOperation{operation: op, api: "node"})
		}
	}
	for _, op := range all {
		name := op.api + " " + op.id
		for extension := range op.route.Operation.Extensions {
			if !strings.Contains(string(readme), "\n| `"+extension+"` |") {
				t.Errorf("%s has %s, which is not in the table of openapi/README.md", name, extension)
			}
		}
		switch isMemberPath := strings.HasPrefix(op.route.Path, "/peer/"); {
		case op.peer != isMemberPath:
			t.Errorf("%s must have x-lacewing-listeners: [cluster] exactly if its path begins with /peer/", name)
		case !slices.Contains([]bodyGrowth{"", withPacketSize, withMemory}, op.bodyFollows):
			t.Errorf("%s: unknown x-max-body-follows %q", name, op.bodyFollows)
		case op.maxBody <= 0 && (op.api != "node" || op.peer):
			t.Errorf("%s has no limit for its body", name)
		case op.open && !op.peer && (op.maxBody > 16<<10 || op.bodyFollows != ""):
			t.Errorf("%s needs no credentials, but accepts a large body", name)
		}
	}
}

// countingReader counts the bytes that were read.
type countingReader struct {
	io.Reader
	n int
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += n
	return n, err
}

func TestPublishFollowsThePacketSize(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct {
		packetSize string
		payload    int
		user       string
		want       int
	}{
		{"1MB", 8 * mib, "admin", http.StatusBadRequest},
		{"16MB", 9 * mib, "admin", http.StatusOK},
		{"16MB", 9 * mib, "unknown", http.StatusUnauthorized},
		{"16MB", 9 * mib, "viewer", http.StatusForbidden},
	} {
		b := newBench(t, "mqtt.max_packet_size="+tt.packetSize)
		if err := b.store.CreateUserWithRole(t.Context(), "viewer", "public", "", string(caller.Viewer)); err != nil {
			t.Fatal(err)
		}
		body := &countingReader{Reader: strings.NewReader(fmt.Sprintf(`{"topic": "t", "payload": "%s"}`, strings.Repeat("x", tt.payload)))}
		r := httptest.NewRequest(http.MethodPost, "http://localhost/api/lacewing/v1/publish", body)
		r.RemoteAddr = near + ":40000"
		r.SetBasicAuth(tt.user, "public")
		w := httptest.NewRecorder()
		b.server.Handler(Dashboard).ServeHTTP(w, r)
		switch {
		case w.Code != tt.want:
			t.Errorf("%+v: got %d %.200s", tt, w.Code, w.Body)
		case w.Code == http.StatusBadRequest && !strings.Contains(w.Body.String(), "the limit is 8388608 bytes"):
			t.Errorf("%+v: got %.200s, want the limit of 8 MiB", tt, w.Body)
		case tt.user != "admin" && body.n > 0:
			t.Errorf("%d bytes were read from a caller that is not authorized", body.n)
		}
	}
}
