package config_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/lacewing-mqtt/lacewing/config"
)

// folder writes files into a new folder and returns it.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestSaved reads one file as different programs save it.
func TestSaved(t *testing.T) {
	const text = "# Größe\nnode.name = plant@127.0.0.1\nmqtt.allow_anonymous = false\n\nmqtt.max_packet_size = 2MB\n"
	wide := func(s string, big bool) string {
		var b []byte
		for _, u := range utf16.Encode([]rune(s)) {
			if big {
				b = append(b, byte(u>>8), byte(u))
			} else {
				b = append(b, byte(u), byte(u>>8))
			}
		}
		return string(b)
	}
	for name, saved := range map[string]string{
		"LF": text, "CR LF": strings.ReplaceAll(text, "\n", "\r\n"), "CR": strings.ReplaceAll(text, "\n", "\r"), "no line end": strings.TrimSpace(text),
		"mark": "\ufeff" + text, "UTF-16LE": wide("\ufeff"+text, false), "UTF-16BE": wide("\ufeff"+text, true),
		"Latin-1 in a comment": strings.Replace(text, "öß", "\xf6\xdf", 1),
		"quotes":               strings.NewReplacer("false", `"false"`, "2MB", "'2MB'").Replace(text),
	} {
		c := load(t, config.LoadOptions{File: file(t, saved)})
		if c.String("node.name") != "plant@127.0.0.1" || c.Bool("mqtt.allow_anonymous") || c.Bytes("mqtt.max_packet_size") != 2<<20 {
			t.Errorf("%s: got %s, %v, %d", name, c.String("node.name"), c.Bool("mqtt.allow_anonymous"), c.Bytes("mqtt.max_packet_size"))
		}
	}
	for saved, want := range map[string]string{
		`node.name = "plant@127.0.0.1"`:      "is enclosed in quotes",
		"node.name = a@h\nx\x00\x00y = 1":    "contains zero bytes",
		wide(text, false):                    "save it as UTF-8",
		wide(text, true):                     "save it as UTF-8",
		strings.Repeat("# comment\n", 500e3): "is larger than",
	} {
		if _, err := config.Load(coreTable(t), config.LoadOptions{File: file(t, saved)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: got %v, want %q", saved, err, want)
		}
	}
}

// The last of two lines for one key holds, as in EMQ.
func TestTwice(t *testing.T) {
	c := load(t, config.LoadOptions{File: file(t, "log.format = json\nlog.format = text\n")})
	if got := c.Notices(); c.String("log.format") != "text" || len(got) != 1 || !strings.HasSuffix(got[0], ":2: log.format is also set on line 1; the later value applies") {
		t.Errorf("got %s, %q", c.String("log.format"), got)
	}
}

// TestEarlyNames reads a file with the names, the units and the values of EMQ 2.0.
func TestEarlyNames(t *testing.T) {
	dir := folder(t, map[string]string{"etc/emq.conf": `
node.smp = auto
mqtt.client_idle_timeout = 30
mqtt.session.retry_interval = 60
mqtt.session.expired_after = 1d
mqtt.queue.max_length = infinity
mqtt.queue.qos0 = false
mqtt.listener.tcp = 2883
mqtt.listener.tcp.rate_limit = 100,10
mqtt.listener.http = 9083
mqtt.listener.https = 9084
mqtt.listener.https.handshake_timeout = 15
mqtt.plugins.loaded_file = data/loaded_plugins
`, "data/loaded_plugins": "emq_recon.\nemq_auth_username.\n"})
	c := load(t, config.LoadOptions{File: filepath.Join(dir, "etc/emq.conf")})
	z := c.Zone("external")
	if z.IdleTimeout != 30*time.Second || z.RetryInterval != time.Minute || z.SessionExpiry != 24*time.Hour || z.MaxMqueueLen != 0 || z.MqueueStoreQoS0 {
		t.Errorf("zone: got %+v", z)
	}
	var open []string
	for _, l := range c.Listeners() {
		open = append(open, l.Type+" "+l.Name+" "+l.Address)
		if l.Type == "tcp" && (l.ByteRate != 10<<10 || l.ByteBurst != 100<<10) {
			t.Errorf("rate: got %g with a burst of %d", l.ByteRate, l.ByteBurst)
		}
	}
	if want := []string{"tcp external 2883", "ws external 9083", "wss external 9084"}; !slices.Equal(open, want) {
		t.Errorf("listeners: got %q, want %q", open, want) // what the file does not name is closed in EMQ
	}
	if names, given := c.LoadedPlugins(); !given || !slices.Equal(names, []string{"emq_recon", "emq_auth_username"}) {
		t.Errorf("plugins: got %q, %v", names, given)
	}
	if got := c.String("management.v2_aggregates") + " " + c.String("management.v3_dialect") + " " + c.String("compat.release"); got != "array items 2.3" {
		t.Errorf("defaults of the release: got %s", got)
	}
}

// TestFolder reads EMQ's folder whole.
func TestFolder(t *testing.T) {
	files := map[string]string{
		"etc/emqx.conf":                 "acl_file = etc/acl.conf\nplugins.loaded_file = data/loaded_plugins\nos_mon.procmem_high_watermark = 5%\nlistener.ssl.external = 8883\nlistener.ssl.external.certfile = etc/certs/cert.pem\ncluster.discovery = k8s\n",
		"etc/acl.conf":                  "{allow, all}.\n",
		"etc/certs/cert.pem":            "",
		"etc/plugins/emqx_modules.conf": "broker.sys_interval = 7s\n",
		"etc/plugins/plant.conf":        "plant.colour = green\n",
		"etc/plugins/notes.txt":         "not a configuration",
		"data/loaded_plugins":           "%% the usual ones\n{emqx_retainer, true}.\n{emqx_recon, false}.\nemqx_dashboard.\n",
	}
	dir := folder(t, files)
	c := load(t, config.LoadOptions{File: filepath.Join(dir, "etc/emqx.conf")})
	if names, given := c.LoadedPlugins(); !given || !slices.Equal(names, []string{"emqx_retainer", "emqx_dashboard"}) {
		t.Errorf("plugins: got %q, %v", names, given)
	}
	if got, want := c.Path("mqtt.acl_file"), filepath.Join(dir, "etc/acl.conf"); got != want {
		t.Errorf("access rules: got %s, want %s", got, want)
	}
	if ls := c.Listeners(); len(ls) != 1 || ls[0].TLS.CertFile != filepath.Join(dir, "etc/certs/cert.pem") {
		t.Errorf("listeners: got %+v", ls)
	}
	if c.Duration("broker.sys_interval") != 7*time.Second || c.String("management.v3_dialect") != "code" || c.String("cluster.discovery") != "manual" {
		t.Errorf("got %v, %s, %s", c.Duration("broker.sys_interval"), c.String("management.v3_dialect"), c.String("cluster.discovery"))
	}
	notices := strings.Join(c.Notices(), "\n")
	for _, want := range []string{"cluster.discovery = k8s is not supported", "does not list them: listener.tcp.external", "os_mon.procmem_high_watermark, plant.colour"} {
		if !strings.Contains(notices, want) {
			t.Errorf("no notice %q in\n%s", want, notices)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "etc/plugins/emqx_modules.conf"), []byte("broker.sys_intervall = 7s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := config.Load(coreTable(t), config.LoadOptions{File: filepath.Join(dir, "etc/emqx.conf")}); err == nil || !strings.Contains(err.Error(), "emqx_modules.conf:1: broker.sys_intervall: unknown key; did you mean broker.sys_interval?") {
		t.Errorf("a typing error in the file of a plugin: got %v", err)
	}
}

// TestImageEnvironment takes the variables of EMQ's images.
func TestImageEnvironment(t *testing.T) {
	for name, tc := range map[string]struct {
		environ []string
		want    string
		release string
	}{
		"3.x":     {[]string{"EMQX_ALLOW_ANONYMOUS=false", "EMQX_LISTENER__TCP__EXTERNAL=2883", "EMQX_LOADED_PLUGINS=emqx_recon, emqx_retainer"}, "false 2883 emqx@127.0.0.1 [emqx_recon emqx_retainer]", "3.0"},
		"2.x":     {[]string{"EMQ_MQTT__ALLOW_ANONYMOUS=false", "EMQ_TCP_PORT=2883", "EMQ_LOADED_PLUGINS=emq_recon,emq_modules"}, "false 2883 emqx@127.0.0.1 [emq_recon emq_modules]", "2.3"},
		"name":    {[]string{"EMQX_NAME=plant", "EMQX_HOST=10.0.0.1"}, "auto 1883 plant@10.0.0.1 []", "3.0"},
		"ours":    {[]string{"LACEWING_LISTENER__TCP__EXTERNAL=3883", "EMQX_LISTENER__TCP__EXTERNAL=2883", "LACEWING_LOADED_PLUGINS=recon"}, "auto 3883 emqx@127.0.0.1 [recon]", "3.0"},
		"upgrade": {[]string{"EMQ_MQTT__TRUST_USERNAMES=on", "EMQX_MQTT__TRUST_USERNAMES=on"}, "auto 1883 emqx@127.0.0.1 []", "documented"},
		"service": {[]string{"EMQX_PORT=tcp://10.0.0.9:1883", "EMQX_SERVICE_HOST=10.0.0.9", "EMQX_PORT_1883_TCP=tcp://10.0.0.9:1883", "EMQ_NAME=/web/emq", "EMQX_HOST=broker.test"}, "auto 1883 emqx@127.0.0.1 []", "documented"},
	} {
		t.Run(name, func(t *testing.T) {
			c := load(t, config.LoadOptions{Environ: tc.environ})
			names, _ := c.LoadedPlugins()
			got := c.Text("mqtt.allow_anonymous") + " " + c.String("listener.tcp.external") + " " + c.String("node.name") + " [" + strings.Join(names, " ") + "]"
			if got != tc.want || c.String("compat.release") != tc.release {
				t.Errorf("got %s of %s, want %s of %s", got, c.String("compat.release"), tc.want, tc.release)
			}
		})
	}
	c := load(t, config.LoadOptions{Environ: []string{"EMQX_NODE__PROCESS_LIMIT=2097152", "EMQX_NO__SUCH=1"}})
	if got := c.Notices(); len(got) != 1 || !strings.HasSuffix(got[0], ": EMQX_NODE__PROCESS_LIMIT, EMQX_NO__SUCH") {
		t.Errorf("notices: got %q", got)
	}
}

func TestRate(t *testing.T) {
	for text, want := range map[string]struct {
		rate  float64
		burst int64
	}{
		"10": {10, 10}, "10,100": {10, 100}, "10,1m": {1.0 / 6, 10}, "10, 1m": {1.0 / 6, 10}, "600,30s": {20, 600},
		"100KB,400KB": {100 << 10, 400 << 10}, "100KB,10s": {10 << 10, 100 << 10}, "0": {0, 0},
	} {
		c := load(t, config.LoadOptions{Set: []string{"zone.external.publish_limit=" + text}})
		if rate, burst := c.Rate("zone.external.publish_limit"); rate < want.rate*.999 || rate > want.rate*1.001 || burst != want.burst {
			t.Errorf("%s: got %g, %d, want %g, %d", text, rate, burst, want.rate, want.burst)
		}
	}
}

// A zone that nothing else names is a typing error more often than not.
func TestUnknownZone(t *testing.T) {
	c := load(t, config.LoadOptions{File: file(t, "listener.tcp.external.zone = Externel\nzone.external.allow_anonymous = false\n")})
	if got := c.Notices(); len(got) != 1 || !strings.HasSuffix(got[0], ":1: zone Externel has no settings, so the defaults apply") {
		t.Errorf("got %q", got)
	}
}

func TestUnusedZone(t *testing.T) {
	const text = "zone.externl.allow_anonymous = false\nzone.plant.allow_anonymous = false\nlistener.ssl.external.zone = plant\n"
	got := load(t, config.LoadOptions{File: file(t, text)}).Notices()
	if len(got) != 1 || !strings.Contains(got[0], ":1: zone.externl.allow_anonymous has no effect") {
		t.Errorf("got %q", got)
	}
}
