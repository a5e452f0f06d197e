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
	"github.com/lacewing-mqtt/lacewing/engine"
	"github.com/lacewing-mqtt/lacewing/internal/gate"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

func (n *Node) guestEngine(home string) *engine.Engine {
	if n.cluster == nil {
		return nil
	}
	return n.cluster.GuestEngine(home)
}

// rejectDuringRestore starts or stops rejecting clients. The first client that returns must find the restored streams
// and tenants.
func (n *Node) rejectDuringRestore(on bool) {
	if !on && n.gate.Has(gate.Restoring) {
		defer n.takeover.retryImportNow()                    // the node must serve when the restore returns
		_ = n.mgmt.services.Streams.Refresh(n.backgroundCtx) // the service repeats it, and raises an alarm
		_ = n.mgmt.services.Tenants.Refresh()                // the service repeats it, and logs the error
	}
	n.gate.Set(gate.Salvaged, reasonIf(on && n.meta.IsSalvaged(), errSalvaged))
	n.engine.SetRestoring(on)
	n.gate.Set(gate.Restoring, reasonIf(on, errRestoring))
}

var errSalvaged = errors.New("a repair has kept only a part of the metadata; check the users, bans and settings, and then run: lacewing ctl restore --accept")

// applyRestored applies restored metadata. The file of API keys takes precedence over it, so that a
// secret that was replaced since the backup does not work again.
func (n *Node) applyRestored(ctx context.Context) (notes []string, err error) {
	notes, addressErr := n.confineForeignListeners(ctx)
	err = n.applyReplaced(ctx)
	if err == nil {
		err = n.access.CheckFileIsPresent()
	}
	err = errors.Join(addressErr, err, n.layers.convertMetadata(ctx), n.credentials.Forget())
	if keysErr := (defaultUsers{n.layers, n.credentials}).applyAPIKeys(ctx); keysErr != nil {
		n.log.Error("cannot apply the file of API keys after the restore: the keys of the backup are in effect", "err", keysErr)
	}
	return append(notes, n.takeover.importUsersAfterRestore(ctx)...), err
}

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
