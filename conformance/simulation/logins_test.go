package simulation

import (
	"context"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// slowAuthenticator allows every client after five seconds.
type slowAuthenticator struct{}

func (slowAuthenticator) Blocking() bool { return true }

func (slowAuthenticator) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	time.Sleep(5 * time.Second)
	return engine.Decision{Result: engine.Allow}
}

func TestSlowLoginTakesOverOnlyAnEarlierConnection(t *testing.T) {
	runCluster(t, 1, nil, func(w *world) {
		slow, other := w.members[0].Engine.Load(), w.members[1]
		defer slow.AddAuthenticator("slow", 0, slowAuthenticator{})()
		listener, err := slow.AddListener(engine.ListenerOptions{Name: "slow", Protocol: "mqtt:inproc"})
		testkit.Must(w.t, err)
		earlier := w.connectDevice(other, "earlier")
		time.Sleep(time.Second)
		for _, id := range []string{"earlier", "later"} {
			attempt, err := inproc.Dial(listener, engine.ConnInfo{}, func() {})
			testkit.Must(w.t, err)
			defer attempt.Close()
			testkit.Must(w.t, attempt.Send(&packet.Connect{ClientID: id, CleanStart: true}))
		}
		time.Sleep(2 * time.Second)
		later := w.connectDevice(other, "later")
		time.Sleep(10 * time.Second)
		if earlier.isOpen() || !later.isOpen() {
			w.t.Errorf("open: the earlier connection %t, the later one %t", earlier.isOpen(), later.isOpen())
		}
	})
}
