package main

import (
	"bufio"
	"context"
	"io"
	"testing"

	"github.com/lacewing-mqtt/lacewing/broker"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
)

func TestServe(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	r, w := io.Pipe()
	ended := make(chan error, 1)
	options := broker.Options{Address: "127.0.0.1:0", DataDir: t.TempDir()}
	go func() { ended <- serve(ctx, w, options); w.Close() }()
	lines := bufio.NewScanner(r)
	next := func() string {
		if !lines.Scan() {
			t.Fatalf("the output ended: %v", lines.Err())
		}
		return lines.Text()
	}
	address := next()
	if got, want := next(), "hello: from inside"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	client, err := testclient.Dial(address, packet.Connect{ClientID: "embed", CleanStart: true})
	if err != nil {
		t.Fatal(err)
	}
	acknowledged := client.Begin("from/client", 1, false, "hi")
	if got, want := next(), "from/client: hi"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := acknowledged(); err != nil {
		t.Fatal(err)
	}
	client.Leave()
	stop()
	if err := <-ended; err != nil {
		t.Errorf("serve: %v", err)
	}
}
