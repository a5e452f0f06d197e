package node_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// The edge node is reborn with the same alias for another metric.
func TestSeriesHasEachSparkplugSample(t *testing.T) {
	t.Parallel()
	n := start(t, nil)
	request(t, n, "PUT /streams/s", `{"filters": ["spBv1.0/#"]}`).want(t, 200)
	publish := func(kind string, metrics ...string) {
		var payload []byte
		for _, m := range metrics {
			payload = protowire.AppendString(append(payload, 0x12), m)
		}
		body := fmt.Sprintf(`{"topic": "spBv1.0/g/%s/e", "qos": 1, "base64": true, "payload": %q}`, kind, base64.StdEncoding.EncodeToString(payload))
		request(t, n, "POST /publish", body).want(t, 200)
	}
	const alias, typeInt8 = "\x10\x01", "\x20\x01"
	now := time.Now().UTC()
	sample := func(age time.Duration, value uint64) string {
		fields := protowire.AppendVarint([]byte(alias+"\x18"), uint64(now.Add(-age).UnixMilli()))
		return string(protowire.AppendVarint(append(fields, 0x50), value))
	}
	publish("NBIRTH", "\x0a\x04Temp"+alias+typeInt8)
	publish("NDATA", sample(time.Hour, 256-12), sample(time.Minute, 90))
	publish("NBIRTH", "\x0a\x04Flow"+alias+typeInt8)
	publish("NDATA", sample(0, 5))

	past := "&since=" + now.Add(-2*time.Hour).Format(time.RFC3339) + "&until=" + now.Add(-30*time.Minute).Format(time.RFC3339)
	for query, want := range map[string]string{"Temp": "[{-12} {90}]", "Temp" + past: "[{-12}]", "Flow": "[{5}]"} {
		var series struct{ Points []struct{ Avg float64 } }
		text := request(t, n, "GET /streams/s/series?field="+query, "").text
		testkit.Must(t, json.Unmarshal([]byte(text), &series))
		if fmt.Sprint(series.Points) != want {
			t.Errorf("%s: got %s, want %s", query, text, want)
		}
	}
}

const (
	birthTopic = "spBv1.0/g/NBIRTH/e"
	denyBirths = `{deny, all, subscribe, ["spBv1.0/#"]}. {allow, all}.`
)

func TestLoadingSparkplugRechecksSubscriptions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name                  string
		hasBackend, isOffline bool
	}{{"file", false, false}, {"file, offline", false, true}, {"backend", true, false}, {"backend, offline", true, true}} {
		t.Run(c.name, func(t *testing.T) {
			var broker atomic.Pointer[engine.Engine]
			backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.FormValue("access") != "1" || !strings.HasPrefix(r.FormValue("topic"), "spBv1.0/") {
					return
				}
				if _, err := broker.Load().Publish(&engine.Message{Topic: birthTopic, Payload: []byte("during the check")}); err != nil {
					t.Error(err)
				}
				w.WriteHeader(http.StatusForbidden)
			}))
			t.Cleanup(backend.Close)
			file, rules := filepath.Join(t.TempDir(), "acl.conf"), denyBirths
			if c.hasBackend {
				rules = "{allow, all}."
			}
			writeFile(t, file, rules)
			n := start(t, map[string]string{"mqtt.acl_file": file, "auth.http.auth_req": backend.URL, "auth.http.acl_req": backend.URL})
			broker.Store(n.Engine())
			if c.hasBackend {
				plugin(t, n, "auth_http", "load")
			}
			login := credentials("host", "secret")
			host := connect(t, n, "host", resumable, login)
			host.subscribe(t, "$sparkplug/#", 1)
			if c.isOffline {
				host.Leave()
			}
			plugin(t, n, "sparkplug", "load")
			connect(t, n, "edge", login).publish(t, birthTopic, 1, false, "birth")
			if c.isOffline {
				host = connect(t, n, "host", resumable, login)
			}
			host.wantNothing(t, "the certificate of a denied birth")

			plugin(t, n, "sparkplug", "unload")
			testkit.Eventually(t, "the subscription works again", func() bool {
				count, err := n.Engine().Publish(&engine.Message{Topic: "$sparkplug/other"})
				return err == nil && count > 0
			})
		})
	}
}

func TestSparkplugThatIsAddedWhileTheNodeIsDown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "acl.conf")
	writeFile(t, file, denyBirths)
	settings := map[string]string{"node.data_dir": filepath.Join(dir, "data"), "mqtt.acl_file": file}
	n := start(t, settings)
	connect(t, n, "host", resumable).subscribe(t, "$sparkplug/#", 1)
	stop(t, n)

	settings["plugins.loaded"] = "retainer,sparkplug"
	n = start(t, settings)
	connect(t, n, "granted", resumable).Leave()
	testkit.Must(t, n.Engine().Subscribe("granted", engine.Subscription{Filter: birthTopic, QoS: 1}))
	stop(t, n)

	n = start(t, settings)
	host := connect(t, n, "host", resumable)
	host.publish(t, birthTopic, 1, false, "birth")
	host.wantNothing(t, "the certificate of a denied birth")
	connect(t, n, "granted", resumable).want(t, birthTopic, "birth") // a restart alone suspends nothing
}

func TestAnotherUserGetsNoQueuedCertificateOfADeniedBirth(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "acl.conf")
	writeFile(t, file, `{allow, {user, "scada"}, pubsub, ["#"]}. {allow, all, pubsub, ["$sparkplug/#", "fence/#"]}.`)
	n := start(t, map[string]string{"mqtt.acl_file": file, "mqtt.trust_usernames": "on", "zone.external.session_user_mismatch": "recheck"})
	plugin(t, n, "sparkplug", "load")
	host := connect(t, n, "host", resumable, credentials("scada", ""))
	host.subscribe(t, "$sparkplug/#", 1)
	host.Leave()
	connect(t, n, "edge", credentials("scada", "")).publish(t, birthTopic, 1, false, "birth")
	connect(t, n, "host", resumable, credentials("guest", "")).wantNothing(t, "the certificate of a denied birth")
}
