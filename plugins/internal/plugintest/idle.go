package plugintest

import (
	"fmt"
	"net"
	"testing"

	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Idle starts a plugin with only its server key set, so that it has no query to run. It then checks that the plugin
// reports the key named by missing.
func Idle(t *testing.T, d plugins.Descriptor, server, missing string, more ...string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	b := Start(t, d, append([]string{server + "=" + l.Addr().String()}, more...)...)
	b.Misses(missing)
}

// Misses waits until the plugin reports what as missing.
func (b *Broker) Misses(what string) {
	b.t.Helper()
	testkit.Retry(b.t, func() error {
		outages := b.Plugins.List()[0].Outages
		for _, a := range outages {
			if a.What == what && a.Missing {
				return nil
			}
		}
		return fmt.Errorf("the list of plugins has %+v, want %s", outages, what)
	})
}
