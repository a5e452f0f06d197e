package node

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// checkSettings runs Check on the settings of a test node and the given key=value pairs.
func checkSettings(t *testing.T, pairs ...string) (o config.LoadOptions, warnings string, err error) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	o.Set = append(testkit.Pairs(testkit.NodeSettings(map[string]string{"node.data_dir": dir})), pairs...)
	var out testkit.Log
	_, err = Check(t.Context(), o, &out)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the check has created the data directory: %v", err)
	}
	return o, out.String(), err
}

func TestCheckAgreesWithStart(t *testing.T) {
	t.Parallel()
	dir, address := t.TempDir(), testkit.Address(t)
	junk := testkit.WriteFile(t, filepath.Join(dir, "junk"), []byte("junk"))
	cert, _ := testkit.NewCA(t).Write(t, dir)
	_, otherKey := testkit.NewCA(t).Write(t, t.TempDir())
	gateways := []string{"stomp.listener=127.0.0.1:0", "coap.port=127.0.0.1:0", "mqtt.sn.port=127.0.0.1:0", "lwm2m.port=127.0.0.1:0"}
	for want, pairs := range map[string][]string{
		"":                      append(gateways, "plugins.loaded=stomp,coap,sn,lwm2m,retainer,modules,auth_username,dashboard", "listener.ssl.external=127.0.0.1:0"),
		"unknown key":           {"mqtt.alow_anonymous=on"},
		"ACL file":              {"mqtt.acl_file=" + junk},
		"file of API keys":      {"management.bootstrap_file=" + junk},
		"listener.ssl.external": {"listener.ssl.external=127.0.0.1:0", "listener.ssl.external.certfile=" + cert, "listener.ssl.external.keyfile=" + otherKey},
		"listener.https":        {"dashboard.listener.https=127.0.0.1:0", "dashboard.listener.https.certfile=" + junk, "dashboard.listener.https.keyfile=" + junk},
		"stomp.listener":        {"plugins.loaded=stomp", gateways[0], "stomp.listener.ssl=on", "stomp.listener.certfile=" + cert},
		"cluster.tls":           {"cluster.tls.certfile=" + cert},
		"node.cookie":           {"cluster.listen=0.0.0.0:0"},
		"overlap":               {"stream.a.filters=#", "stream.b.filters=b"},
		"rule.a":                {"rule.a.sql=SELECT FROM"},
		"sink.a":                {"sink.a.type=http"},
		"auth.redis.auth_cmd":   {"plugins.loaded=auth_redis", "auth.redis.server=" + address, "auth.redis.auth_cmd=GET %z"},
		"auth.jwt.pubkey":       {"plugins.loaded=auth_jwt", "auth.jwt.pubkey=" + junk},
		"not a directory":       {"node.data_dir=" + junk},
		"cannot be used":        {"node.data_dir=" + filepath.Join(junk, "data")},
		"both use port":         {"listener.tcp.external=" + address, "listener.ws.external=" + address},
	} {
		t.Run(want, func(t *testing.T) {
			o, _, err := checkSettings(t, pairs...)
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			code := ExitConfig
			if cfg, loadErr := config.Load(Table(), o); loadErr == nil {
				n, startErr := Start(t.Context(), Options{Config: cfg, Logger: slog.New(slog.DiscardHandler)})
				if code = ExitCode(startErr); startErr == nil {
					testkit.Must(t, n.Close(context.Background()))
				}
			}
			if ExitCode(err) != code {
				t.Errorf("got the exit code %d for %v, but a start has %d", ExitCode(err), err, code)
			}
		})
	}
}

func TestCheckFindsDiscoveryThatCannotWork(t *testing.T) {
	t.Parallel()
	for want, pairs := range map[string][]string{
		"seeds is not set":       {"cluster.discovery=static"},
		`"b:5370" is not name@`:  {"cluster.discovery=static", "cluster.static.seeds=a@a,b:5370"},
		`"a@a b@b" is not name@`: {"cluster.discovery=static", "cluster.static.seeds=a@a b@b"},
		"dns.name is not set":    {"cluster.discovery=dns"},
	} {
		if _, _, err := checkSettings(t, append(pairs, "cluster.listen=127.0.0.1:0")...); ExitCode(err) != ExitConfig || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestCheckReadsScriptsAndTheFilesOfConnectors(t *testing.T) {
	t.Parallel()
	lua := func(onError, file, source string) []string {
		dir := t.TempDir()
		testkit.Must(t, os.MkdirAll(filepath.Join(dir, filepath.Dir(file)), 0o700))
		testkit.WriteFile(t, filepath.Join(dir, file), []byte(source))
		return []string{"plugins.loaded=lua_hook", "lua_hook.dir=" + dir, "lua_hook.on_error=" + onError}
	}
	const broken = "function register_hook()"
	for name, c := range map[string]struct {
		pairs         []string
		fault, warned string
	}{
		"a script that closes the node": {lua("reject", "a.lua", broken), "would not serve clients", ""},
		"a script that is skipped":      {lua("continue", "a.lua", broken), "", "would pass without this script"},
		"a module":                      {lua("reject", "lib/a.lua", broken), "", "requires this module"},
		"a disabled script":             {lua("reject", "a.lua.x", broken), "", ""},
		"a script is not run":           {lua("reject", "a.lua", `error("it has run")`), "", ""},
		"a missing directory":           {[]string{"plugins.loaded=lua_hook", "lua_hook.dir=missing"}, "lua_hook.dir", ""},
		"a bridge":                      {[]string{"bridge.a.address=mqtts://127.0.0.1:1", "bridge.a.certfile=absent.pem", "bridge.a.keyfile=absent.key"}, "", "absent.pem"},
		"a bridge without TLS":          {[]string{"bridge.a.address=127.0.0.1:1", "bridge.a.cacertfile=absent.pem"}, "", ""},
		"a sink":                        {[]string{"sink.a.type=http", "sink.a.url=https://127.0.0.1:1", "sink.a.ssl.cacertfile=absent.pem"}, "", "absent.pem"},
	} {
		_, warnings, err := checkSettings(t, c.pairs...)
		hasWarned := strings.Contains(warnings, "does not compile") || strings.Contains(warnings, "cannot connect")
		if (err != nil) != (c.fault != "") || err != nil && !strings.Contains(err.Error(), c.fault) || hasWarned != (c.warned != "") || !strings.Contains(warnings, c.warned) {
			t.Errorf("%s: got %v and the warnings %q", name, err, warnings)
		}
	}
}

// "sudo -u" keeps a working directory that the node's user may not read. A file in place of the folder also fails for root.
func TestCheckPassesInAnUnreadableWorkingDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	testkit.WriteFile(t, "hook_lua", nil)
	_, warnings, err := checkSettings(t, "plugins.loaded=lua_hook", "lua_hook.on_error=reject")
	if err != nil || !strings.Contains(warnings, "working directory") {
		t.Errorf("got %v and the warnings %q", err, warnings)
	}
}

func TestCheckReportsAllErrors(t *testing.T) {
	t.Parallel()
	_, warnings, err := checkSettings(t, "mqtt.max_packet_size=big", "mqtt.acl_file=missing.conf", "cluster.tls.keyfile=key.pem", "rule.a.log=on",
		"listener.ssl.external=127.0.0.1:0", "listener.ssl.external.certfile=cert.pem", "zone.unused.max_inflight=1")
	for _, want := range []string{"mqtt.max_packet_size", "missing.conf", "cluster.tls", "rule.a.sql", "listener.ssl.external"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %s", err, want)
		}
	}
	if !strings.Contains(warnings, "zone.unused.max_inflight has no effect") {
		t.Errorf("got the warnings %q, want one about the zone", warnings)
	}
}

// A second connection with the client ID of a running node's bridge or sink would disconnect that one.
func TestCheckNeitherListensNorRunsConnectors(t *testing.T) {
	t.Parallel()
	server, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer server.Close()
	at := server.Addr().String()
	_, _, err = checkSettings(t, "listener.tcp.external="+at, "plugins.loaded=statsd,web_hook", "bridge.a.address="+at, "adopt.from="+at,
		"sink.a.type=mqtt", "sink.a.url=mqtt://"+at, "sink.a.topic=t", "statsd.push.gateway.server=http://"+at, "web.hook.api.url=http://"+at)
	testkit.Must(t, err)
	own, err := net.Dial("tcp", at)
	testkit.Must(t, err)
	defer own.Close()
	first, err := server.Accept()
	testkit.Must(t, err)
	defer first.Close()
	if first.RemoteAddr().String() != own.LocalAddr().String() {
		t.Error("the check has connected to the server of a connector")
	}
}
