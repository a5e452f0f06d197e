package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/config"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// confineForeignListeners moves the restored listeners that have another machine's address to the loopback address, and returns a note for
// each. Removing the setting instead would open such a listener on all addresses.
func (n *Node) confineForeignListeners(ctx context.Context) (notes []string, err error) {
	if err := n.awaitSync(ctx); err != nil {
		return nil, err
	}
	v, table := n.meta.View(), Table()
	stored := map[string]string{}
	maps.Copy(stored, v.Config(raftstore.Cluster))
	maps.Copy(stored, v.Config(n.meta.NodeID()))
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if key, _, found := table.Lookup(name); !found || key.Type != config.Address {
			continue
		}
		address := strings.TrimSpace(stored[name])
		host, port, err := net.SplitHostPort(address)
		if err != nil || !n.isForeignHost(host) { // a port alone, or "off", suits every machine
			continue
		}
		loopback := net.JoinHostPort("127.0.0.1", port)
		// The suffix of config.StoredAddress is preserved.
		if err := n.meta.SetConfig(ctx, n.meta.NodeID(), name, strings.Replace(stored[name], address, loopback, 1)); err != nil {
			return notes, fmt.Errorf("replace the address of %s, which belongs to another machine: %w", name, err)
		}
		n.log.Warn("restored listener moved to the loopback address", "key", name, "foreign_address", address, "address", loopback)
		notes = append(notes, fmt.Sprintf("%s is not an address of node %s, so %s is %s there; to change that, run lacewing ctl config set --node %[2]s %[3]s ADDRESS:%[5]s",
			address, n.name, name, loopback, port))
	}
	return notes, nil
}

// isForeignHost reports whether a listener cannot be opened on a host because this machine does not have its address.
func (n *Node) isForeignHost(host string) bool {
	socket, err := cmp.Or(n.sockets, cluster.SystemSockets()).Listen("tcp", net.JoinHostPort(host, "0"))
	if err == nil {
		_ = socket.Close() // it has accepted nothing
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}
