package features

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/node/nodetest"
)

func TestWarnings(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme", "zone.small.max_qos_allowed=1", "mqtt.allow_anonymous=true")
	s := site{t, b, b}
	restart := func() string {
		log := new(testkit.Log)
		b.Logger = slog.New(slog.NewTextHandler(log, nil))
		b.Restart()
		return log.String()
	}
	const anonymous, zone = "tenants exist while anonymous access is enabled", "this node lacks a tenant's zone"

	s.ctl("run: lacewing ctl config set mqtt.allow_anonymous false", "tenants", "add", "acme", "--zone", "small")
	delete(b.Settings, "zone.small.max_qos_allowed")
	if log := restart(); !strings.Contains(log, anonymous) || !strings.Contains(log, zone) {
		t.Errorf("want both messages in the log:\n%s", log)
	}
	s.refused(packet.ServerUnavailable, "acme", hello("c"))

	s.ctl("set mqtt.allow_anonymous", "config", "set", "mqtt.allow_anonymous", "false")
	b.Set("zone.small.max_qos_allowed=1")
	if log := restart(); strings.Contains(log, anonymous) || strings.Contains(log, zone) {
		t.Errorf("want neither message in the log:\n%s", log)
	}
}

func TestZoneDifferencesAreListed(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "listener.tcp.bolt=127.0.0.1:0", "listener.tcp.bolt.tenant=bolt", "listener.tcp.bolt.zone=plant",
		"zone.external.max_subscriptions=5", "zone.plant.max_inflight=7", "zone.small.mqueue_when_full=refuse")
	s := site{t, b, b}
	s.ctl("created", "tenants", "add", "acme")
	s.ctl(`the zone small replaces all settings of the zone external: max_subscriptions is "0" instead of "5", `, "tenants", "set", "acme", "--zone", "small")
	s.ctl(`of the zone plant: max_inflight is "32" instead of "7", mqueue_when_full is "refuse" instead of "drop_oldest"`, "tenants", "add", "bolt", "--zone", "small")
}

func TestAPIsSayWhyATenantIsRefused(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t, "listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme", "zone.external.max_mqueue_len=1")
	s, a := site{t, b, b}, apiOf(t, b)
	s.ctl("created", "tenants", "add", "acme", "--when-full", "refuse")
	s.ctl("write one of node, cluster", "tenants", "set", "acme", "--scope", "global")
	s.ctl("the publish limit is 2 per second, burst 500", "tenants", "set", "acme", "--publish-limit", "2,500")
	s.ctl("thousands separator", "tenants", "set", "acme", "--publish-limit", "5,000")
	a.want(400, `POST /api/lacewing/v1/tenants {"name":"bolt","max_storage_bytes":1000}`, "write 'max_storage' instead")
	c := s.dial(b, "acme", persistent("c"), "t")
	const prefix = "the filter must begin with the client's mountpoint"
	a.want(400, `POST /api/v5/clients/acme:c/subscribe {"topic":"plain"}`, prefix)
	a.want(200, `POST /api/v4/mqtt/subscribe {"clientid":"acme:c","topic":"plain"}`, prefix)
	c.Leave()
	s.await("connections 0", "tenants", "show", "acme")

	const message = ` {"topic":"$tenant/acme/t","payload":"x","qos":1}`
	a.want(200, "POST /api/v3/mqtt/publish"+message)
	a.want(503, "POST /api/v3/mqtt/publish"+message, "quota_exceeded")
	a.want(503, "POST /api/v5/publish"+message, `"reason_code":151`, "quota_exceeded")
	s.ctl("quota exceeded", "publish", "$tenant/acme/t", "x", "--qos", "1")
}
