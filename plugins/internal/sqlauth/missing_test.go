package sqlauth_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/servertest"
)

// An address alone is no question.
func TestIdle(t *testing.T) {
	for _, k := range kinds {
		plugintest.Idle(t, k.descriptor, "auth."+k.name+".server", "auth."+k.name+".auth_query")
	}
}

// tableless: fleets have the acl_query of EMQ's file, and never made its table. Nobody has rules then, and everybody comes
// in. Where somebody has written the query himself, nobody does.
func (k kind) tableless(t *testing.T, s *servertest.Server) {
	shipped := ""
	for _, key := range k.descriptor.Keys {
		if key.Name == "auth."+k.name+".acl_query" {
			shipped = key.Default
		}
	}
	s.Exec("alter table mqtt_acl rename to kept")
	own := plugintest.Start(t, k.descriptor, k.settings(t, s.Addr)...)
	b := plugintest.Start(t, k.descriptor, append(k.settings(t, s.Addr, "acl_query="+shipped+" ;"), "mqtt.acl_nomatch=allow")...)
	b.Misses("table of auth." + k.name + ".acl_query")
	c := b.Connect(plugintest.User("d", "ann", "secret"))
	if got := c.Publish("u/ann/secret", "x", false); got == packet.NotAuthorized {
		t.Errorf("without a table of rules: got %v", got)
	}
	plugintest.Eventually(t, func() error {
		if _, code := own.Login(plugintest.User("d", "ann", "secret")); code != packet.ServerUnavailable {
			return errors.New("the query is the operator's own, and its table is missing: got " + code.String())
		}
		return nil
	})
	s.Exec("alter table kept rename to mqtt_acl")
	b.Pass(2 * time.Minute)
	if got := c.Publish("u/ann/secret", "x", false); got != packet.NotAuthorized {
		t.Errorf("the table is there: got %v", got)
	}
	plugintest.Eventually(t, func() error {
		if away := b.Plugins.List()[0].Away; len(away) > 0 {
			return away[0].Why
		}
		return nil
	})
}
