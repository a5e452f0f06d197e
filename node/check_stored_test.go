package node_test

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/filelock"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// wantVerdict checks the settings of a broker. want is a part of the error.
func wantVerdict(t *testing.T, b *nodetest.Broker, code int, want string) {
	t.Helper()
	_, err := node.Check(t.Context(), config.LoadOptions{Set: testkit.Pairs(b.Settings)}, io.Discard)
	if node.ExitCode(err) != code || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v with the code %d, want %q with %d", err, node.ExitCode(err), want, code)
	}
}

// readTree returns the content and the modification time of each file below a directory.
func readTree(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	testkit.Must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			var content []byte
			content, err = os.ReadFile(path)
			files[path] = info.ModTime().String() + string(content)
		}
		return err
	}))
	return files
}

func TestCheckUsesStoredValues(t *testing.T) {
	t.Parallel()
	const restriction = "zone.external.mountpoint"
	for name, c := range map[string]struct {
		change api.OverridesChange
		code   int
		want   string
	}{
		"a lost restriction":       {code: node.ExitConfig, want: restriction},
		"an end for the cluster":   {change: api.OverridesChange{Set: map[string]string{restriction: ""}}},
		"an end for the node only": {change: api.OverridesChange{Node: "a@127.0.0.1", Set: map[string]string{restriction: ""}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := nodetest.Start(t, restriction+"=plant/", "node.name=a@127.0.0.1")
			if c.change.Set != nil {
				testkit.Must(t, changeSettings(t, b, c.change))
			}
			delete(b.Settings, restriction)
			wantVerdict(t, b, c.code, c.want)

			b.Stop()
			before := readTree(t, b.Settings["node.data_dir"])
			wantVerdict(t, b, c.code, c.want)
			if !maps.Equal(before, readTree(t, b.Settings["node.data_dir"])) {
				t.Error("the check has changed the data directory")
			}
			if err := b.Start(); node.ExitCode(err) != c.code {
				t.Errorf("the start says %v, want the code %d", err, c.code)
			}
		})
	}
}

func TestCheckTriesPluginsWithTheirStoredValues(t *testing.T) {
	t.Parallel()
	key, _ := testkit.NewCA(t).Write(t, t.TempDir())
	b := nodetest.Start(t)
	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Set: map[string]string{"auth.jwt.pubkey": key}}))
	plugin(t, b.Node, "emqx_auth_jwt", "load")
	wantVerdict(t, b, node.ExitOK, "")
	testkit.Must(t, os.Remove(key))
	wantVerdict(t, b, node.ExitConfig, "auth.jwt.pubkey")
}

// A second connection with the client ID of a running node's sink or bridge would disconnect that one.
func TestCheckRunsNoStoredConnector(t *testing.T) {
	t.Parallel()
	at := testkit.Address(t)
	b := nodetest.Start(t)
	settings := map[string]string{"url": "mqtt://" + at, "topic": "t"}
	expect(t, b.Node, 201, "POST", "/api/lacewing/v1/sinks", map[string]any{"name": "a", "type": "mqtt", "settings": settings})
	set := map[string]string{"sink.b.type": "mqtt", "sink.b.url": "mqtt://" + at, "sink.b.topic": "t", "bridge.c.address": at}
	testkit.Must(t, changeSettings(t, b, api.OverridesChange{Set: set}))
	b.Stop()

	server, err := net.Listen("tcp", at)
	testkit.Must(t, err)
	defer server.Close()
	wantVerdict(t, b, node.ExitOK, "")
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

func TestCheckFailsWithoutTheStoredValues(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[string]func(t *testing.T, dir string){
		"does not report its stored settings": func(t *testing.T, dir string) {
			lock, err := filelock.TryLock(filepath.Join(dir, "lock"))
			testkit.Must(t, err)
			t.Cleanup(func() { testkit.Must(t, lock.Close()) })
		},
		"newer version":              func(t *testing.T, dir string) { testkit.WriteFile(t, filepath.Join(dir, "format"), []byte("99\n")) },
		raftstore.ErrDamaged.Error(): func(t *testing.T, dir string) { testkit.Must(t, os.RemoveAll(filepath.Join(dir, "raft"))) },
	} {
		t.Run(want, func(t *testing.T) {
			b := nodetest.Start(t)
			b.Stop()
			spoil(t, b.Settings["node.data_dir"])
			wantVerdict(t, b, node.ExitData, want)
			if err := b.Start(); node.ExitCode(err) != node.ExitData {
				t.Errorf("the start says %v, want the code %d", err, node.ExitData)
			}
		})
	}
}

func TestCheckReadsTheFilesOfStoredConnectors(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	const sink = `{"name":"db","settings":{"type":"http","url":"https://127.0.0.1:1","ssl.cacertfile":"of-sink.pem"}}`
	testkit.Must(t, b.Store().PutSink(t.Context(), "db", []byte(sink), true))
	testkit.Must(t, b.Store().SetConfig(t.Context(), raftstore.ConnectorScope, "bridge/definition/hub", `{"address":"mqtts://127.0.0.1:1","cacertfile":"of-bridge.pem"}`))
	var out testkit.Log
	_, err := node.Check(t.Context(), config.LoadOptions{Set: testkit.Pairs(b.Settings)}, &out)
	if err != nil || !strings.Contains(out.String(), "of-sink.pem") || !strings.Contains(out.String(), "of-bridge.pem") {
		t.Errorf("got %v and the warnings %q", err, &out)
	}
}
