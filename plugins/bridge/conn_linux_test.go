package bridge_test

import (
	"net/netip"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lacewing-mqtt/lacewing/engine/packet"
	"github.com/lacewing-mqtt/lacewing/internal/testkit"
	"github.com/lacewing-mqtt/lacewing/plugins"
	"github.com/lacewing-mqtt/lacewing/plugins/bridge/bridgetest"
)

// sendsProbes reports whether this process has a connection to address with TCP keepalive.
func sendsProbes(t *testing.T, address string) bool {
	t.Helper()
	files, err := os.ReadDir("/proc/self/fd")
	testkit.Must(t, err)
	for _, f := range files {
		fd, _ := strconv.Atoi(f.Name())
		peer, _ := unix.Getpeername(fd) // nil unless it is a connected socket
		if p, ok := peer.(*unix.SockaddrInet4); ok && netip.AddrPortFrom(netip.AddrFrom4(p.Addr), uint16(p.Port)).String() == address {
			on, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE)
			testkit.Must(t, err)
			return on != 0
		}
	}
	t.Fatalf("no connection to %s", address)
	return false
}

func TestServerKeepAliveDecidesOnProbes(t *testing.T) {
	for seconds, want := range map[uint16]bool{0: true, 10: false, 1200: true} {
		far := bridgetest.NewRemote(t)
		b := start(t, bridgetest.Settings(far.Address, "proto_ver=mqttv5", "keepalive=10s")...)
		far.Accept(packet.V5, packet.Connack{ServerKeepAlive: packet.Some(seconds)})
		b.await(plugins.StateRunning)
		if got := sendsProbes(t, far.Address); got != want {
			t.Errorf("with a server keep-alive of %d s, TCP keepalive is %t", seconds, got)
		}
	}
}
