//go:build integration

package sqlauth_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/servertest"
	"github.com/lacewing-mqtt/lacewing/plugins/authusername"
	"github.com/lacewing-mqtt/lacewing/plugins/internal/plugintest"
)

// BenchmarkLogins has clients connect at once: with the users of the node itself, and with a database whose answers take 20 ms.
func BenchmarkLogins(b *testing.B) {
	all := func(b *testing.B, clients int, broker *plugintest.Broker) {
		for b.Loop() {
			var in sync.WaitGroup
			for i := range clients {
				in.Go(func() {
					if _, code := broker.Login(plugintest.User(fmt.Sprint("c", i), "ann", "secret")); code != packet.Success {
						b.Errorf("client %d: got %v", i, code)
					}
				})
			}
			in.Wait()
		}
		b.ReportMetric(float64(b.N*clients)/b.Elapsed().Seconds(), "logins/s")
	}
	b.Run("auth_username", func(b *testing.B) {
		all(b, 10_000, plugintest.Start(b, authusername.Descriptor(), "auth.user.1.username=ann", "auth.user.1.password=secret"))
	})
	for _, k := range kinds {
		s := k.start(b)
		k.manual(b, s)
		l := servertest.NewLine(b, s.Addr)
		l.Delay(20 * time.Millisecond)
		for pool, clients := range map[int]int{8: 1000, 64: 10_000} {
			b.Run(fmt.Sprintf("auth_%s/pool=%d", k.name, pool), func(b *testing.B) {
				all(b, clients, plugintest.Start(b, k.descriptor, k.settings(b, l.Addr, fmt.Sprint("pool=", pool))...))
			})
		}
	}
}

// BenchmarkLogin has a server on the same machine; none is a broker that asks nobody, to compare with.
func BenchmarkLogin(b *testing.B) {
	b.Run("none", func(b *testing.B) { plugintest.Logins(b, plugintest.Start(b, plugintest.Nothing()), "ann", "secret") })
	b.Run("auth_username", func(b *testing.B) {
		plugintest.Logins(b, plugintest.Start(b, authusername.Descriptor(), "auth.user.1.username=ann", "auth.user.1.password=secret"), "ann", "secret")
	})
	for _, k := range kinds {
		s := k.start(b)
		k.manual(b, s)
		b.Run("auth_"+k.name, func(b *testing.B) {
			plugintest.Logins(b, plugintest.Start(b, k.descriptor, k.settings(b, s.Addr, "pool=64")...), "ann", "secret")
		})
	}
}
