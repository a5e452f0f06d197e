package plugintest

import (
	"context"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/plugins"
)

// Logins measures how many clients log in a second, 64 for each processor at a time. Each leaves at once.
func Logins(b *testing.B, k *Broker, name, password string) {
	b.Helper()
	login := func() {
		if c, code := k.Login(User("", name, password)); code != packet.Success {
			b.Error(code)
		} else {
			c.Close()
		}
	}
	var first sync.WaitGroup // they open the connections of the plugin
	for range 200 {
		first.Go(login)
	}
	first.Wait()
	b.SetParallelism(64)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(p *testing.PB) {
		for p.Next() {
			login()
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "logins/s")
}

// Nothing is a plugin that does nothing: with it a broker is one without plugins.
func Nothing() plugins.Descriptor {
	return plugins.Descriptor{Name: "plugin_template", New: func() plugins.Plugin { return nothing{} }}
}

type nothing struct{}

func (nothing) Start(context.Context, plugins.Env) error { return nil }
func (nothing) Stop(context.Context) error               { return nil }
