package authclientid

import (
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

func TestLogin(t *testing.T) {
	b := plugintest.Start(t, Descriptor(), "auth.client.1.clientid=pump", "auth.client.1.password=secret", "mqtt.allow_anonymous=false")
	for _, c := range []struct {
		name, id, password string
		want               packet.ReasonCode
	}{
		{"configured", "pump", "secret", packet.Success},
		{"a wrong password", "pump", "x", packet.BadUserNameOrPassword},
		{"an id that is in no table", "valve", "secret", packet.NotAuthorized},
	} {
		if _, code := b.Login(plugintest.User(c.id, "any", c.password)); code != c.want {
			t.Errorf("%s: got %v, want %v", c.name, code, c.want)
		}
	}
}
