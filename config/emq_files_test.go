package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
)

// People mount what they need into EMQ's images: the main file, or one file beside the one of the image.
func TestBrought(t *testing.T) {
	for _, c := range []struct {
		name      string
		files     map[string]string
		key, want string // a key, and its value without the folder
	}{
		{"nothing", nil, "mqtt.allow_anonymous", "auto"},
		{"main file", map[string]string{"emqx/etc/emqx.conf": "allow_anonymous = false"}, "mqtt.allow_anonymous", "false"},
		{"of the older release", map[string]string{"emqttd/etc/emq.conf": "mqtt.allow_anonymous = false"}, "compat.release", "2.3"},
		{"access rules alone", map[string]string{"emqx/etc/acl.conf": "{deny, all}."}, "mqtt.acl_file", "/emqx/etc/acl.conf"},
		{"certificate alone", map[string]string{"emqx/etc/certs/key.pem": "", "emqx/etc/certs/cert.pem": ""}, "listener.wss.external.keyfile", "/emqx/etc/certs/key.pem"},
		{"plugin alone", map[string]string{"emqx/etc/plugins/emqx_retainer.conf": "retainer.max_payload_size = 7KB"}, "compat.release", "3.0"},
		{"list of plugins alone", map[string]string{"emqx/data/loaded_plugins": "{emqx_retainer, true}."}, "plugins.loaded", "emqx_retainer"},
		{"list of the older release", map[string]string{"emqx/data/loaded_plugins": "emq_retainer.", "emqttd/data/loaded_plugins": "emq_retainer."}, "compat.release", "2.3"},
		{"a main file first", map[string]string{"emqx/etc/acl.conf": "", "emqttd/etc/emq.conf": ""}, "compat.release", "2.3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range c.files {
				name = filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			cfg, err := config.Load(full(t).Table(), config.LoadOptions{Brought: []string{filepath.Join(dir, "emqx/etc/emqx.conf"), filepath.Join(dir, "emqttd/etc/emq.conf")}})
			if err != nil {
				t.Fatal(err)
			}
			want := c.want
			if want[0] == '/' {
				want = filepath.Join(dir, want)
			}
			if got := cfg.Text(c.key); got != want {
				t.Errorf("%s: got %q, want %q", c.key, got, want)
			}
		})
	}
}
