package admin

import (
	"log/slog"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestPropertiesOmitTheOrigin(t *testing.T) {
	z := engine.DefaultZone()
	z.TrustOrigin = true
	e, err := engine.New(engine.Options{Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, e.Close(t.Context())) }()
	testkit.Must(t, e.SetZone("sites", z))
	var m *engine.Message
	e.AddHooks("test", engine.Hooks{Accepted: func(accepted *engine.Message) { m = accepted.Clone() }})
	_, err = e.Publish(&engine.Message{Topic: "t", From: "api", Properties: packet.Properties(nil).AddUser("a", "1")})
	testkit.Must(t, err)
	if _, hasOrigin := engine.OriginOf(m); !hasOrigin {
		t.Fatal("the message has no origin")
	}
	if got := PropertiesOf(m).UserProperties; len(got) != 1 || got[0].Key != "a" {
		t.Errorf("got %+v", got)
	}
}
