package node

import (
	"cmp"

	"github.com/lacewing-mqtt/lacewing/cluster"
	"github.com/lacewing-mqtt/lacewing/impl"
	"github.com/lacewing-mqtt/lacewing/internal/controlsocket"
	"github.com/lacewing-mqtt/lacewing/node/internal/startup"
)

// openControlSocket serves the APIs for "lacewing ctl".
func (n *Node) openControlSocket() error {
	socket, err := controlsocket.Open(controlsocket.Options{
		DataDir: n.data.Path, Listen: cmp.Or(n.sockets, cluster.SystemSockets()).Listen, PeerPrefix: impl.ControlPeer,
	})
	if err != nil {
		return &StartError{What: "control socket " + n.data.File(controlsocket.Name), Err: err, Code: ExitData}
	}
	if socket.MovedBecause != nil {
		n.log.Info("control socket moved out of the data directory", "path", socket.Addr().String(), "reason", startup.Cause(socket.MovedBecause))
	}
	n.listeners.ServeControl(socket, n.httpHandler(impl.Control), socket.Remove)
	return nil
}
