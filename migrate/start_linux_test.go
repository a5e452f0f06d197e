package migrate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// A shell passes such a path for --config <(envsubst <template), and only the first reader gets the content.
func TestConfigurationFromAPipe(t *testing.T) {
	r, w, err := os.Pipe()
	testkit.Must(t, err)
	defer r.Close()
	_, err = w.WriteString("mqtt.allow_anonymous = false\n")
	testkit.Must(t, err)
	testkit.Must(t, w.Close())
	o := newContainer(t, nil).options()
	o.File = fmt.Sprint("/dev/fd/", r.Fd())
	cfg, err := config.Load(table(), Prepare(table(), o))
	testkit.Must(t, err)
	if cfg.Bool("mqtt.allow_anonymous") {
		t.Error("the configuration admits anonymous clients")
	}
}

// After sudo -u, the parents of the working directory are often closed. A path that is too long has the same effect, even for root.
func TestWorkingDirectoryWithoutUsablePath(t *testing.T) {
	t.Chdir(t.TempDir())
	level := strings.Repeat("d", 250)
	for range 17 {
		testkit.Must(t, os.Mkdir(level, 0o700))
		t.Chdir(level)
	}
	load := func() *config.Config {
		t.Helper()
		cfg, err := config.Load(table(), Prepare(table(), config.LoadOptions{}))
		testkit.Must(t, err)
		return cfg
	}
	load()
	testkit.Must(t, os.Mkdir("etc", 0o700))
	testkit.WriteFile(t, "etc/base.hocon", []byte(builtIn))
	if cfg := load(); cfg.Bool("mqtt.allow_anonymous") || cfg.String("node.data_dir") != "data" {
		t.Errorf("the file is not in effect, or the data directory has moved: %v", config.Diff(table().Defaults(), cfg))
	}
}
