package node_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
)

func TestSettingsThatAwaitARestart(t *testing.T) {
	t.Parallel()
	own := testkit.NodeSettings(map[string]string{"node.data_dir": filepath.Join(t.TempDir(), "data")})
	file := maps.Clone(own)
	load := func() (*config.Config, error) {
		return config.Load(node.Table(), config.LoadOptions{Set: testkit.Pairs(file)})
	}
	cfg, err := load()
	testkit.Must(t, err)
	n, err := run(t, node.Options{Config: cfg, Load: load})
	testkit.Must(t, err)
	for _, c := range []struct {
		change map[string]string
		alarm  string // a part of its summary, or "" for none
	}{
		{map[string]string{"node.reserved_descriptors": "77"}, ""},
		{map[string]string{"node.reserved_descriptors": "77", "listener.tcp.external": "off"}, "listener.tcp.external is still open"},
		{map[string]string{"node.reserved_descriptors": "77", "mqtt.allow_anonymous": "false"}, "listener.tcp.external: allow_anonymous"},
		{map[string]string{"plugins.loaded": "emqx_dashboard,emqx_auth_username"}, "auth_username"},
		{nil, ""},
	} {
		file = maps.Clone(own)
		maps.Copy(file, c.change)
		if err := n.ReloadConfig(t.Context()); (err == nil) != (c.change == nil) {
			t.Fatalf("%v: reload: %v", c.change, err)
		}
		summary := ""
		for _, a := range n.Engine().Alarms().List() {
			if a.ID == "restart_required" {
				summary = a.Summary
			}
		}
		if (summary == "") != (c.alarm == "") || !strings.Contains(summary, c.alarm) {
			t.Errorf("%v: got the alarm %q, want %q", c.change, summary, c.alarm)
		}
		pending := map[string]string{}
		for _, row := range expect(t, n, 200, "GET", "/api/node/configs", nil).([]any) {
			if row := row.(map[string]any); row["pending"] != nil {
				pending[fmt.Sprint(row["key"])] = fmt.Sprint(row["pending"])
			}
		}
		for key, want := range c.change {
			if pending[key] != want {
				t.Errorf("%s: got the pending value %q, want %q", key, pending[key], want)
			}
		}
		if c.change == nil && len(pending) > 0 {
			t.Errorf("got the pending values %v after the file was reverted", pending)
		}
	}
}
