package node_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// oldDirectory returns a data directory as an earlier release left it, with these admin users.
func oldDirectory(t *testing.T, users ...string) string {
	dir := t.TempDir()
	s, err := raftstore.Open(raftstore.Options{Dir: dir})
	testkit.Must(t, err)
	for _, name := range users {
		testkit.Must(t, s.CreateUser(t.Context(), name, "public", ""))
	}
	testkit.Must(t, s.Close())
	return dir
}

// A token whose audience is not configured is refused, whichever release has created the directory.
func TestAudienceIsCheckedInEveryDirectory(t *testing.T) {
	t.Parallel()
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(`{"keys":[]}`)) }))
	defer issuer.Close()
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"aud": "other"}).SignedString([]byte("secret"))
	testkit.Must(t, err)
	for name, dir := range map[string]string{"new": t.TempDir(), "old": oldDirectory(t, "admin"), "old without users": oldDirectory(t)} {
		for _, audience := range []string{"", "*"} {
			n := start(t, map[string]string{
				"node.data_dir": dir, "plugins.loaded": "emqx_management,emqx_dashboard,emqx_auth_jwt",
				"auth.jwt.jwks": issuer.URL, "auth.jwt.secret": "secret", "auth.jwt.audience": audience, "mqtt.acl_nomatch": "auto",
				"mqtt.trust_usernames": "off",
			})
			if _, err := dial(t, n, "c", credentials("ann", token)); (err == nil) != (audience == "*") {
				t.Errorf("%s, with the audience %q: got %v", name, audience, err)
			}
			stop(t, n)
		}
	}
}

func TestMissingMetadataIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	settings := map[string]string{"node.data_dir": dir}
	stop(t, start(t, settings))
	for _, name := range []string{"raft/raft.db", "raft"} {
		testkit.Must(t, os.RemoveAll(filepath.Join(dir, name)))
		_, err := tryStart(t, settings)
		if node.ExitCode(err) != node.ExitData || !strings.Contains(err.Error(), "raft.db: the file is missing") || !strings.Contains(err.Error(), "store repair") {
			t.Errorf("without %s: got %v, want exit code 5 and advice", name, err)
		}
	}
}

func TestInterruptedFirstStart(t *testing.T) {
	t.Parallel()
	dir := oldDirectory(t)
	testkit.Must(t, os.RemoveAll(filepath.Join(dir, "raft"))) // the log is created after the other files
	start(t, map[string]string{"node.data_dir": dir})
}

func TestVolatileStoreBehindALink(t *testing.T) {
	t.Parallel()
	dir, tmpfs := t.TempDir(), t.TempDir()
	target := filepath.Join(tmpfs, "lacewing", "store")
	testkit.Must(t, os.Symlink(target, filepath.Join(dir, node.StoreDir)))
	settings := testkit.NodeSettings(map[string]string{"node.data_dir": dir})
	if _, err := run(t, node.Options{Settings: settings}); err == nil || !strings.Contains(err.Error(), target) {
		t.Fatalf("got %v, want an error that names the target of a store that must last", err)
	}
	settings["store.volatile"] = "true"
	for range 2 {
		n, err := run(t, node.Options{Settings: settings})
		testkit.Must(t, err)
		testkit.Must(t, n.Close(t.Context()))
		testkit.Must(t, os.RemoveAll(filepath.Dir(target)))
	}
}
