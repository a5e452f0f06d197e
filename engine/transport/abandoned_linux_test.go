package transport_test

import (
	"context"
	"crypto/tls"
	"slices"
	"testing"

	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
)

// staller stops the driver during each login, as a pause of the process does, until the test has received from it twice.
type staller chan struct{}

func (s staller) Authenticate(context.Context, *engine.ConnectRequest) engine.Decision {
	s <- struct{}{}
	s <- struct{}{}
	return engine.Decision{}
}

// A client that has closed its connection takes nothing over, unless it has sent a message. With TLS 1.3, its unread session ticket
// turns the close into a reset.
func TestAbandonedConnect(t *testing.T) {
	disconnect := (&packet.Disconnect{}).Append(nil, packet.V311)
	ping := (&packet.Pingreq{}).Append(nil, packet.V311)
	message := slices.Concat(publishPacket("t", 0, []byte("reading")), disconnect)
	k, all := ways(t)
	all = append(all, way{"TLS 1.2", all[2].o, all[2].lo}, way{"TLS on goroutines", all[1].o, all[2].lo})
	for _, v := range all {
		for _, tc := range []struct {
			name        string
			with, later []byte // in the write of the CONNECT, and in another
			served      bool
		}{
			{"nothing", nil, nil, false},
			{"DISCONNECT", disconnect, nil, false},
			{"later packets", ping, disconnect, false},
			{"message", message, nil, true},
			{"later message", ping, message, true},
		} {
			t.Run(v.name+"/"+tc.name, func(t *testing.T) {
				k := k
				k.client = k.client.Clone()
				k.client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
				if v.name == "TLS 1.2" {
					k.client.MaxVersion = tls.VersionTLS12
				}
				b := startBroker(t, nil, v.o, v.lo)
				watcher, retry := connectOn(t, v.dial(t, b, k), "watcher", 0), connectOn(t, v.dial(t, b, k), "c", 0)
				watcher.subscribe(t, "t", 0)
				stall := make(staller)
				b.e.AddAuthenticator("staller", 0, stall)
				nc := v.dial(t, b, k)
				_, err := nc.Write(slices.Concat(connectPacket("c", 0), tc.with))
				testkit.Must(t, err)
				<-stall
				_, err = nc.Write(tc.later)
				testkit.Must(t, err)
				testkit.Must(t, nc.Close())
				<-stall
				if !tc.served {
					testkit.Eventually(t, "the connection has ended", func() bool { return b.e.Listeners()[0].CurrentConnections <= 2 })
					_, err = retry.Write(message)
					testkit.Must(t, err)
				}
				if got := next[*packet.Publish](t, watcher); string(got.Payload) != "reading" {
					t.Errorf("got %q", got.Payload)
				}
			})
		}
	}
}
