package inproc_test

import (
	"fmt"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/inproc"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
)

// A gateway has a listener for what its clients have in common, and a Client for each of its devices.
func Example() {
	broker, err := engine.New(engine.Options{})
	if err != nil {
		panic(err)
	}
	gateway, err := broker.AddListener(engine.ListenerOptions{Name: "stomp", Protocol: "stomp:tcp", ProtoName: "STOMP"})
	if err != nil {
		panic(err)
	}
	more := make(chan struct{}, 1)
	client, err := inproc.Dial(gateway, engine.ConnInfo{}, func() {
		select {
		case more <- struct{}{}:
		default: // it is told already
		}
	})
	if err != nil {
		panic(err)
	}
	defer client.Close()

	send := func(p packet.Packet) {
		if err := client.Send(p); err != nil {
			panic(err)
		}
	}
	send(&packet.Connect{CleanStart: true, ClientID: "printer", KeepAlive: 60})
	for !client.Closed() {
		<-more
		for p := client.Next(); p != nil; p = client.Next() {
			switch p := p.(type) {
			case *packet.Connack:
				fmt.Println("CONNACK:", p.Code)
				send(&packet.Subscribe{PacketID: 1, Filters: []packet.Subscription{{Filter: "print/#", QoS: 1}}})
			case *packet.Suback:
				info, _ := broker.Client("printer")
				fmt.Println("in the list:", info.ClientID, info.ProtoName)
				if _, err := broker.Publish(&engine.Message{Topic: "print/a4", Payload: []byte("hello"), QoS: 1}); err != nil {
					panic(err)
				}
			case *packet.Publish:
				fmt.Printf("%s: %s\n", p.Topic, p.Payload)
				send(&packet.Ack{Kind: packet.TypePuback, PacketID: p.PacketID}) // once it is printed
				send(&packet.Disconnect{})
			}
		}
	}
	// Output:
	// CONNACK: success
	// in the list: printer STOMP
	// print/a4: hello
}
