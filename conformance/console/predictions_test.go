//go:build integration

package console

import (
	"context"
	"encoding/pem"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

// TestPredictions checks what the pages claim about names, logins and messages on one node.
func TestPredictions(t *testing.T) {
	t.Parallel()
	programs(t)
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isRightLogin := r.FormValue("username") == "meter" && r.FormValue("password") == "right"
		if !isRightLogin && r.FormValue("topic") != "meters/7" {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	t.Cleanup(backend.Close)
	secure := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	secure.Config.ErrorLog = log.New(t.Output(), "", 0)
	secure.StartTLS()
	t.Cleanup(secure.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw}), 0o600))

	n := nodetest.Run(t, node.Options{Settings: map[string]string{
		"cluster.listen": "off", "listener.ws.external": "127.0.0.1:0", "listener.ws.external.mqtt_path": "/ws",
		"listener.tcp.open": "127.0.0.1:0", "listener.tcp.open.zone": "open", "zone.open.allow_anonymous": "true", "zone.open.enable_authn": "off",
		"auth.http.auth_req": backend.URL, "auth.http.acl_req": backend.URL, "auth.http.super_req": "",
	}})
	testkit.Must(t, n.Store().CreateUser(t.Context(), "ada", "a password", ""))
	runSteps(t, []string{"run.mjs", loadBalancer(t, []*node.Node{n}), "predictions", secure.URL, ca}, func(string) {})
}

// TestNodesDown uses the pages of one node while the others stop.
func TestNodesDown(t *testing.T) {
	t.Parallel()
	programs(t)
	nodes := cluster(t)
	testkit.Must(t, nodes[0].Store().CreateUser(t.Context(), "ada", "a password", ""))
	stopsAfter := map[string]*node.Node{"a drained node has a notice": nodes[2], "access rules are changed with a node down": nodes[1]}
	runSteps(t, []string{"run.mjs", loadBalancer(t, nodes[:1]), "nodes-down", endpoint(t)}, func(step string) {
		if n := stopsAfter[step]; n != nil {
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
			defer cancel()
			testkit.Must(t, n.Close(ctx))
		}
	})
}
