package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/clustertest"
	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// startSiteAndHub starts two single nodes. The site has the bridge "hub" with the given keys.
func startSiteAndHub(t *testing.T, keys ...string) (cl *clustertest.Cluster, site, hub *clustertest.Node) {
	cl = clustertest.Simulated.New(t, 2, "mqtt.allow_anonymous=true")
	site, hub = cl.Nodes[0], cl.Nodes[1]
	for _, key := range append(keys, "address="+hub.MQTT) {
		site.Set("bridge.hub." + key)
	}
	startAlone(cl, hub, site)
	site.AwaitCtl("running", "bridges", "list")
	return cl, site, hub
}

func TestRequestCrossesABridgeWithPrefixes(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		_, site, hub := startSiteAndHub(t, "forwards=up/#", "mountpoint=site/1/", "receive_strip_prefix=site/1/", "subscription.1.topic=site/1/down/#")
		device, err := site.Open("device")
		testkit.Must(t, err)
		defer device.Close()
		testkit.Must(t, device.Send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "down/cmd"}}}))
		_, err = device.Next(testkit.Timeout)
		testkit.Must(t, err)
		go func() {
			p, _ := device.Next(testkit.Timeout) // the request reports a missing reply
			if request, ok := p.(*packet.Publish); ok {
				properties := packet.Properties(nil).AddCorrelationData(request.Properties.CorrelationData())
				_ = device.Send(&packet.Publish{Topic: request.Properties.ResponseTopic(), Payload: []byte("running"), Properties: properties})
			}
		}()
		body := map[string]any{"topic": "site/1/down/cmd", "payload": "status", "reply_topic": "site/1/up/reply", "timeout": 5}
		if r := hub.MustCall("POST", "/api/lacewing/v1/requests", body); !strings.Contains(r.Body, "cnVubmluZw==") {
			t.Errorf("got %s", r.Body)
		}
	})
}

func TestBackupHasTheVersionOfABridge(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, site, _ := startSiteAndHub(t, "proto_ver=mqttv4")
		file := filepath.Join(t.TempDir(), "backup")
		site.MustCtl("backup", "--full", file)
		cl.Destroy(site)
		site.Set("bridge.hub.proto_ver=")
		startAlone(cl, site)
		site.AwaitCtl("mqttv5", "bridges", "list")
		site.MustCtl("restore", "--replace", "--resume-bridges", file)
		site.AwaitCtl("running", "bridges", "list")
		site.WantCtl("mqttv4", "bridges", "list")
		site.MustCtl("bridges", "detect-version", "hub")
		site.AwaitCtl("mqttv5", "bridges", "list")
	})
}

func TestRestartOfABridgeReleasesNothing(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		cl, site, hub := startSiteAndHub(t, "forwards=up")
		recorder := hub.Connect("recorder")
		testkit.Must(t, recorder.Subscribe("up", 1))
		cl.Kill(site)
		cl.Start(site)
		testkit.Must(t, site.Connect("sensor").Publish("up", 1, false, "reading"))
		_, err := recorder.Message()
		testkit.Must(t, err)
		if n := hub.Running().Engine().Metrics()[engine.PacketsPubrelReceived]; n > 0 {
			t.Errorf("the hub has received %d PUBREL packets", n)
		}
	})
}
