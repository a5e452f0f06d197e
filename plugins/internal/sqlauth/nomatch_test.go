package sqlauth_test

import (
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/servertest"
)

// nomatch: a client without rules, whom the subtest before has left so, may do nothing where the configuration says so, though the file of access rules allows it.
func (k kind) nomatch(t *testing.T, addr string) {
	for value, want := range map[string]packet.ReasonCode{"ignore": packet.NoMatchingSubscribers, "deny": packet.NoMatchingSubscribers, "deny_all": packet.NotAuthorized} {
		b := plugintest.Start(t, k.descriptor, append(k.settings(t, addr, "acl_nomatch="+value), "mqtt.acl_nomatch=allow")...)
		if got := b.Connect(plugintest.User("d", "dashboard", "secret")).Publish("nobody/has/this", "x", false); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
	}
}

// superless: a table without the column for superusers keeps nobody out, also when the server comes and the queries are tried.
func (k kind) superless(t *testing.T, s *servertest.Server) {
	s.Exec("alter table mqtt_user drop column is_superuser")
	l := servertest.NewLine(t, s.Addr)
	l.Cut(true)
	b := plugintest.Start(t, k.descriptor, k.settings(t, l.Addr)...)
	plugintest.Eventually(t, func() error {
		if p, _ := b.Plugins.Running(k.descriptor.Name); len(p.(plugins.Health).Health()) == 0 {
			return errors.New("nobody has noticed that the server is away")
		}
		return nil
	})
	l.Cut(false)
	plugintest.Eventually(t, func() error {
		if _, code := b.Login(plugintest.User("d", "root", "secret")); code != packet.Success {
			return code
		}
		return nil
	})
	if got := b.Connect(plugintest.User("d", "root", "secret")).Subscribe("#"); got != packet.NotAuthorized {
		t.Errorf("who was a superuser may subscribe to #: got %v", got)
	}
}
