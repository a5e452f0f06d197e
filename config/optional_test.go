package config_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// installation returns the options of the container image, for an empty installation below dir.
func installation(t *testing.T) (dir string, o config.LoadOptions) {
	dir = t.TempDir()
	for _, name := range []string{"etc", "data"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
	}
	return dir, config.LoadOptions{Brought: []string{filepath.Join(dir, "etc", "emqx.conf")}, Set: []string{"node.data_dir=" + filepath.Join(dir, "data")}}
}

// A link to itself gives an error other than "does not exist", even to root.
func TestOnlyAMissingFileIsAbsent(t *testing.T) {
	for _, name := range []string{"etc", "etc/emqx.conf", "etc/acl.conf", "etc/certs", "etc/plugins", "data/loaded_plugins"} {
		dir, o := installation(t)
		path := filepath.Join(dir, name)
		testkit.Must(t, os.RemoveAll(path))
		testkit.Must(t, os.Symlink(path, path))
		if _, err := config.Load(coreTable(t), o); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: got %v, want an error with the path", name, err)
		}
	}
	for _, name := range []string{"etc", "etc/certs", "etc/plugins"} {
		dir, o := installation(t)
		testkit.Must(t, os.RemoveAll(filepath.Join(dir, name)))
		testkit.WriteFile(t, filepath.Join(dir, name), nil)
		if _, err := config.Load(coreTable(t), o); err != nil {
			t.Errorf("a file in place of %s: %v", name, err)
		}
	}
}

func TestLinkWithoutTargetIsNotAbsent(t *testing.T) {
	link := filepath.Join(t.TempDir(), "acl.conf")
	testkit.Must(t, os.Symlink(filepath.Join(t.TempDir(), "unmounted"), link))
	if _, err := os.Stat(link); config.IsAbsent(link, err) {
		t.Error("the link counts as absent")
	}
}

func TestDefaultACLFileIsFirstBesideTheConfiguration(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.Must(t, os.Mkdir("etc", 0o700))
	testkit.WriteFile(t, config.DefaultACLFile, nil)
	dir := t.TempDir()
	beside := testkit.WriteFile(t, filepath.Join(dir, "acl.conf"), nil)
	if got := load(t, config.LoadOptions{File: testkit.WriteFile(t, filepath.Join(dir, "lacewing.conf"), nil)}).Path(config.ACLFileKey); got != beside {
		t.Errorf("got %s, want %s", got, beside)
	}
}

func TestOverriddenVariableOfEMQIsNoticed(t *testing.T) {
	notices := load(t, config.LoadOptions{Environ: []string{"EMQX_NODE__DATA_DIR=/mnt", "LACEWING_NODE__DATA_DIR=/data"}}).Notices()
	if text := strings.Join(notices, "\n"); !strings.Contains(text, "EMQX_NODE__DATA_DIR: node.data_dir has no effect") {
		t.Errorf("got %q", text)
	}
}
