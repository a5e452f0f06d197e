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
	b := nodetest.Start(t, "listener.tcp.acme=127.0.0.1:0", "listener.tcp.acme.tenant=acme", "zone.small.max_qos_allowed=1")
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
