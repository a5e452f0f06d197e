package node

import (
	"context"
	"errors"
	"log/slog"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// heldNode starts a node that puts nothing into effect until release is called.
func heldNode(t *testing.T) (n *Node, release func()) {
	t.Helper()
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data"), "cluster.listen": "off"})
	n, err := Start(t.Context(), Options{Settings: settings, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close(context.Background()) })
	held := make(chan struct{})
	hold, release := context.WithCancel(t.Context())
	go n.plugins.Reconfigure(hold, func(plugins.Refresh) error {
		close(held)
		<-hold.Done()
		return nil
	})
	<-held
	return n, release
}

// TestReadsFollowTheStore changes the stored configuration behind the back of a node whose watcher is held back, as
// after a pause: what shows the configuration or the plugins waits for it, or says that it may be old.
func TestReadsFollowTheStore(t *testing.T) {
	t.Parallel()
	n, release := heldNode(t)
	get := func(path string) (body string, stale bool) {
		w := httptest.NewRecorder()
		n.httpHandler(impl.Control).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if w.Code != 200 {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
		return w.Body.String(), w.Header().Get("X-Cluster-Stale") == "true"
	}
	paths := []string{
		"/api/v2/configs", "/api/v2/nodes/" + n.name + "/plugin_configs/emq_retainer", "/api/v2/nodes/" + n.name + "/plugins",
		"/api/v3/configs", "/api/v3/nodes/" + n.name + "/configs", "/api/v3/nodes/" + n.name + "/plugin_configs/emqx_retainer", "/api/v3/plugins",
		ControlPath + "/configs", ControlPath + "/plugins",
	}
	const value = "7654321"
	for _, key := range []string{"acl_cache_max_size", "retainer.max_retained_messages"} {
		if err := n.meta.SetConfig(t.Context(), raftstore.Cluster, key, value); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range paths {
		if _, stale := get(path); !stale {
			t.Errorf("%s: an old answer is not marked", path)
		}
	}
	release()
	for _, path := range paths {
		deadline := time.Now().Add(testkit.Timeout)
		body, stale := get(path)
		for stale && time.Now().Before(deadline) {
			body, stale = get(path)
		}
		if stale || !strings.HasSuffix(path, "plugins") && !strings.Contains(body, value) {
			t.Errorf("%s: marked %t, without the value: %s", path, stale, body)
		}
	}
}

// A request stores a value, sees that the node rejects it, and rolls it back. The node's own watcher sees it too.
func TestRolledBackValueIsNotLogged(t *testing.T) {
	t.Parallel()
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir(), "cluster.listen": "off"})
	log := &testkit.Log{}
	n, err := Start(t.Context(), Options{Settings: settings, Output: log})
	testkit.Must(t, err)
	defer n.Close(context.Background())
	testkit.Must(t, n.meta.SetConfig(t.Context(), raftstore.Cluster, config.ACLFileKey, filepath.Join(t.TempDir(), "missing")))
	testkit.Eventually(t, "the value is rejected", func() bool { _, _, rejected := n.conf.progress.get(); return rejected != nil })
	testkit.Must(t, n.meta.DeleteConfig(t.Context(), raftstore.Cluster, config.ACLFileKey))
	testkit.Eventually(t, "the rollback is applied", func() bool { return n.awaitApplied(t.Context()) })
	testkit.Must(t, n.Close(t.Context()))
	if strings.Contains(log.String(), "level=ERROR") {
		t.Errorf("an error was logged:\n%s", log)
	}
}

func TestRejectedValueThatStaysIsLogged(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		log := &testkit.Log{}
		r := &rejectionLog{log: slog.New(slog.NewTextHandler(log, nil))}
		for _, err := range []error{errors.New("first"), nil, errors.New("second")} {
			r.update(err)
			time.Sleep(rollbackWait - time.Second)
		}
		time.Sleep(time.Hour)
		if got := log.String(); strings.Count(got, "level=ERROR") != 1 || !strings.Contains(got, "err=second") {
			t.Errorf("got %q, want one error about the second value", got)
		}
	})
}
