package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestHeldLogins(t *testing.T) {
	for name, c := range map[string]struct {
		then func(e *Engine)
		want packet.ReasonCode
	}{
		"the engine opens":  {func(e *Engine) { e.RefuseClients(packet.Success); e.HoldLogins(false) }, packet.Success},
		"the refusal stays": {func(e *Engine) { e.HoldLogins(false) }, packet.ServerUnavailable},
		"the hold lasts":    {func(*Engine) { time.Sleep(maxLoginHold) }, packet.ServerUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.Bubble(t, func(t *testing.T) {
				w := newWorld(t, settings(func(s *Settings) { s.AllowAnonymous = false }))
				w.e.RefuseClients(packet.ServerUnavailable)
				w.e.HoldLogins(true)
				p := w.dial(packet.V5)
				input := (&packet.Connect{Version: p.v, CleanStart: true, ClientID: "c", ReceiveMaximum: 1, HasPassword: true, Password: []byte("secret")}).Append(nil, p.v)
				p.raw(input)
				clear(input) // the driver reuses its buffer
				synctest.Wait()
				p.silent()
				w.e.AddAuthenticator("imported", 0, authFunc(func(r *ConnectRequest) Decision {
					if string(r.Password) == "secret" {
						return Decision{Result: Allow}
					}
					return Decision{Result: Deny}
				}))
				c.then(w.e)
				p.answered(c.want)
			})
		})
	}
}
