//go:build integration

package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/node"
)

func TestMain(m *testing.M) {
	if text := os.Getenv(childVar); text != "" {
		os.Exit(child(text))
	}
	os.Exit(m.Run())
}

// child runs a node until a signal ends it, or the test is gone.
func child(text string) int {
	var settings map[string]string
	if err := json.Unmarshal([]byte(text), &settings); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if at := os.Getenv(dnsVar); at != "" {
		useNameServer(at)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go func() {
		io.Copy(io.Discard, os.Stdin) // until the parent has gone
		stop()
	}()
	n, err := node.Start(ctx, node.Options{Settings: settings, Output: os.Stderr})
	if err == nil {
		err = n.Run(ctx)
	}
	if err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, err)
	}
	return node.ExitCode(err)
}

// useNameServer makes this process ask one name server and no other.
func useNameServer(at string) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", at)
	}}
}
