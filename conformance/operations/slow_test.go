package operations

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/conformance/internal/simcluster"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestSlowBridgeIsMeasuredAndNamed(t *testing.T) {
	simcluster.Bubble(t, func(t *testing.T) {
		_, site, _ := startSiteAndHub(t, "forwards=up")
		site.MustCtl("config", "set", "history.enabled", "on")
		site.MustCtl("bridges", "stop", "hub")
		site.AwaitCtl("stopped", "bridges", "list")
		sensor := site.Connect("sensor")
		for range 2 {
			testkit.Must(t, sensor.Publish("up", 1, false, "reading"))
			time.Sleep(10 * time.Second) // simulated
		}
		const age = `lacewing_connector_queue_age_seconds{kind="bridge",name="hub"}`
		if got := site.Metric(age); got != "20" {
			t.Errorf("got the age %s, want 20", got)
		}
		site.MustCtl("bridges", "start", "hub")
		site.AwaitCtl("bridge/hub", "events", "--kind", "slow")
		if got := site.MustCtl("events", "--kind", "slow"); !regexp.MustCompile(`^.*\n.* bridge/hub .* took (19|20)\S*s +up .*\n?$`).MatchString(got) {
			t.Errorf("got %s, want one row with the bridge, the longer time and the topic", got)
		}
		testkit.Eventually(t, "both deliveries are counted", func() bool {
			return site.Metric(`lacewing_delivery_seconds_count{receiver="bridge"}`) == "2" && site.Metric(age) == "0"
		})
		testkit.Eventually(t, "the history has their time", func() bool {
			body := site.MustCall("GET", "/api/lacewing/v1/history?figures=connector_time&last=60", nil).Body
			_, values, _ := strings.Cut(body, `"values":`)
			values, _, _ = strings.Cut(values, "]")
			return strings.ContainsAny(values, "123456789")
		})
	})
}
