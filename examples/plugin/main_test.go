//go:build integration

package main

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/testclient"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

func TestRun(t *testing.T) {
	address := testkit.Address(t) // run does not tell the port that it got
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	data, ended := filepath.Join(t.TempDir(), "data"), make(chan error, 1)
	go func() {
		ended <- run(ctx, testkit.Pairs(testkit.NodeSettings(map[string]string{
			"node.data_dir": data, "listener.tcp.external": address, "cluster.listen": "off",
		})))
	}()
	var c *testclient.Client
	testkit.Retry(t, func() (err error) {
		select {
		case err := <-ended:
			t.Fatalf("the node ended: %v", err)
		default:
		}
		c, err = testclient.Dial(address, packet.Connect{ClientID: "pump", CleanStart: true})
		return err
	})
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
