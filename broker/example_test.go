package broker_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/broker"
	"github.com/lacewing-mqtt/lacewing/broker/brokertest"
)

func greet(ctx context.Context, address, dir string) error {
	b, err := broker.Start(ctx, broker.Options{Address: address, DataDir: dir})
	if err != nil {
		return err
	}
	defer b.Close()
	received := make(chan broker.Message, 1)
	var first sync.Once
	if _, err := b.Subscribe("greeting/#", func(m broker.Message) { first.Do(func() { received <- m }) }); err != nil {
		return err
	}
	if err := b.Publish(ctx, broker.Message{Topic: "greeting/go", Payload: []byte("hello"), QoS: 1}); err != nil {
		return err
	}
	fmt.Printf("%s\n", (<-received).Payload)
	return nil
}

func Example() {
	dir, err := os.MkdirTemp("", "broker")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := greet(context.Background(), "127.0.0.1:0", dir); err != nil {
		log.Fatal(err)
	}
	// Output: hello
}

func TestProvisioning(t *testing.T) {
	b := brokertest.Start(t, "mqtt.allow_anonymous=false")

	request, _ := http.NewRequest("POST", b.APIURL+"/api/lacewing/v1/tenants", strings.NewReader(`{"name": "acme"}`))
	request.SetBasicAuth(b.APIKey, b.APISecret)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusCreated {
		t.Errorf("got %s", response.Status)
	}
}
