package testclient_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// broker gives the address of a broker that refuses the client id "no".
func broker(t *testing.T) (*engine.Engine, string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	e, err := engine.New(engine.Options{})
	must(err)
	e.AddAuthenticator("test", 0, door{})
	d, err := transport.New(e, transport.Options{})
	must(err)
	socket, err := d.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
	must(err)
	l, err := e.AddListener(engine.ListenerOptions{Name: "test", Protocol: "mqtt:tcp"})
	must(err)
	must(socket.Serve(l))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		if err := errors.Join(e.Close(ctx), d.Close(ctx)); err != nil {
			t.Error(err)
		}
	})
	return e, socket.Addr().String()
}

type door struct{}

func (door) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	if r.ClientID == "no" {
		return engine.Decision{Result: engine.Deny, Code: packet.Banned}
	}
	return engine.Decision{Result: engine.Allow}
}

func TestClient(t *testing.T) {
	e, address := broker(t)
	for _, v := range []packet.Version{packet.V31, packet.V311, packet.V5} {
		t.Run(v.String(), func(t *testing.T) {
			c, err := testclient.Dial(address, packet.Connect{Version: v, ClientID: "c", CleanStart: true, KeepAlive: 1})
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Subscribe("a/#", 2); err != nil {
				t.Fatal(err)
			}
			for qos := range packet.QoS(3) {
				want := testclient.Message{Topic: "a/b", Payload: "x", QoS: qos}
				if err := c.Publish("a/b", qos, false, "x"); err != nil {
					t.Fatal(err)
				}
				if m, err := c.Message(); m != want {
					t.Errorf("got %v, %v, want %v", m, err, want)
				}
			}
			testkit.Eventually(t, "the acknowledgement of all deliveries", func() bool {
				s, ok := e.Session("c")
				return ok && s.Inflight == 0
			})
			c.Leave()
			if err := c.Publish("a/b", 1, false, "x"); err == nil {
				t.Error("a client that has left publishes")
			}
		})
	}
}

func TestRefused(t *testing.T) {
	e, address := broker(t)
	if _, err := testclient.Dial(address, packet.Connect{ClientID: "no"}); !errors.Is(err, packet.Banned) {
		t.Errorf("got %v, want %v", err, packet.Banned)
	}
	c, err := testclient.Dial(address, packet.Connect{ClientID: "c"})
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Kick("c"); err != nil {
		t.Fatal(err)
	}
	<-c.Over()
	if c.Reason() != packet.AdministrativeAction {
		t.Errorf("got %v, want %v", c.Reason(), packet.AdministrativeAction)
	}
}
