package node_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestPathOfAPasswordFileIsNotAPassword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg, err := config.Load(node.Table(), config.LoadOptions{
		Set:     testkit.Pairs(testkit.WithoutPassword(testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(dir, "data")}))),
		Environ: []string{`EMQX_DASHBOARD__DEFAULT_PASSWORD="file://` + filepath.Join(dir, "password") + `"`},
	})
	testkit.Must(t, err)
	if _, err := run(t, node.Options{Config: cfg}); node.ExitCode(err) != node.ExitConfig || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v, want a configuration error about the file", err)
	}
}

func TestEmptyDefaultPasswordNamesItsVariable(t *testing.T) {
	t.Parallel()
	const variable = "EMQX_DASHBOARD__DEFAULT_PASSWORD"
	cfg, err := config.Load(node.Table(), config.LoadOptions{
		Set:     testkit.Pairs(testkit.WithoutPassword(testkit.NodeSettings(map[string]string{"node.data_dir": t.TempDir()}))),
		Environ: []string{variable + "="},
	})
	testkit.Must(t, err)
	if _, err := run(t, node.Options{Config: cfg}); err == nil || !strings.Contains(err.Error(), variable) {
		t.Errorf("got %v, want an error that names %s", err, variable)
	}
}
