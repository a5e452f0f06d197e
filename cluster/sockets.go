package cluster

import (
	"context"
	"net"
)

// Sockets opens the network connections of a node. A simulation provides its own.
type Sockets interface {
	Listen(network, address string) (net.Listener, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// SystemSockets returns the operating system's network.
func SystemSockets() Sockets { return &systemSockets{} }

type systemSockets struct{ net.Dialer }

func (*systemSockets) Listen(network, address string) (net.Listener, error) {
	return net.Listen(network, address)
}
