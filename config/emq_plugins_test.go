package config_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/config"
)

func TestPluginFilesInDirectoryWithPatternCharacters(t *testing.T) {
	for _, name := range []string{"emqx [old]", "emqx[", `emqx\*`} {
		dir := folder(t, map[string]string{
			name + "/etc/emqx.conf":               "",
			name + "/etc/plugins/emqx_a.conf":     "allow_anonymous = false",
			name + "/etc/plugins/emqx_a.conf.bak": "not a setting",
		})
		if load(t, config.LoadOptions{File: filepath.Join(dir, name, "etc/emqx.conf")}).Bool("mqtt.allow_anonymous") {
			t.Errorf("%s: the plugin file was not read", name)
		}
	}
}

func TestPlainNumberAsDurationInEMQFile(t *testing.T) {
	table, err := config.NewTable(config.Core(), []config.Key{{Name: "statsd.interval", Type: config.Duration, Default: "1s", Doc: "Interval."}})
	if err != nil {
		t.Fatal(err)
	}
	dir := folder(t, map[string]string{"etc/emqx.conf": "", "etc/plugins/emqx_statsd.conf": "statsd.interval = 15000"})
	c, err := config.Load(table, config.LoadOptions{File: filepath.Join(dir, "etc/emqx.conf")})
	if err != nil || c.Duration("statsd.interval") != 15*time.Second {
		t.Errorf("got %v, want an interval of 15 seconds", err)
	}
}

func TestShortExampleComesFirst(t *testing.T) {
	var short, whole bytes.Buffer
	table := coreTable(t)
	if table.ShortExample(&short) != nil || table.Example(&whole) != nil {
		t.Fatal("cannot write the examples")
	}
	common, _, _ := strings.Cut(short.String(), "\n## For all other keys")
	if lines := strings.Count(common, "\n"); lines > 50 || !strings.HasPrefix(whole.String(), common) {
		t.Errorf("the full example does not begin with a short one (%d lines):\n%s", lines, common)
	}
	seen := map[string]bool{}
	for line := range strings.Lines(whole.String()) {
		if setting, ok := strings.CutPrefix(line, "# "); ok {
			key, _, _ := strings.Cut(setting, " =")
			if seen[key] {
				t.Errorf("%s appears twice", key)
			}
			seen[key] = true
		}
	}
}
