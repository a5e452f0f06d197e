package main

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testport"
)

func TestRun(t *testing.T) {
	address := testport.Address(t) // run does not tell the port that it got
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	data, ended := filepath.Join(t.TempDir(), "data"), make(chan error, 1)
	go func() {
		ended <- run(ctx, []string{
			"node.data_dir=" + data, "listener.tcp.external=" + address, "listener.tcp.internal=off",
			"listener.ssl.external=off", "listener.ws.external=off", "listener.wss.external=off", "cluster.listen=off",
			"management.listener.http=127.0.0.1:0", "dashboard.listener.http=127.0.0.1:0",
		})
	}()
	var c *testclient.Client
	for deadline := time.Now().Add(time.Minute); c == nil; time.Sleep(10 * time.Millisecond) {
		select {
		case err := <-ended:
			t.Fatalf("the node ended: %v", err)
		default:
		}
		var err error
		if c, err = testclient.Dial(address, packet.Connect{ClientID: "pump", CleanStart: true}); err != nil && time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		topic, payload string
		taken          bool
	}{{"json/a", `{"bar": 2}`, true}, {"json/a", "2 bar", false}, {"text", "2 bar", true}} {
		if err := c.Publish(tt.topic, 1, false, tt.payload); (err == nil) != tt.taken {
			t.Errorf("%s to %s: got %v, want taken %v", tt.payload, tt.topic, err, tt.taken)
		}
	}
	c.Leave()
	stop()
	if err := <-ended; err != nil {
		t.Errorf("run: %v", err)
	}
}
