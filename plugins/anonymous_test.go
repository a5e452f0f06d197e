package plugins_test

import (
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/authclientid"
	"github.com/lacewing-mqtt/lacewing/plugins/authhttp"
	"github.com/lacewing-mqtt/lacewing/plugins/authjwt"
	"github.com/lacewing-mqtt/lacewing/plugins/authldap"
	"github.com/lacewing-mqtt/lacewing/plugins/authmongo"
	"github.com/lacewing-mqtt/lacewing/plugins/authmysql"
	"github.com/lacewing-mqtt/lacewing/plugins/authpgsql"
	"github.com/lacewing-mqtt/lacewing/plugins/authredis"
	"github.com/lacewing-mqtt/lacewing/plugins/authusername"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// TestAnonymous: each plugin refuses clients without a user name, or leaves them to others. No server is needed to know
// that.
func TestAnonymous(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // who asks it gets no answer
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() }) // when all are through
	at := l.Addr().String()
	for _, p := range []struct {
		plugins.Descriptor
		prefix   string
		settings []string
	}{
		{authusername.Descriptor(), "auth.user.", nil},
		{authclientid.Descriptor(), "auth.client.", nil},
		{authhttp.Descriptor(), "auth.http.", []string{"auth_req=http://" + at}},
		{authjwt.Descriptor(), "auth.jwt.", []string{"secret=secret"}},
		{authldap.Descriptor(), "auth.ldap.", []string{"servers=" + at}},
		{authmongo.Descriptor(), "auth.mongo.", []string{"server=" + at}},
		{authmysql.Descriptor(), "auth.mysql.", []string{"server=" + at, "auth_query=select 1"}},
		{authpgsql.Descriptor(), "auth.pgsql.", []string{"server=" + at, "auth_query=select 1"}},
		{authredis.Descriptor(), "auth.redis.", []string{"server=" + at, "auth_cmd=GET x"}},
	} {
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()
			for value, want := range map[string]packet.ReasonCode{"refuse": packet.BadUserNameOrPassword, "ignore": packet.Success} {
				settings := []string{p.prefix + "anonymous=" + value}
				for _, one := range p.settings {
					settings = append(settings, p.prefix+one)
				}
				b := plugintest.Start(t, p.Descriptor, settings...)
				if _, code := b.Login(plugintest.Anonymous("c")); code != want {
					t.Errorf("%s: got %v, want %v", value, code, want)
				}
			}
		})
	}
}
