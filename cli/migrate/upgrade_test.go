package migrate

import (
	"archive/zip"
	"os"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// testdata/level5.zip is the data directory of a node of feature level 5, the last without imports: a user, a session with
// a queued message, and that message retained.
func TestIntoAnOlderDataDirectory(t *testing.T) {
	t.Parallel()
	old, err := zip.OpenReader("testdata/level5.zip")
	testkit.Must(t, err)
	defer old.Close()
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, old))
	n := start(t, keys{"node.data_dir": dir})
	mustImport(t, at(n), fleet(t))
	n = restart(t, n)
	checkSecured(t, n)
	c, err := device(t, n, "earlier", "before", "its-password")
	testkit.Must(t, err)
	if m, err := c.Message(); err != nil || m.Payload != "kept" || n.Engine().RetainedOf("before") == nil {
		t.Errorf("got %v, %v; want the message, and that it is retained", m, err)
	}
}
