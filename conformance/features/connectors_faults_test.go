//go:build integration

package features

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// TestNoneLostNoneDoubled: two nodes have a bridge each to one mosquitto, and send each other messages of QoS 2, while
// that is cut off, slowed, restarted and killed.
func TestNoneLostNoneDoubled(t *testing.T) {
	messages, faults := 15_000, 8 // each kind of fault once
	if os.Getenv("LACEWING_SOAK") != "" {
		messages, faults = 100_000, 24
	}
	far := startMosquitto(t, "max_inflight_messages 500")
	net := newLine(t, far.address)
	side := func(version, out, in string) (publisher, subscriber client) {
		b := start(t, bridge(net.address, "proto_ver="+version, "max_inflight=500", "forwards="+out,
			"subscription.1.topic="+in, "subscription.1.qos=2")...)
		b.await(api.ConnectorRunning)
		return connect(t, b.Address(), "publisher"), connect(t, b.Address(), "subscriber", in)
	}
	fromA, toA := side("mqttv4", "east", "west")
	fromB, toB := side("mqttv5", "west", "east")
	east, west := flow(t, fromA, toB, "east", 2, messages), flow(t, fromB, toA, "west", 2, messages)
	for i := range faults {
		testkit.Eventually(t, "messages arrive", func() bool {
			return int(east.arrived.Load()+west.arrived.Load()) > 2*messages*(i+1)/(faults+2) || len(east.over)+len(west.over) > 0
		})
		if len(east.over)+len(west.over) > 0 {
			t.Logf("before fault %d", i)
			break
		}
		switch i % 8 {
		case 1:
			net.slow.Store(100)
		case 3:
			far.end(syscall.SIGTERM)
			far.start()
		case 6:
			net.set(false)
			far.save()
			far.end(syscall.SIGKILL)
			far.start()
		}
		net.set(true)
	}
	testkit.Must(t, <-east.over)
	testkit.Must(t, <-west.over)
}

// BenchmarkBridge: a client publishes 64 bytes at a broker whose bridge carries them to a subscriber at a mosquitto.
// Lacewing has each message of QoS 1 and 2 on disk before it acknowledges it; mosquitto has it in memory.
// Expect a rate about a quarter above that of mosquitto.
func BenchmarkBridge(b *testing.B) {
	for qos := range packet.QoS(3) {
		for _, near := range []string{"lacewing", "mosquitto"} {
			b.Run(fmt.Sprintf("qos=%d/near=%s", qos, near), func(b *testing.B) {
				far, address := startMosquitto(b, "max_inflight_messages 4000"), ""
				if near == "lacewing" {
					n := start(b, append(bridge(far.address, "max_inflight=4000", "forwards=t"), "log.level=error")...)
					n.await(api.ConnectorRunning)
					address = n.Address()
				} else {
					address = startMosquitto(b, "max_inflight_messages 4000", "connection far", "address "+far.address, "topic t out 2").address
				}
				from, to := connect(b, address, "from"), connect(b, far.address, "to", "t")
				from.Say("t", 1, "through")
				to.Want("t", 1, "through")
				b.ResetTimer()
				testkit.Must(b, <-flow(b, from, to, "t", qos, b.N).over)
				b.StopTimer()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
			})
		}
	}
}
