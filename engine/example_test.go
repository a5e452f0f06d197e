package engine_test

import (
	"context"
	"crypto/subtle"
	"fmt"
	"log"
	"net"
	"strings"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/transport"
)

// This example embeds a broker that accepts MQTT clients on a TCP port.
func Example() {
	broker, err := engine.New(engine.Options{})
	if err != nil {
		log.Fatal(err)
	}
	if err := broker.EnableRetainer(engine.RetainerOptions{}); err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go broker.Run(ctx)

	// The engine's listener holds the MQTT options, and the driver's listener holds the socket.
	listener, err := broker.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
	if err != nil {
		log.Fatal(err)
	}
	driver, err := transport.New(broker, transport.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer driver.Close(ctx)
	defer broker.Close(ctx) // runs first, so that clients are disconnected gracefully
	socket, err := driver.Open(transport.ListenOptions{Address: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	if err := socket.Serve(listener); err != nil {
		log.Fatal(err)
	}

	// Any MQTT client can connect now. This one sends a CONNECT and waits for the CONNACK.
	conn, err := net.Dial("tcp", socket.Addr().String())
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	connect := packet.Connect{Version: packet.V311, ClientID: "sensor-1", CleanStart: true}
	if _, err := conn.Write(connect.Append(nil, packet.V311)); err != nil {
		log.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 4)); err != nil {
		log.Fatal(err)
	}
	clients, _ := broker.Clients(0, 10)
	fmt.Println("connected:", clients[0].ClientID)
	// Output: connected: sensor-1
}

// tokens maps usernames to their access tokens.
type tokens map[string]string

func (t tokens) Authenticate(_ context.Context, r *engine.ConnectRequest) engine.Decision {
	token, known := t[r.Username]
	switch {
	case !known:
		return engine.Decision{Result: engine.Ignore} // the next authenticator, or Settings.AllowAnonymous, decides
	case subtle.ConstantTimeCompare(r.Password, []byte(token)) == 1:
		return engine.Decision{Result: engine.Allow}
	}
	return engine.Decision{Result: engine.Deny, Code: packet.BadUserNameOrPassword}
}

// This authenticator checks a token for each user. Anonymous access is turned off, so unknown users are rejected too.
func ExampleAuthenticator() {
	settings := engine.DefaultSettings()
	settings.AllowAnonymous = false
	broker, err := engine.New(engine.Options{Settings: &settings})
	if err != nil {
		log.Fatal(err)
	}
	defer broker.Close(context.Background())
	broker.AddAuthenticator("tokens", 0, tokens{"ann": "secret"})
	listener, err := broker.AddListener(engine.ListenerOptions{Name: "local", Protocol: "mqtt:inproc"})
	if err != nil {
		log.Fatal(err)
	}

	login := func(username, token string) {
		client, err := inproc.Dial(listener, engine.ConnInfo{}, nil)
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		err = client.Send(&packet.Connect{
			CleanStart: true, Username: username, HasUsername: true, Password: []byte(token), HasPassword: true,
		})
		if err != nil {
			log.Fatal(err)
		}
		// The CONNACK is ready at once, because the authenticator does not block.
		fmt.Printf("%s with %s: %v\n", username, token, client.Next().(*packet.Connack).Code)
	}
	login("ann", "secret")
	login("ann", "guess")
	login("bob", "secret")
	// Output:
	// ann with secret: success
	// ann with guess: bad user name or password
	// bob with secret: not authorized
}

// This Publish hook rejects empty messages and moves the others from an old topic prefix to a new one.
func ExampleEngine_AddHooks() {
	broker, err := engine.New(engine.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer broker.Close(context.Background())
	remove := broker.AddHooks("rename", engine.Hooks{
		Publish: func(m *engine.Message) (handled bool, code packet.ReasonCode) {
			if len(m.Payload) == 0 {
				return false, packet.PayloadFormatInvalid
			}
			if rest, ok := strings.CutPrefix(m.Topic, "legacy/"); ok {
				m.Topic = "sensors/" + rest
			}
			return false, packet.Success
		},
		Accepted: func(m *engine.Message) { fmt.Printf("accepted %s: %s\n", m.Topic, m.Payload) },
	})
	defer remove()

	for _, payload := range []string{"21.5", ""} {
		if _, err := broker.Publish(&engine.Message{Topic: "legacy/kitchen", Payload: []byte(payload)}); err != nil {
			fmt.Println("rejected:", err)
		}
	}
	// Output:
	// accepted sensors/kitchen: 21.5
	// rejected: payload format invalid
}

// This example publishes and subscribes within the process, without a socket.
func ExampleEngine_Publish() {
	broker, err := engine.New(engine.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer broker.Close(context.Background())
	listener, err := broker.AddListener(engine.ListenerOptions{Name: "local", Protocol: "mqtt:inproc"})
	if err != nil {
		log.Fatal(err)
	}

	// The engine calls this function when the subscriber may have a packet. It must only signal.
	ready := make(chan struct{}, 1)
	subscriber, err := inproc.Dial(listener, engine.ConnInfo{}, func() {
		select {
		case ready <- struct{}{}:
		default:
		}
	})
	if err != nil {
		log.Fatal(err)
	}
	defer subscriber.Close()
	err = subscriber.Send(
		&packet.Connect{ClientID: "display", CleanStart: true},
		&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "sensors/+"}}},
	)
	if err != nil {
		log.Fatal(err)
	}

	for !subscriber.Closed() {
		switch p := subscriber.Next().(type) {
		case nil:
			<-ready
		case *packet.Suback:
			matched, err := broker.Publish(&engine.Message{Topic: "sensors/kitchen", Payload: []byte("21.5")})
			if err != nil {
				log.Fatal(err)
			}
			fmt.Println("subscribers:", matched)
		case *packet.Publish:
			fmt.Printf("received %s: %s\n", p.Topic, p.Payload)
			return
		}
	}
	// Output:
	// subscribers: 1
	// received sensors/kitchen: 21.5
}
