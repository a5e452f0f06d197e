// Package brokertest starts a throwaway broker in the process of a Go test. See docs/guides/testing.md.
package brokertest

import (
	"crypto/rand"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/broker"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// Broker is a broker on free loopback ports. Its method Addr returns the address for MQTT clients.
type Broker struct {
	*broker.Broker
	APIURL     string // the REST APIs, such as "http://127.0.0.1:40123"
	ConsoleURL string // the console, where the user admin has the password public
	APIKey     string // the ID of an API key with the role admin
	APISecret  string
}

// Start starts an empty broker, and closes it and deletes its data when the test ends. Each setting has the form key=value.
// Warnings and errors go to the test's log. Tests that call Start can run in parallel.
func Start(t testing.TB, settings ...string) *Broker {
	t.Helper()
	all := testkit.NodeSettings(map[string]string{"cluster.listen": "off"})
	for _, setting := range settings {
		key, value, found := strings.Cut(setting, "=")
		if !found {
			t.Fatalf("start a broker: the setting %q does not have the form key=value", setting)
		}
		all[strings.TrimSpace(key)] = value
	}
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	started, err := broker.Start(t.Context(), broker.Options{DataDir: t.TempDir(), Settings: all, Logger: logger})
	if err != nil {
		t.Fatalf("start a broker: %v", err)
	}
	t.Cleanup(func() { closeBroker(t, started) })
	n := started.Node()
	b := &Broker{
		Broker: started, APIURL: "http://" + n.Addr("http management"), ConsoleURL: "http://" + n.Addr("http dashboard"),
		APIKey: "test-" + rand.Text()[:8], APISecret: rand.Text(),
	}
	key := raftstore.Application{ID: b.APIKey, Name: b.APIKey, Status: true}
	if _, err := n.Store().CreateApplication(t.Context(), key, b.APISecret); err != nil {
		t.Fatalf("create an API key: %v", err)
	}
	return b
}

// closeBroker fails the test if the shutdown hangs, so that the remaining tests still run.
func closeBroker(t testing.TB, b *broker.Broker) {
	closed := make(chan error, 1)
	go func() { closed <- b.Close() }()
	select {
	case err := <-closed:
		if err != nil {
			t.Errorf("close the broker: %v", err)
		}
	case <-time.After(testkit.Timeout):
		t.Errorf("close the broker: still waiting after %v; check that every subscribed function returns when t.Context() is done", testkit.Timeout)
	}
}
