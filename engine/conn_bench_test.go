package engine_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/engine/store"
)

// connackWaiter is a Transport that signals each write.
type connackWaiter chan struct{}

func (w connackWaiter) Write(bufs [][]byte) (n int, err error) {
	for _, p := range bufs {
		n += len(p)
	}
	w <- struct{}{}
	return n, nil
}

func (connackWaiter) Resume() {}
func (connackWaiter) Close()  {}

// BenchmarkConnectWill measures CONNECT, CONNACK and DISCONNECT of a clean session without and with a will, on an
// engine that has a disk store and a ClientDisconnected hook. With a will, the CONNACK waits for a commit. One client
// shows that latency, and 100 concurrent clients show the cost when they share commits. TMPDIR selects the disk.
func BenchmarkConnectWill(b *testing.B) {
	for _, clients := range []int{1, 100} {
		for _, will := range []bool{false, true} {
			b.Run(fmt.Sprintf("clients=%d/will=%v", clients, will), func(b *testing.B) {
				e, l := startOnDisk(b)
				e.AddHooks("bench", engine.Hooks{ClientDisconnected: func(engine.ClientInfo, string) {}})
				b.ReportAllocs()
				b.ResetTimer()
				var wg sync.WaitGroup
				for i := range min(clients, b.N) {
					connect := packet.Connect{Version: packet.V311, CleanStart: true, ClientID: fmt.Sprint("c", i), KeepAlive: 60}
					if will {
						connect.Will = &packet.Will{Topic: "status/" + connect.ClientID, Payload: []byte("offline")}
					}
					hello, bye := connect.Append(nil, packet.V311), new(packet.Disconnect).Append(nil, packet.V311)
					wg.Go(func() {
						batch, connack := e.NewBatch(), make(connackWaiter, 1)
						for n := i; n < b.N; n += clients {
							c, err := l.Accept(engine.ConnInfo{}, connack)
							if err != nil || c.Feed(batch, hello) != engine.ReadOn {
								b.Errorf("the client was refused: %v", err)
								return
							}
							batch.Flush()
							<-connack
							c.Feed(batch, bye)
							c.Closed(batch, nil)
							batch.Flush()
						}
					})
				}
				wg.Wait()
				b.StopTimer()
			})
		}
	}
}

// startOnDisk runs an engine with a disk store and one listener until the benchmark ends.
func startOnDisk(b *testing.B) (*engine.Engine, *engine.Listener) {
	disk, err := store.Open(store.Options{Dir: filepath.Join(b.TempDir(), "store")})
	if err != nil {
		b.Fatal(err)
	}
	e, err := engine.New(engine.Options{Node: "n@h", Store: disk})
	if err != nil {
		b.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = e.Run(b.Context()) }) // Run always returns nil
	b.Cleanup(func() {
		wg.Wait()
		if err := errors.Join(e.Close(context.Background()), disk.Close()); err != nil {
			b.Error(err)
		}
	})
	l, err := e.AddListener(engine.ListenerOptions{Name: "external", Protocol: "mqtt:tcp"})
	if err != nil {
		b.Fatal(err)
	}
	return e, l
}
