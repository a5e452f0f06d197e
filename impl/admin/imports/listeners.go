package imports

import (
	"errors"
	"net"
	"strings"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
)

// isListenerAddress reports whether a key is the address of an MQTT listener.
func isListenerAddress(key string) bool {
	return strings.HasPrefix(key, "listener.") && strings.Count(key, ".") == 2
}

// splitListenerAddress splits an address, which may be a bare port. host is empty for all interfaces.
func splitListenerAddress(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", address
	}
	if net.ParseIP(host).IsUnspecified() {
		host = ""
	}
	return host, port
}

func sameAddress(a, b string) bool {
	hostA, portA := splitListenerAddress(a)
	hostB, portB := splitListenerAddress(b)
	return hostA == hostB && portA == portB
}

// describeOpenError distinguishes an address that the old broker may still be using from one that will never be free.
func describeOpenError(h Host, l config.Listener, err error) api.ImportNote {
	key := l.Key()
	note := api.ImportNote{
		Name: key, State: api.ImportFailed, Why: "the listener is not open: " + err.Error(),
		Todo: "set another address for " + key + " in the node's configuration, and restart the node",
	}
	host, port := splitListenerAddress(l.Address)
	probe, err := net.Listen("tcp", net.JoinHostPort(host, port))
	if err == nil {
		probe.Close() // it has accepted nothing
	}
	if name := h.ListenerOn(port); name != "" {
		note.Why = "the listener is not open: the node's listener " + name + " uses port " + port
	} else if errors.Is(err, syscall.EADDRINUSE) {
		note.State, note.Todo = api.ImportWaits, "when the address is free, run this command again or restart the node"
	}
	return note
}
